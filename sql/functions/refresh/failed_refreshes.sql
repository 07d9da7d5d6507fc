-- A webhook is told only of the first in a series of failed refreshes. The series ends when a
-- refresh of the same state or slice succeeds. A client checks whether the failure was announced,
-- posts to its webhook, and only then records the announcement. So after a run without a webhook,
-- or a failed post, the next run still announces the failure.

create or replace function kl.is_failure_announced(p_state text, p_slice text default '')
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id     uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_succeeded_at timestamptz := (
        select run.finished_at from kl_internal.last_stored_refresh(v_state_id, p_slice) as run
    );
begin
    return exists (
        select
        from kl_internal.refresh_runs as run
        where run.state_id = v_state_id and run.slice = p_slice and not run.dry_run
            and run.status in ('failed', 'cancelled') and run.is_announced
            and run.finished_at > coalesce(v_succeeded_at, '-infinity')
    );
end;
$$;

comment on function kl.is_failure_announced(text, text) is
'Return whether a failed refresh of a state or slice was announced since its last successful one.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.mark_failure_announced(p_state text, p_slice text default '')
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    update kl_internal.refresh_runs as run
    set is_announced = true
    where run.state_id = v_state_id and run.id = (
        select failed.id
        from kl_internal.refresh_runs as failed
        where failed.state_id = v_state_id and failed.slice = p_slice and not failed.dry_run
            and failed.status in ('failed', 'cancelled')
        order by failed.finished_at desc
        limit 1
    );
end;
$$;

comment on function kl.mark_failure_announced(text, text) is
'Record that a webhook was told of the last failed or cancelled refresh of a state or slice.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.record_failed_refresh(
    p_state   text,
    p_elapsed interval,
    p_slice   text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state    kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
    v_began_at timestamptz := clock_timestamp() - p_elapsed;
begin
    insert into kl_internal.refresh_runs (
        state_id, from_no, actor, principal, slice, status, finished_at, error_summary
    )
    select
        v_state.id, v_state.version_no, kl_internal.actor(), (kl_internal.caller()).principal,
        p_slice, 'failed', clock_timestamp(), 'the refresh could not run; its log says why'
    where not exists (
        select
        from kl_internal.refresh_runs as run
        where run.state_id = v_state.id and run.slice = p_slice and not run.dry_run
            and run.status in ('failed', 'cancelled')
            and run.started_at > v_began_at
            and run.finished_at > v_began_at  -- for the index
    );
end;
$$;

comment on function kl.record_failed_refresh(text, interval, text) is
'Record a refresh that failed before it could begin, for example in terraform init.

p_elapsed: how long ago the command started. Nothing happens if a refresh has begun and failed since
then. No reason is stored, because analysts read it and an error may quote a secret.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';
