-- The subquery keeps the row estimate from falling to 1, which would make a join a quadratic nested
-- loop. core/row_estimates.sql explains how.
create or replace view kl.inventory as
select
    object.state_id, object.state_name, object.address, object.module, object.mode, object.type,
    object.name, object.index_key, object.deposed_key, object.provider, object.config_address,
    object.path, object.resource_id, object.arn, object.attributes, object.account, object.region,
    object.tags, object.tags_status, object.account_inferred, object.region_inferred,
    object.first_seen_at, object.changed_at, object.properties, object.age_known
from (
    select object.*, generate_subscripts('{1}'::integer[], 1)
    from kl_internal.secured_inventory as object
    where kl_internal.seems_rare(object.state_id)
) as object;

-- The rows of kl.inventory, behind its security barrier.
create or replace view kl_internal.secured_inventory
with (security_barrier)
as
select
    object.state_id, object.state_name, object.address, object.module, object.mode, object.type,
    object.name, object.index_key, object.deposed as deposed_key, object.provider,
    kl_internal.path_address(object.config_path) as config_address, object.path,
    object.resource_id, object.arn, object.attributes,
    coalesce(object.account, inferred.account) as account,
    coalesce(object.region, inferred.region) as region,
    object.tags, object.tags_status,
    object.account is null and inferred.account is not null as account_inferred,
    object.region is null and inferred.region is not null as region_inferred,
    coalesce(link.first_seen_at, version.created_at) as first_seen_at,
    coalesce(link.changed_at, version.created_at) as changed_at,
    object.properties,
    kl_internal.is_age_known(link.first_seen_at, link.is_found, version.follows_unknown)
        as age_known
from kl_internal.current_resources as object
-- The planner removes each of these four joins if the query reads none of its columns.
left join kl_internal.cached_locations as cached
    on cached.state_id = object.state_id and cached.provider = object.provider
    and cached.state_name = object.state_name  -- lets the planner push down a name filter
left join kl_internal.uncached_locations as uncached
    on uncached.state_id = object.state_id and uncached.provider = object.provider
    and uncached.state_name = object.state_name  -- lets the planner push down a name filter
left join kl_internal.predecessors as link
    on link.state_id = object.state_id and link.id = object.id
left join kl_internal.changing_versions as version
    on version.state_id = object.state_id and version.version_no = object.opened_no
-- Infer the account and region from the other objects of the provider configuration, if
-- shares_location allows that. The test is here, and not in the joins: as a join condition, it
-- would make every query mask the IDs of the objects that are not in kl_internal.resource_cache.
cross join lateral (
    select
        case
            when not kl_internal.shares_location(object.type, object.resource_id) then null
            when uncached.state_id is null then cached.account
            else uncached.account
        end as account,
        case
            when not kl_internal.shares_location(object.type, object.resource_id) then null
            when uncached.state_id is null then cached.region
            else uncached.region
        end as region
) as inferred
where object.mode = 'managed';

comment on view kl.inventory is
'One row for each managed object of each state, with its account, region and tags. Start here.

Secrets are masked. Data sources are only in kl.resources. A deposed object still exists in the
cloud, so it has a row, with the address of the current object.';
comment on column kl.inventory.state_id is 'The ID of the state. Join views on it.';
comment on column kl.inventory.state_name is 'The name of the state within its environment.';
comment on column kl.inventory.address is 'The address of the resource instance.';
comment on column kl.inventory.module is 'The module instance. Null in the root module.';
comment on column kl.inventory.mode is 'Always managed.';
comment on column kl.inventory.type is 'The resource type, such as aws_instance.';
comment on column kl.inventory.name is 'The name of the resource block.';
comment on column kl.inventory.index_key is 'The key of count (a number) or for_each (a string).';
comment on column kl.inventory.deposed_key is 'Null for the current object of the address.';
comment on column kl.inventory.provider is 'The provider configuration, with its alias and module.';
comment on column kl.inventory.config_address is 'The address without instance keys.';
comment on column kl.inventory.path is 'A sort key for the address; see kl.address_path.';
comment on column kl.inventory.resource_id is
'The value of the attribute "id", masked if it is secret. Indexed for equality.
A kubernetes_manifest has NAMESPACE/NAME or NAME, like a typed Kubernetes resource.';
comment on column kl.inventory.arn is 'The attribute arn, masked if it is secret.';
comment on column kl.inventory.attributes is
'The attributes as Terraform stored them, with secrets masked.';
comment on column kl.inventory.properties is
'The attributes without nulls and empty strings. An unset list or block can still be [].
A value of dynamic type is inside {value, type}: read a manifest''s kind as {manifest,value,kind}.';
comment on column kl.inventory.account is
'The AWS account, Azure subscription or Google project. Null if it is not known.';
comment on column kl.inventory.region is
'The region or location in its short spelling, such as westeurope, or global. Null if unknown.';
comment on column kl.inventory.tags is
'The effective tags or labels, with the provider''s defaults. {} if there are none. If this is null,
tags_status says why.';
comment on column kl.inventory.tags_status is
'known, or why tags is null: untaggable, masked or unknown.';
comment on column kl.inventory.account_inferred is
'Whether the account comes from the other objects of the provider configuration.';
comment on column kl.inventory.region_inferred is
'Whether the region comes from the other objects of the provider configuration.';
comment on column kl.inventory.first_seen_at is
'When the object first appeared. An edit, a move and a prune keep this time; a replacement does
not. See age_known.';
comment on column kl.inventory.changed_at is
'When the object was last edited, moved, tainted or untainted; a provider''s upgrade does not
count.';
comment on column kl.inventory.age_known is
'Whether first_seen_at is when the object was added. If false, the object may be much older: it
first appears in the oldest known version of its state, or after a gap in the history.';
