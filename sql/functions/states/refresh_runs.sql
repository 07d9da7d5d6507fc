create or replace view kl.refresh_runs
with (security_barrier)
as
select
    r.id as refresh_run_id, r.state_id, s.name as state_name, f.id as from_version_id,
    r.from_no as from_version_no, t.id as to_version_id, r.to_no as to_version_no, r.started_at,
    case when k.was_killed then r.renewed_at else r.finished_at end as finished_at,
    r.resources_checked, r.resources_changed, r.resources_failed,
    r.resources_superseded, case when k.was_killed then 'failed' else r.status end as status,
    case when k.was_killed then 'the client was killed' else r.error_summary end as error_summary,
    r.actor, r.folder, r.providers, r.id, r.started_at as created_at,
    nullif(r.slice, '') as slice,
    -- Also count a successful run that wrote no version as a dry run: some stored dry runs lack
    -- the flag.
    r.dry_run or (r.status = 'succeeded' and r.to_no is null) as dry_run,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = s.environment_id
    ) || s.name as short_name
from kl_internal.permitted_states as s
join kl_internal.refresh_runs as r on r.state_id = s.id
left join kl_internal.state_versions as f on f.state_id = r.state_id and f.version_no = r.from_no
left join kl_internal.state_versions as t on t.state_id = r.state_id and t.version_no = r.to_no
cross join lateral (
    select r.status = 'running' and r.renewed_at < kl_internal.heartbeat_cutoff()
) as k (was_killed)
where case
    when s.deleted_at is null then true
    when not kl_internal.is_purged(s.pruned_versions, s.version_no) then true
end is not null;  -- the "case" keeps the condition from lowering the planner's row estimate

comment on view kl.refresh_runs is
'One row for each refresh by Kilolock: running, succeeded, failed, cancelled or superseded.

folder: the directory in which the providers ran. providers: the provider versions that ran.
resources_changed: changes of every kind, including deletions. id and created_at repeat
refresh_run_id and started_at. slice: null if the refresh read the whole state. The status
superseded means that nothing was stored, because the state is a mirror, and the original in the
other backend was newer or locked.';
comment on column kl.refresh_runs.short_name is 'The name that commands and functions accept.';
