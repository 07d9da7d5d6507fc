-- A state is *covered* if its drift is known. Its last finished refresh decides, and dry runs do
-- not count. A run that was cancelled, timed out or was killed counts as failed. For a state with
-- slices, see slice_refreshes.sql.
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
        state.short_name, state.object_count, state.encrypted, state.refreshed_at, state.slices,
        state.coverage, state.attempted_at
    from (
        select listed.* from kl.refresh_coverage as listed where p_state is null
        -- One state has a branch of its own, because "p_state is null or ..." could use no index.
        union all
        select own.*
        from kl.refresh_coverage as own
        where own.state_id = (select kl.state_id(p_state) where p_state is not null)
            -- This raises the error for an unknown state even if the view has no rows.
            and (select kl.state_id(p_state) where p_state is not null) is not null
    ) as state
    order by state.short_name collate "C";
$$;

comment on function kl.last_refreshes(text) is
'Show how recent and complete the results of kl.list_drift are, for one state or for all states.

name: as in kl list. refreshed_at: the last successful refresh, or null if there was none or the
state''s client encrypts it. slices: the slices that had a refresh of their own. coverage: "covered"
if the last refresh succeeded or the state is empty. Every other value means that the drift is
unknown: "failed" (also cancelled or killed), "superseded" (the old backend of a mirrored state had
changed or was locked), "never refreshed", "encrypted" or "outdated" (a later write could not update
the drift). attempted_at: when the last refresh ended, successful or not. Dry runs do not count.
A state with slices is as fresh, and as covered, as the worst of its permanent slices with managed
objects. A refresh of the whole state counts for every slice.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- This is a view of kl, and reads no other one, so that connect_databases.sql extends it with the
-- environments in other databases. Each subquery reads one end of an index.
create or replace view kl.refresh_coverage
with (security_barrier)
as
select
    state.id as state_id, state.name as state_name,
    environment.state_prefix || state.name as short_name, environment.public_id as env_public_id,
    version.object_count, version.encrypted,
    greatest(result.refreshed_at, worst_slice.oldest_success_at) as refreshed_at,
    case
        when version.encrypted then 'encrypted'
        when state.drift_failed_no is not null then 'outdated'
        when version.object_count = 0 then 'covered'  -- nothing can drift
        else case coalesce(worst_slice.status, whole.status)
            when 'succeeded' then 'covered'
            when 'none' then 'never refreshed'
            when 'superseded' then 'superseded'
            else 'failed'
        end
    end as coverage,
    coalesce(worst_slice.attempted_at, last_run.finished_at) as attempted_at,
    greatest(
        (
            select max(run.finished_at)
            from kl_internal.refresh_runs as run
            where run.state_id = state.id and run.slice = '' and run.to_no is not null
        ),
        worst_slice.oldest_success_at
    ) as succeeded_at,
    (
        select max(run.renewed_at)
        from kl_internal.refresh_runs as run
        where run.state_id = state.id and run.slice = '' and run.status = 'running'
            and run.renewed_at >= kl_internal.heartbeat_cutoff()
    ) is not null as is_running,
    array(
        select run.slice
        from kl_internal.last_stored_refreshes(state.id) as run
        -- Most states have no such run, and this lookup is cheaper than the call.
        where run.slice <> '' and (
            select max(sliced.slice)
            from kl_internal.refresh_runs as sliced
            where sliced.state_id = state.id and sliced.to_no is not null
        ) <> ''
        order by run.slice
    ) as slices
from kl_internal.visible_states as state
left join kl_internal.named_environments as environment on environment.id = state.environment_id
cross join lateral (
    select version.object_count, version.encrypted
    from kl_internal.state_versions as version
    where version.state_id = state.id and version.version_no = state.version_no
    offset 0  -- forces an index lookup, whatever the row estimates
) as version
left join lateral (
    select coalesce(refresh.refreshed_at, refresh.created_at) as refreshed_at
    from kl_internal.state_versions as refresh
    where refresh.state_id = state.id and refresh.source = 'refresh'
        and not refresh.is_slice_refresh and not version.encrypted
    order by refresh.version_no desc
    limit 1
) as result on true
left join lateral (
    (
        select run.status, run.finished_at
        from kl_internal.refresh_runs as run
        where run.state_id = state.id and run.slice = '' and not run.dry_run
            and run.to_no is not null
        order by run.finished_at desc
        limit 1
    )
    union all
    (
        select run.status, run.finished_at
        from kl_internal.refresh_runs as run
        where run.state_id = state.id and run.slice = '' and not run.dry_run
            and run.status in ('failed', 'cancelled', 'superseded')
        order by run.finished_at desc
        limit 1
    )
    union all
    (
        select 'failed', killed.renewed_at
        from kl_internal.refresh_runs as killed
        where killed.state_id = state.id and killed.slice = '' and not killed.dry_run
            and killed.status = 'running' and killed.renewed_at < kl_internal.heartbeat_cutoff()
        order by killed.renewed_at desc
        limit 1
    )
    order by finished_at desc
    limit 1
) as last_run on true
cross join lateral (
    select
        case
            -- Results that are newer than the last run count as a success. They come from a state
            -- file that a client uploaded with "refresh" as its kind of operation. Such an upload
            -- adds no row to kl.refresh_runs.
            when result.refreshed_at > coalesce(last_run.finished_at, '-infinity') then 'succeeded'
            else coalesce(last_run.status, 'none')
        end as status,
        coalesce(greatest(result.refreshed_at, last_run.finished_at), '-infinity') as ended_at
) as whole
left join lateral (
    select
        latest.status, greatest(part.attempted_at, last_run.finished_at) as attempted_at,
        first_value(part.succeeded_at) over (order by part.succeeded_at nulls first)
            as oldest_success_at
    from kl_internal.slice_refreshes(state.id) as part
    cross join lateral (
        select case when part.attempted_at > whole.ended_at then part.status else whole.status end
    ) as latest (status)
    -- Most states have no slices, and this lookup is cheaper than the call.
    where exists (
        select from kl_internal.slices as rest where rest.state_id = state.id and rest.name = 'rest'
    )
    order by latest.status = 'succeeded', latest.status = 'none', part.attempted_at nulls first
    limit 1
) as worst_slice on true;

comment on view kl.refresh_coverage is
'One row for each state, with how recent and complete its drift findings are.

refreshed_at, coverage, attempted_at and slices are as in kl.last_refreshes. succeeded_at: like
refreshed_at, but it ignores state files that were uploaded as a refresh. is_running: a refresh of
the whole state is running now.';
