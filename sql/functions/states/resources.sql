-- The subquery keeps the row estimate from falling to 1, which would make a join a quadratic nested
-- loop. core/row_estimates.sql explains how.
create or replace view kl.resources as
select
    object.state_id, object.state_name, object.address, object.module, object.mode, object.type,
    object.name, object.index_key, object.deposed_key, object.provider, object.tainted,
    object.schema_version, object.attributes, object.sensitive_attributes, object.dependencies,
    object.create_before_destroy, object.create_version_no, object.create_serial, object.created_at,
    object.create_actor, object.config_address, object.path, object.resource_id, object.arn,
    object.first_seen_at, object.age_known, object.hidden_words, object.bytes,
    object.create_author
from (
    select object.*, generate_subscripts('{1}'::integer[], 1)
    from kl_internal.secured_resources as object
    where kl_internal.seems_rare(object.state_id)
) as object;

-- The rows of kl.resources, behind its security barrier.
create or replace view kl_internal.secured_resources
with (security_barrier)
as
select
    c.state_id, c.state_name, c.address, c.module, c.mode, c.type, c.name,
    c.index_key, c.deposed as deposed_key, c.provider, c.tainted, c.schema_version, c.attributes,
    c.sensitive_attributes,
    array(
        select kl_internal.path_address(p.path)
        from kl_internal.dependency_sets as d
        cross join lateral unnest(d.config_paths) as p (path)
        where d.state_id = c.state_id and d.digest = c.dependencies
        order by p.path
    ) as dependencies,
    c.create_before_destroy, c.opened_no as create_version_no, v.serial as create_serial,
    v.created_at, v.actor as create_actor,
    kl_internal.path_address(c.config_path) as config_address, c.path, c.resource_id, c.arn,
    coalesce(link.first_seen_at, v.created_at) as first_seen_at,
    kl_internal.is_age_known(link.first_seen_at, link.is_found, v.follows_unknown) as age_known,
    c.hidden_words, c.bytes,
    kl_internal.author_name(v.imported, v.identity, v.actor) as create_author
from kl_internal.current_resources as c
left join kl_internal.predecessors as link on link.state_id = c.state_id and link.id = c.id
left join kl_internal.state_versions as v on v.state_id = c.state_id and v.version_no = c.opened_no;

comment on view kl.resources is
'One row for each resource object of each state, including data sources, with secrets masked.

To count infrastructure, use kl.inventory. A deposed object has the address of the current one, so
count(distinct address) counts instances.';
comment on column kl.resources.index_key is 'The key of count (a number) or for_each (a string).';
comment on column kl.resources.deposed_key is 'The key of a deposed object, or else null.';
comment on column kl.resources.provider is 'The provider configuration, with its alias and module.';
comment on column kl.resources.dependencies is
'The addresses of the direct and indirect dependencies, without instance keys, as Terraform stored
them.';
comment on column kl.resources.create_version_no is
'The version that wrote the object''s current content.';
comment on column kl.resources.config_address is 'The address without instance keys.';
comment on column kl.resources.path is
'A sort key for the order of the state document; see kl.address_path.';
comment on column kl.resources.resource_id is
'The attribute "id", masked if it is secret. Indexed for equality. Null if it exceeds 2,500 bytes.';
comment on column kl.resources.arn is
'The attribute arn, masked and indexed like resource_id.';
comment on column kl.resources.state_id is 'The ID of the state. Join views on it.';
comment on column kl.resources.state_name is 'The name of the state within its environment.';
comment on column kl.resources.address is 'The address of the resource instance.';
comment on column kl.resources.module is 'The module instance. Null in the root module.';
comment on column kl.resources.mode is 'managed, or data for a data source.';
comment on column kl.resources.type is 'The resource type, such as aws_instance.';
comment on column kl.resources.name is 'The name of the resource block.';
comment on column kl.resources.tainted is 'Whether the next apply replaces the object.';
comment on column kl.resources.schema_version is
'The version of the provider''s schema for the attributes.';
comment on column kl.resources.attributes is 'The attributes, with secrets masked.';
comment on column kl.resources.sensitive_attributes is
'The attribute paths that Terraform marked as sensitive.';
comment on column kl.resources.create_before_destroy is
'The lifecycle argument, as Terraform stored it.';
comment on column kl.resources.create_serial is 'The serial of create_version_no.';
comment on column kl.resources.created_at is
'When the object''s current content was written. For the object''s age, see first_seen_at.';
comment on column kl.resources.create_actor is
'Who wrote the object''s current content: its last editor, not its creator.';
comment on column kl.resources.create_author is
'The author of create_version_no, as in kl.activity.';
comment on column kl.resources.first_seen_at is
'When the object first appeared. An edit, a move and a prune keep this time; a replacement does
not. See age_known.';
comment on column kl.resources.age_known is
'Whether first_seen_at is when the object was added. If false, the object may be much older: it
first appears in the oldest known version of its state, or after a gap in the history.';
comment on column kl.resources.hidden_words is
'The attributes in which words are hidden because they are not plain. Null if there are none. See
kl.exempt_attribute.';
comment on column kl.resources.bytes is
'The length of the attributes as text. A secret counts as its mask, and a hidden word in full.';

