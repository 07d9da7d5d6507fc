-- This view is not a security barrier, so that a query's conditions and limits apply before any
-- diff is computed. The barrier is kl_internal.listed_changes. Do not join a table here: a
-- condition in a user's query could see all rows of that table.
create or replace view kl.resource_changes as
select
    listed.state_id, listed.state_name, listed.version_no, listed.created_at,
    (
        select version.source
        from kl_internal.state_versions as version
        where version.state_id = listed.state_id and version.version_no = listed.version_no
    ) as source,
    (
        select version.actor
        from kl_internal.state_versions as version
        where version.state_id = listed.state_id and version.version_no = listed.version_no
    ) as actor,
    (
        select version.run_id
        from kl_internal.state_versions as version
        where version.state_id = listed.state_id and version.version_no = listed.version_no
    ) as run_id,
    listed.change, listed.address, listed.deposed as deposed_key, listed.type,
    kl_internal.changed_parts_of(listed.state_id, listed.old_id, listed.new_id) as changed_parts,
    case
        when listed.is_indexed then listed.changes
        -- Compare here, outside the barrier, so that all conditions of the query apply first.
        else kl_internal.attribute_changes_of(listed.state_id, listed.compared_id, listed.new_id)
    end as changes,
    kl_internal.other_changes_of(listed.state_id, listed.old_id, listed.new_id) as other_changes,
    (
        select object.path
        from kl_internal.objects as object
        where object.state_id = listed.state_id
            and object.id = coalesce(listed.new_id, listed.old_id)
    ) collate "default" as path,
    (
        select object.opened_no
        from kl_internal.objects as object
        where object.state_id = listed.state_id and object.id = listed.old_id
    ) as old_create_version_no,
    case when listed.change <> 'added' then listed.version_no end as old_delete_version_no,
    case when listed.change <> 'removed' then listed.version_no end as new_create_version_no,
    (
        select coalesce(object.closed_no, deletion.version_no)
        from kl_internal.objects as object
        left join kl_internal.deletions as deletion on deletion.state_id = object.state_id
        where object.state_id = listed.state_id and object.id = listed.new_id
    ) as new_delete_version_no,
    (
        select coalesce(version.identity ->> 'git_commit', run.git_commit)
        from kl_internal.state_versions as version
        left join kl_internal.apply_runs as run
            on run.state_id = version.state_id and run.id = kl_internal.uuid_or_null(version.run_id)
        where version.state_id = listed.state_id and version.version_no = listed.version_no
            and not version.imported
    ) as git_commit,
    listed.action, listed.resource_id,
    (
        select link.previous_address
        from kl_internal.predecessors as link
        where link.state_id = listed.state_id and link.id = listed.new_id
    ) as previous_address,
    (
        select state.deleted_at from kl_internal.states as state where state.id = listed.state_id
    ) as state_deleted_at,
    (
        select kl_internal.resource_id(
            listed.type, kl_internal.attributes_of(link.state_id, link.previous_id)
        )
        from kl_internal.predecessors as link
        where listed.action = 'replaced'
            and link.state_id = listed.state_id and link.id = listed.new_id
    ) as previous_resource_id,
    (
        select kl_internal.author_name(version.imported, version.identity, version.actor)
        from kl_internal.state_versions as version
        where version.state_id = listed.state_id and version.version_no = listed.version_no
    ) as author
from kl_internal.listed_changes as listed;

comment on view kl.resource_changes is
'Who changed what: one row for each resource object that a version added, removed or changed.

