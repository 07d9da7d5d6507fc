-- The rule: a state with permanent slices is as fresh, and as covered, as its least recently
-- refreshed slice, including "rest". A refresh of the whole state counts for every slice. A slice
-- without managed objects does not count, because nothing in it can drift.
--
-- Example: the whole state was refreshed on Monday, the slice "net" on Tuesday, and "rest" on
-- Wednesday. The state counts as refreshed on Tuesday.

-- For each state with slices, the oldest of their last stored refreshes. Its columns are null if a
-- slice has had none. Readers take this run or the whole state's, whichever is later.
create or replace view kl_internal.oldest_slice_refreshes as
select rest.state_id, oldest.run_id, oldest.to_no, oldest.actor, oldest.succeeded_at
from kl_internal.slices as rest
cross join lateral (
    select part.*
    from kl_internal.slice_refreshes(rest.state_id) as part
    order by part.succeeded_at nulls first
    limit 1
) as oldest
where rest.name = 'rest';  -- every state with permanent slices has it

-- One row for each slice that counts. run_id, to_no, actor and succeeded_at describe its own last
-- stored refresh. status and attempted_at describe its own last refresh, successful or not.
create or replace function kl_internal.slice_refreshes(p_state_id uuid)
returns table (
    run_id uuid, to_no bigint, actor text, succeeded_at timestamptz, status text,
    attempted_at timestamptz
)
language plpgsql stable rows 2 security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    if (kl_internal.current_version(p_state_id)).encrypted then
        return;
    end if;
    return query
    select
        stored.id, stored.to_no, stored.actor, stored.finished_at, attempt.status,
        attempt.finished_at
    from kl_internal.slices as slice
    -- An earlier run belongs to a deleted slice of the same name, which had other objects.
    left join lateral kl_internal.last_stored_refresh(p_state_id, slice.name) as stored
        on stored.finished_at > slice.created_at
    left join lateral kl_internal.last_refresh_attempt(p_state_id, slice.name) as attempt
        on attempt.finished_at > slice.created_at
    where slice.state_id = p_state_id and case when slice.permanent then exists (
        select
        from kl_internal.open_objects(
            p_state_id, (kl_internal.find_slice(p_state_id, slice.name)).writes
        ) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where block.mode = 'managed'
    ) end;
end;
$$;

-- The last finished refresh of a slice. Dry runs do not count, and a killed run has failed.
-- kl.refresh_coverage has the same query for the whole state: a view reads tables with its owner's
-- privileges, but not through an inlined function. Inlined.
create or replace function kl_internal.last_refresh_attempt(p_state_id uuid, p_slice text)
returns table (status text, finished_at timestamptz)
language sql stable rows 1
as $$
    (
        select run.status, run.finished_at
        from kl_internal.refresh_runs as run
        where run.state_id = p_state_id and run.slice = p_slice and not run.dry_run
            and run.to_no is not null
        order by run.finished_at desc
        limit 1
    )
    union all
    (
        select run.status, run.finished_at
        from kl_internal.refresh_runs as run
        where run.state_id = p_state_id and run.slice = p_slice and not run.dry_run
            and run.status in ('failed', 'cancelled', 'superseded')
        order by run.finished_at desc
        limit 1
    )
    union all
    (
        select 'failed', killed.renewed_at
        from kl_internal.refresh_runs as killed
        where killed.state_id = p_state_id and killed.slice = p_slice and not killed.dry_run
            and killed.status = 'running' and killed.renewed_at < kl_internal.heartbeat_cutoff()
        order by killed.renewed_at desc
        limit 1
    )
    order by finished_at desc
    limit 1;
$$;