create or replace view kl.resource_history
with (security_barrier)
as
select
    c.state_id, s.name as state_name, c.address, c.module, c.mode, c.type, c.name,
    kl_internal.projected(c.index_key::json) as index_key, c.deposed as deposed_key, c.provider,
    c.document @> '{"status": "tainted"}' as tainted,
    case jsonb_typeof(c.document -> 'schema_version')
        when 'number' then (c.document -> 'schema_version')::numeric else 0
    end as schema_version,
    (
        select shown.attributes
        from kl_internal.shown_objects as shown
        where shown.state_id = c.state_id and shown.id = c.id
    ) as attributes,
    coalesce(c.document -> 'sensitive_attributes', '[]') as sensitive_attributes,
    c.opened_no as create_version_no, c.serial as create_serial,
    greatest(c.created_at, counted.valid_from) as created_at,
    c.source as create_source, c.actor as create_actor, c.run_id as create_run_id,
    coalesce(
        c.closed_no, deletion.version_no,
        -- If a state was deleted and imported again, each period of its history is shown from only
        -- one of the two copies. Report a row that is cut off at the end of its period (valid_to)
        -- as ended, because a later row continues it.
        case when counted.valid_to is not null then c.opened_no end
    ) as delete_version_no,
    coalesce(e.serial, deletion.serial)::numeric(20, 0) as delete_serial,
    least(coalesce(e.created_at, s.deleted_at), counted.valid_to) as deleted_at,
    coalesce(e.source, deletion.source) as delete_source,
    coalesce(e.actor, deletion.actor) as delete_actor, c.path, s.deleted_at as state_deleted_at
from kl_internal.permitted_states as s
left join kl_internal.deletions as deletion on deletion.state_id = s.id
left join kl_internal.unrepeated_periods() as counted on counted.state_id = s.id
join kl_internal.contents as c on c.state_id = s.id and c.mode <> 'output' and c.opened_no > 0
left join kl_internal.changing_versions as e
    on e.state_id = c.state_id and e.version_no = c.closed_no
where case
    when c.created_at >= counted.valid_to
        or coalesce(e.created_at, s.deleted_at) <= counted.valid_from then null
    else true
end is not null;  -- the "case" keeps the condition from lowering the planner's row estimate

comment on view kl.resource_history is
'The history of all resource objects: one row for each content that an object has had, with secrets
masked.

The content was current from create_version_no until delete_version_no (null if it still is). A
change ends one row and starts another. The deletion of a state ends all its rows.';
comment on column kl.resource_history.state_id is 'The ID of the state. Join views on it.';
comment on column kl.resource_history.state_name is 'The name of the state within its environment.';
comment on column kl.resource_history.address is 'The address of the resource instance.';
comment on column kl.resource_history.module is 'The module instance. Null in the root module.';
comment on column kl.resource_history.mode is 'managed, or data for a data source.';
comment on column kl.resource_history.type is 'The resource type, such as aws_instance.';
comment on column kl.resource_history.name is 'The name of the resource block.';
comment on column kl.resource_history.index_key is
'The key of count (a number) or for_each (a string).';
comment on column kl.resource_history.deposed_key is 'The key of a deposed object, or else null.';
comment on column kl.resource_history.provider is
'The provider configuration, with its alias and module.';
comment on column kl.resource_history.tainted is 'Whether the next apply replaces the object.';
comment on column kl.resource_history.schema_version is
'The version of the provider''s schema for the attributes.';
comment on column kl.resource_history.attributes is 'The attributes, with secrets masked.';
comment on column kl.resource_history.sensitive_attributes is
'The attribute paths that Terraform marked as sensitive.';
comment on column kl.resource_history.create_version_no is 'The version that wrote this content.';
comment on column kl.resource_history.create_serial is 'The serial of create_version_no.';
comment on column kl.resource_history.created_at is 'When this content was written.';
comment on column kl.resource_history.create_source is
'The kind of write that stored this content, such as apply.';
comment on column kl.resource_history.create_actor is 'Who wrote this content.';
comment on column kl.resource_history.create_run_id is 'The run that wrote this content.';
comment on column kl.resource_history.delete_version_no is
'The version that ended this content. Null if it is current. The deletion of a state counts as one
more version.';
comment on column kl.resource_history.delete_serial is 'The serial of delete_version_no.';
comment on column kl.resource_history.deleted_at is
'When this content was changed or removed. Null if it is current.';
comment on column kl.resource_history.delete_source is
'The kind of write that ended this content, such as apply, or delete for the deletion of the
state.';
comment on column kl.resource_history.delete_actor is 'Who changed or removed this content.';
comment on column kl.resource_history.path is
'A sort key for the order of the state document; see kl.address_path.';
comment on column kl.resource_history.state_deleted_at is
'When the state was deleted. Null if it exists.';

create or replace view kl.resource_dependencies
with (security_barrier)
as
select
    object.state_id, state.name as state_name, object.address,
    kl_internal.path_address(listed.config_path) as depends_on, used.address as depends_on_address
from kl_internal.clear_states as state
join kl_internal.objects as object on object.state_id = state.id and object.closed_no is null
join kl_internal.dependency_sets as list
    on list.state_id = object.state_id and list.digest = object.dependencies
cross join lateral unnest(list.config_paths) as listed (config_path)
left join (
    kl_internal.blocks as block
    join kl_internal.objects as used
        on used.state_id = block.state_id and used.block = block.digest and used.closed_no is null
        and used.deposed is null
) on block.state_id = object.state_id and block.config_path = listed.config_path
    and used.id <> object.id
where object.deposed is null;

comment on view kl.resource_dependencies is
'One row for each resource instance and each instance that it depends on, directly or indirectly.

depends_on has no instance keys, so it stands for all instances. depends_on_address is null if the
state has no such instance.';
