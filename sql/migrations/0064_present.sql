-- Runs, versions and events are kept for years. These indexes find the few rows that describe the
-- present, so that no query has to read past the others.

-- The last refresh of a state or slice that wrote a version, and the last one that failed.
drop index kl_internal.refresh_runs_finished_at_idx;
create index refresh_runs_stored_idx on kl_internal.refresh_runs (state_id, slice, finished_at)
    where to_no is not null;
create index refresh_runs_failed_idx on kl_internal.refresh_runs (state_id, slice, finished_at)
    where status in ('failed', 'cancelled', 'superseded') and not dry_run;
-- The run of a killed client stays "running" for ever, so the key has the last heartbeat.
create index refresh_runs_running_idx on kl_internal.refresh_runs (state_id, renewed_at)
    where status = 'running';
create index refresh_runs_started_idx on kl_internal.refresh_runs (started_at);

create index apply_runs_started_idx on kl_internal.apply_runs (started_at);
create index apply_runs_state_started_idx on kl_internal.apply_runs (state_id, started_at);
create index apply_runs_status_idx on kl_internal.apply_runs (state_id, status)
    where status <> 'committed';
-- The expression is kl.apply_runs.invocation_id. A client chooses its length, and only a hash index
-- accepts any.
create index apply_runs_invocation_idx on kl_internal.apply_runs
    using hash (coalesce(nullif(info ->> 'invocation', ''), id::text));

alter table kl_internal.state_versions
    -- A refresh of a single slice wrote this version.
    add column is_slice_refresh boolean not null default false;
update kl_internal.state_versions as version
set is_slice_refresh = true
from kl_internal.refresh_runs as run
where run.state_id = version.state_id and run.to_no = version.version_no and run.slice <> '';

-- The last refresh, the last apply, and the last write other than a refresh.
create index state_versions_refreshed_idx on kl_internal.state_versions (state_id, version_no)
    where source = 'refresh' and not is_slice_refresh;
create index state_versions_applied_idx on kl_internal.state_versions (state_id, version_no)
    where source = 'apply' or imported;
create index state_versions_written_idx on kl_internal.state_versions (state_id, version_no)
    where source <> 'refresh';

create index events_rare_idx on kl_internal.events (state_id, kind, occurred_at)
    where kind in ('backup', 'export', 'switch');
create index events_apply_lock_idx on kl_internal.events (state_id, occurred_at)
    where kind = 'lock' and detail #>> '{lock,Operation}' = 'OperationTypeApply';
create index events_departure_idx on kl_internal.events (state_id, occurred_at)
    where kind = 'lock' and detail #>> '{lock,Operation}' = 'migration source state';

create index states_deleted_idx on kl_internal.states (deleted_at) where deleted_at is not null;
create index drift_accepted_idx on kl_internal.drift (settled_at) where settled_by = 'accepted';

-- The objects that a state has opened from version first_no on may lack their rows in claims. The
-- table is a queue, so that a refresh need not visit the states that nobody has written.
create table kl_internal.claim_backlog (
    state_id        uuid not null,
    batch           uuid not null default gen_random_uuid(),
    environment_id  uuid not null,
    first_no        bigint not null,
    primary key (state_id, batch)
);

create index claim_backlog_environment_idx on kl_internal.claim_backlog (environment_id);

insert into kl_internal.claim_backlog (state_id, environment_id, first_no)
select state.id, state.environment_id, 1
from kl_internal.states as state;
drop table kl_internal.claimed_versions;