To see each change of infrastructure once, select the rows whose action is not null. A state cannot
tell a destroyed object from one that Terraform was told to forget. Deleted states keep their rows.
A version has no rows if it or the version before it is pruned or encrypted.';
comment on column kl.resource_changes.state_id is 'The ID of the state. Join views on it.';
comment on column kl.resource_changes.state_name is 'The name of the state within its environment.';
comment on column kl.resource_changes.version_no is
'Kilolock''s version number: 1, 2, 3 and so on for each state.';
comment on column kl.resource_changes.created_at is
'When the version was written. An imported version has its original date.';
comment on column kl.resource_changes.source is
'The kind of write: apply, http_backend, import, refresh, move, remove, rollback or edit.';
comment on column kl.resource_changes.actor is
'Who wrote the version. unknown for a version that was imported from another backend.';
comment on column kl.resource_changes.run_id is
'The ID of Terraform''s lock, or of a run. All versions that one apply saved share it.';
comment on column kl.resource_changes.change is
'added, changed or removed. It describes the address, so a move appears as a removal and an
addition. The column action says what happened to the object itself.';
comment on column kl.resource_changes.address is 'The address of the resource instance.';
comment on column kl.resource_changes.deposed_key is 'The key of a deposed object, or else null.';
comment on column kl.resource_changes.type is 'The resource type, such as aws_instance.';
comment on column kl.resource_changes.changed_parts is
'The fields that differ, such as attributes or status. Null unless change is "changed".';
comment on column kl.resource_changes.changes is
'The attributes that differ, with secrets masked: [{"path", "old", "new"}]. Null for an addition or
a removal, unless the action is moved or replaced.';
comment on column kl.resource_changes.other_changes is
'The differences in fields other than attributes, such as status, formatted like the
column changes.';
comment on column kl.resource_changes.path is
'A sort key for the order of the state document; see kl.address_path.';
comment on column kl.resource_changes.old_create_version_no is
'The version that wrote the old content.';
comment on column kl.resource_changes.old_delete_version_no is
'The version that replaced or removed the old content.';
comment on column kl.resource_changes.new_create_version_no is
'The version that wrote the new content.';
comment on column kl.resource_changes.new_delete_version_no is
'The version that replaced or removed the new content, as in kl.resource_history. Null if it is
current.';
comment on column kl.resource_changes.git_commit is 'The git commit, as in kl.version_author.';
comment on column kl.resource_changes.action is
'What happened to the managed object: added, found, updated, replaced, moved or removed. found: the
object is in the oldest known version of a state whose earlier history is unknown. Null for a data
source, for bookkeeping such as dependencies or a provider''s upgrade, and for all but one of the
rows of a move or a replacement.';
comment on column kl.resource_changes.resource_id is
'The attribute "id" after the change, or before a removal. It is masked if it is secret. Indexed for
equality.';
comment on column kl.resource_changes.previous_address is
'The address that the object had before it was moved.';
comment on column kl.resource_changes.state_deleted_at is
'When the state was deleted. Null if it exists.';
comment on column kl.resource_changes.previous_resource_id is
'The attribute "id" of the object that was replaced. It is masked if it is secret.';
comment on column kl.resource_changes.author is 'Who made the change, as in kl.activity.';

-- The changes that the caller may see, newest first. The view sorts them itself, because PostgreSQL
-- does not push a query's "order by" into a security barrier. With this order, a query for the
-- latest changes stops after its limit.
create or replace view kl_internal.listed_changes
with (security_barrier)
as
select changed.*
from (
    (
        select true as is_indexed, indexed.*
        from kl_internal.indexed_changes as indexed
        order by indexed.created_at desc
    )
    union all
    (
        select false, computed.*
        from kl_internal.unindexed_changes as computed
        order by computed.created_at desc
    )
) as changed
where changed.change is not null and case
    -- If a state was deleted and imported again, both copies can have the same version. List its
    -- changes once, by omitting the deleted copy's version. If the new copy begins with that
    -- version and the deleted copy began earlier (lacks_history), omit the new copy's version
    -- instead, because it only seems to add all objects.
    when (changed.state_id, changed.version_no) in (
        select
            case when repeat.lacks_history then repeat.new_id else repeat.deleted_id end,
            case when repeat.lacks_history then repeat.new_no else repeat.deleted_no end
        from kl_internal.repeated_versions() as repeat
    ) then null
    else true
end is not null  -- the "case" keeps the condition from lowering the planner's row estimate
order by changed.created_at desc;

-- The next two functions return the columns changed_parts and other_changes of kl.resource_changes,
-- for two IDs in kl_internal.objects. They are separate so that a query computes only the columns
-- that it reads.
create or replace function kl_internal.changed_parts_of(
    p_state_id uuid,
    p_old_id   bigint,
    p_new_id   bigint
)
returns text[]
language plpgsql stable strict
security definer  -- analysts call it through kl.resource_changes
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select difference.changed_parts
        from kl_internal.compare_contents(p_state_id, p_old_id, p_new_id) as difference
    );
end;
$$;

create or replace function kl_internal.other_changes_of(
    p_state_id uuid,
    p_old_id   bigint,
    p_new_id   bigint
)
returns jsonb
language plpgsql stable strict
security definer  -- analysts call it through kl.resource_changes
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select difference.other_changes
        from kl_internal.compare_contents(p_state_id, p_old_id, p_new_id) as difference
    );
end;
$$;

-- The differences between the attributes of two revisions, as for value_changes, or null if there
-- are none. p_shown: the masked attributes of p_new_id, if the caller has them already.
create or replace function kl_internal.attribute_changes_of(
    p_state_id uuid,
    p_old_id   bigint,
    p_new_id   bigint,
    p_shown    jsonb default null
)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through kl.resource_changes
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_old constant jsonb := kl_internal.unmasked_values(p_state_id, p_old_id);
    v_new constant jsonb := kl_internal.unmasked_values(p_state_id, p_new_id);
begin
    -- A null side is pruned, or in another state.
    if (v_old <> v_new) is not true then
        return null;
    end if;
    return (
        select kl_internal.value_changes(
            p_state_id, coalesce(object.provider, block.provider), block.type,
            jsonb_build_array(v_old, kl_internal.attributes_of(p_state_id, p_old_id)),
            jsonb_build_array(
                v_new, coalesce(p_shown, kl_internal.attributes_of(p_state_id, p_new_id))
            )
        )
        from kl_internal.object_of(p_state_id, p_new_id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    );
end;
$$;
