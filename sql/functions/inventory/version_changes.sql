-- Return what a version did to the resource objects of its state: one row for each object that it
-- wrote or removed. old_id and new_id refer to kl_internal.objects. is_inventory: new_id is a
-- managed object's row that this version wrote. compared_id: the old side of new_id's diff. After a
-- move or a replacement, that is the old_id of another row, possibly of an earlier version.
--
-- The column "change" compares addresses, like kl.diff_versions. The column "action" says what
-- happened to a managed object, from its predecessor (predecessors.sql). An event can take several
-- rows. Only one of them has the action, so that counts do not depend on how often Terraform saved:
--
--   version  address  change   action
--   v2       a        removed            it has only moved
--   v2       c        added    moved
--   v2       b        removed            the same run creates it again
--   v3       b        added    replaced
create or replace function kl_internal.version_changes(p_state_id uuid, p_version_no bigint)
returns table (
    old_id       bigint,
    new_id       bigint,
    address      text,
    deposed      text,
    type         text,
    change       text,
    action       text,
    is_inventory boolean,
    compared_id  bigint
)
language plpgsql stable rows 20
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_version   constant kl_internal.state_versions := (
        select version from kl_internal.version_of(p_state_id, p_version_no) as version
    );
    v_from_no   constant bigint := kl_internal.compared_version(v_version);
    -- False if a refresh of a mirrored state wrote this version, or if it cannot be compared with
    -- v_from_no. Only the written objects are then returned, with a null change and action.
    v_is_listed constant boolean := not v_version.is_mirror_refresh
        and kl_internal.can_compare(p_state_id, v_from_no, p_version_no, '{}');
begin
    return query
    select
        changed.old_id, coalesce(changed.new_id, opened.id), object.address, object.deposed,
        block.type,
        case
            when changed.path is null then null
            when changed.old_id is null then 'added'
            when link.relation = 'identical' then null
            when changed.new_id is null then 'removed'
            else 'changed'
        end,
        case
            when block.mode <> 'managed' or changed.path is null then null
            when changed.new_id is null then kl_internal.action_of_removal(v_version, object.id)
            when link.relation in ('updated', 'moved') then link.relation
            when link.relation in ('bookkeeping', 'identical') then null
            when link.relation = 'successor'
                and (changed.old_id is not null or kl_internal.is_replacement(link)) then 'replaced'
            -- After a gap in the history, the object may be older than this version, so it is
            -- "found" instead of "added" (unknown_ages.sql).
            when v_version.follows_unknown then 'found'
            else 'added'
        end,
        block.mode = 'managed' and opened.id is not null,
        case
            when changed.new_id is null then null
            when block.mode <> 'managed' then changed.old_id
            when link.relation = 'moved' then link.previous_id
            when link.relation = 'successor' and kl_internal.is_replacement(link)
                then link.previous_id
            else changed.old_id
        end
    from (
        select changed.path, changed.old_id, changed.new_id
        from kl_internal.changed_objects(p_state_id, v_from_no, p_version_no) as changed
        where v_is_listed
        union all
        -- These objects equal the ones that they have replaced (history/planned_actions.sql).
        select object.path, link.previous_id, link.id
        from unnest(kl_internal.opened_ids(v_version)) as opened (id)
        cross join lateral kl_internal.object_of(p_state_id, opened.id) as object
        join kl_internal.predecessors as link on link.state_id = p_state_id and link.id = opened.id
        where v_is_listed and kl_internal.is_rewrite(v_version.source, v_version.operation)
    ) as changed
    full join unnest(kl_internal.opened_ids(v_version)) as opened (id) on opened.id = changed.new_id
    cross join lateral kl_internal.object_of(
        p_state_id, coalesce(opened.id, changed.new_id, changed.old_id)
    ) as object
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    left join lateral (
        select link.*
        from kl_internal.predecessors as link
        where link.state_id = p_state_id and link.id = changed.new_id
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as link on true
    where block.mode <> 'output';
end;
$$;

-- Return "removed" or "moved" for the object p_id, which left its address in p_version. Return null
-- if another row of version_changes reports the event, such as the row of its new address.
create or replace function kl_internal.action_of_removal(
    p_version kl_internal.state_versions,
    p_id      bigint
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (
        select
        from kl_internal.links_from(p_version.state_id, p_id) as link
        cross join lateral kl_internal.object_of(link.state_id, link.id) as follower
        where case
            when link.relation = 'successor' then kl_internal.is_replacement(link)
            else follower.opened_no = p_version.version_no  -- it has moved, or is now deposed
        end
    ) then
        return null;
    elsif p_version.source = 'move' then
        return 'moved';  -- to another state
    elsif exists (
        select
        from kl_internal.object_of(p_version.state_id, p_id) as object
        where object.deposed is not null
            and kl_internal.is_one_run(object.state_id, object.opened_no, p_version.version_no)
    ) then
        -- This is the last step of create_before_destroy. The new object's row has the action.
        return null;
    end if;
    return 'removed';
end;
$$;

-- Whether one run both removed the old object of p_link and created the new one at its address.
create or replace function kl_internal.is_replacement(p_link kl_internal.predecessors)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select kl_internal.is_one_run(p_link.state_id, ended.closed_no, created.opened_no)
        from kl_internal.object_of(p_link.state_id, p_link.previous_id) as ended
        cross join kl_internal.object_of(p_link.state_id, p_link.id) as created
    );
end;
$$;

-- Whether one run wrote both versions. Other backends record no runs, so two imported versions
-- count as one run if they are at most an hour apart. Creating a database can take almost that
-- long.
create or replace function kl_internal.is_one_run(
    p_state_id uuid,
    p_first_no bigint,
    p_last_no  bigint
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return p_first_no = p_last_no or exists (
        select
        from kl_internal.version_of(p_state_id, p_first_no) as earlier
        cross join kl_internal.version_of(p_state_id, p_last_no) as later
        where case
            when earlier.imported and later.imported
                then later.created_at - earlier.created_at <= interval '1 hour'
            else earlier.run_id = later.run_id
        end
    );
end;
$$;
