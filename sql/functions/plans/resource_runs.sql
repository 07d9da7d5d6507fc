create or replace view kl.resource_runs
with (security_barrier)
as
select state.id as state_id, state.name as state_name, object.address, object.apply_id
from kl_internal.visible_states as state
cross join lateral kl_internal.runs_of_objects(state.id) as object;

comment on view kl.resource_runs is
'One row for each managed object whose last change was made by a kl apply, with that run.

Refreshes, bookkeeping (such as updated dependencies), and drift that a run only stored are not
changes. Join kl.apply_runs for the branch and the pull request. Runs that recorded no objects and
encrypted states have no rows.';

-- Return each current managed object of a state whose last change was made by a kl apply, with the
-- ID of that run. Deposed objects are left out.
create or replace function kl_internal.runs_of_objects(p_state_id uuid)
returns table (address text, apply_id uuid)
language sql stable
security definer  -- analysts call it through kl.resource_runs
set search_path = pg_catalog, pg_temp
as $$
    with applied as (
        select
            object.address, object.path, kl_internal.uuid_or_null(version.run_id) as written_by,
            array_agg(planned.run_id) as planned_by
        from kl_internal.objects as object
        join kl_internal.blocks as block
            on block.state_id = object.state_id and block.digest = object.block
        join kl_internal.state_versions as version
            on version.state_id = object.state_id and version.version_no = object.opened_no
        join kl_internal.run_objects as planned
            on planned.state_id = object.state_id
            and planned.path_digest = kl_internal.text_digest(object.path)
        where object.state_id = p_state_id and object.closed_no is null and object.deposed is null
            and block.mode = 'managed' and not (kl_internal.current_version(p_state_id)).encrypted
        group by object.address, object.path, version.run_id
    )
    -- If the run that last wrote an object also planned to change it, return that run. This covers
    -- most objects. Only the remaining objects need last_change to search their history.
    select applied.address, applied.written_by
    from applied
    where applied.written_by = any (applied.planned_by)
    union all
    select applied.address, change.run_id
    from applied
    cross join lateral kl_internal.last_change(
        p_state_id,
        array[applied.path],
        array[kl_internal.path_address(kl_internal.config_path(applied.address))],
        '{}'
    ) as change
    where (applied.written_by = any (applied.planned_by)) is not true
        and change.run_id = any (applied.planned_by);
$$;
