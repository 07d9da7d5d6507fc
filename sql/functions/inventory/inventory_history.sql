-- This view relies on the barrier of kl_internal.object_periods for access control, and must
-- therefore join no other table.
create or replace view kl.inventory_history as
select
    object.state_id, object.state_name, object.address, object.module, object.mode, object.type,
    object.name, kl_internal.projected(object.index_key::json) as index_key,
    object.deposed as deposed_key, object.provider,
    kl_internal.path_address(object.config_path) as config_address, object.path,
    object.resource_id, kl_internal.indexable(object.attributes ->> 'arn') as arn,
    object.attributes,
    -- agreed_account and agreed_region are the only account and region that the objects of this
    -- provider configuration name (agreed_locations.sql).
    coalesce(object.agreed_account, object.account) as account,
    coalesce(object.agreed_region, object.region) as region, object.tags, object.tags_status,
    object.agreed_account is not null and object.account is null as account_inferred,
    object.agreed_region is not null and object.region is null as region_inferred,
    object.first_seen_at, object.changed_at, object.valid_from, object.valid_to,
    kl_internal.properties_of(object.attributes) as properties, object.age_known
from kl_internal.object_periods as object;

comment on view kl.inventory_history is
'The inventory over time: one row for each period in which a managed object stayed the same.

A deleted state''s objects end at the deletion. A pruned or encrypted period has no rows. To count
objects, choose a moment, or use kl.inventory_at.';
comment on column kl.inventory_history.state_id is 'The ID of the state. Join views on it.';
comment on column kl.inventory_history.state_name is
'The name of the state within its environment.';
comment on column kl.inventory_history.address is 'The address of the resource instance.';
comment on column kl.inventory_history.module is 'The module instance. Null in the root module.';
comment on column kl.inventory_history.mode is 'Always managed.';
comment on column kl.inventory_history.type is 'The resource type, such as aws_instance.';
comment on column kl.inventory_history.name is 'The name of the resource block.';
comment on column kl.inventory_history.index_key is
'The key of count (a number) or for_each (a string).';
comment on column kl.inventory_history.deposed_key is 'Null for the current object of the address.';
comment on column kl.inventory_history.provider is
'The provider configuration, with its alias and module.';
comment on column kl.inventory_history.config_address is 'The address without instance keys.';
comment on column kl.inventory_history.path is 'A sort key for the address; see kl.address_path.';
comment on column kl.inventory_history.resource_id is
'The value of the attribute "id", masked if it is secret. Indexed for equality.';
comment on column kl.inventory_history.arn is 'The attribute arn, masked if it is secret.';
comment on column kl.inventory_history.attributes is
'The attributes as Terraform stored them, with secrets masked.';
comment on column kl.inventory_history.properties is
'The attributes without nulls and empty strings, so that an unset argument is null.';
comment on column kl.inventory_history.account is
'The AWS account, Azure subscription or Google project. Null if it is not known.';
comment on column kl.inventory_history.region is
'The region or location in its short spelling, such as westeurope, or global. Null if unknown.';
comment on column kl.inventory_history.tags is
'The effective tags or labels, with the provider''s defaults. {} if there are none. If this is null,
tags_status says why.';
comment on column kl.inventory_history.tags_status is
'known, or why tags is null: untaggable, masked or unknown.';
comment on column kl.inventory_history.account_inferred is
'Whether the account comes from the other objects of the provider configuration.';
comment on column kl.inventory_history.region_inferred is
'Whether the region comes from the other objects of the provider configuration.';
comment on column kl.inventory_history.first_seen_at is
'When the object first appeared. An edit, a move and a prune keep this time; a replacement does
not. See age_known.';
comment on column kl.inventory_history.changed_at is
'When the object was last edited, moved, tainted or untainted; a provider''s upgrade does not
count.';
comment on column kl.inventory_history.valid_from is 'The start of the period, inclusive.';
comment on column kl.inventory_history.valid_to is
'The end of the period, exclusive. Null for the present.';
comment on column kl.inventory_history.age_known is
'Whether first_seen_at is when the object was added. If false, the object may be much older: it
first appears in the oldest known version of its state, or after a gap in the history.';

-- The period in which each stored row of a managed object was current. It is limited to the state's
-- known_periods (which omit, for example, the time when it was deleted), and split where the
-- account or region that is inferred from the other objects changes (agreed_locations.sql). least()
-- ignores a null, which here means "no end".
create or replace view kl_internal.object_periods
with (security_barrier)
as
select
    written.state_id, written.state_name, written.new_id as id, written.address, block.module,
    block.mode, written.type, block.name, object.index_key, written.deposed,
    coalesce(object.provider, block.provider) as provider, block.config_path, object.path,
    written.resource_id, agreed.account as agreed_account,
    case when written.is_global then 'global' else agreed.region end as agreed_region,
    coalesce(link.first_seen_at, written.created_at) as first_seen_at,
    coalesce(link.changed_at, written.created_at) as changed_at,
    period.valid_from, period.valid_to,
    kl_internal.is_age_known(link.first_seen_at, link.is_found, opening.follows_unknown)
        as age_known,
    written.attributes, written.tags, written.tags_status, written.account, written.region
from (
    select indexed.* from kl_internal.indexed_changes as indexed
    union all
    select computed.* from kl_internal.unindexed_changes as computed
) as written
-- Even the joins that always match are outer joins, so that they do not lower the row estimate.
left join kl_internal.known_periods as known
    on known.state_id = written.state_id
    and known.state_name = written.state_name  -- lets the planner push down a name filter
left join kl_internal.objects as object
    on object.state_id = written.state_id and object.id = written.new_id
left join kl_internal.blocks as block
    on block.state_id = written.state_id and block.digest = object.block
left join kl_internal.changing_versions as opening
    on opening.state_id = written.state_id and opening.version_no = written.version_no
left join kl_internal.changing_versions as ending
    on ending.state_id = written.state_id and ending.version_no = object.closed_no
left join kl_internal.predecessors as link
    on link.state_id = written.state_id and link.id = written.new_id
left join kl_internal.past_agreed_locations as agreed
    on agreed.state_id = written.state_id
    and agreed.provider = coalesce(object.provider, block.provider)
    and agreed.state_name = written.state_name  -- lets the planner push down a name filter
    and kl_internal.shares_location(written.type, written.resource_id)
cross join lateral (
    select
        greatest(written.created_at, known.valid_from, agreed.valid_from) as valid_from,
        least(ending.created_at, known.valid_to, agreed.valid_to) as valid_to
) as period
where written.is_inventory and case
    when period.valid_from < coalesce(period.valid_to, 'infinity') then true
end is not null;  -- the CASE keeps this test for an empty period from lowering the row estimate
