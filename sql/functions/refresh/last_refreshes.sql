-- A state is *covered* if its drift is known. Its last finished refresh of the whole state decides,
-- and dry runs do not count. A run that was cancelled, timed out or was killed counts as failed.
-- Example: a refresh succeeds on Monday and fails on Tuesday. The coverage is then "failed", while
-- refreshed_at, the time of the results, is still Monday.

create or replace function kl.last_refreshes(p_state text default null)
returns table (
    name          text,
    objects       bigint,
    encrypted     boolean,
    refreshed_at  timestamptz,
    slices        text[],
    coverage      text,
    attempted_at  timestamptz
)
language sql stable
as $$
    select
        state.short_name, state.object_count, state.encrypted, result.refreshed_at,
        array(
            select distinct run.slice
            from kl.refresh_runs as run
            where run.state_id = state.state_id and run.slice is not null
                and run.to_version_no is not null
            order by run.slice
        ),
        case
            when state.encrypted then 'encrypted'
            when result.drift_failed_version_no is not null then 'outdated'
            when state.object_count = 0 then 'covered'  -- nothing can drift
            -- Results that are newer than the last run count as covered. They come from a state
            -- file that a client uploaded with "refresh" as its kind of operation. Such an upload
            -- adds no row to kl.refresh_runs.
            when result.refreshed_at > coalesce(last_run.finished_at, '-infinity') then 'covered'
            when last_run.status is null then 'never refreshed'
            when last_run.status = 'succeeded' then 'covered'
            when last_run.status = 'superseded' then 'superseded'
            else 'failed'
        end,
        last_run.finished_at
    from kl.states as state
    left join lateral (
        select freshness.last_refresh_at as refreshed_at, freshness.drift_failed_version_no
        from kl.freshness as freshness
        where freshness.state_id = state.state_id and not state.encrypted
        offset 0  -- forces a lookup for each state
    ) as result on true
    left join lateral (
        select run.status, run.finished_at
        from kl.refresh_runs as run
        where run.state_id = state.state_id and run.slice is null and not run.dry_run
            and run.status <> 'running'
        order by run.finished_at desc
        limit 1
    ) as last_run on true
    where (p_state is null or state.state_id = (select kl.state_id(p_state)))
        -- This raises the error for an unknown state even if kl.states has no rows.
        and (p_state is null or (select kl.state_id(p_state)) is not null)
    order by state.short_name collate "C";
$$;

comment on function kl.last_refreshes(text) is
'Show how recent and complete the results of kl.list_drift are, for one state or for all states.

name: as in kl list. refreshed_at: the last successful refresh of the whole state, or null if there
was none or its client encrypts it. slices: the slices that had a refresh of their own. coverage:
"covered" if the last refresh of the whole state succeeded or the state is empty. Every other value
means that the drift is unknown: "failed" (also cancelled or killed), "superseded" (the old backend
of a mirrored state had changed or was locked), "never refreshed", "encrypted" or "outdated" (a
later write could not update the drift). attempted_at: when the last refresh of the whole state
ended, successful or not. Dry runs do not count.
Raises: KL001, KL101, KL102, KL201, KL206.';
