create or replace function kl.finish_apply_run(
    p_apply_id          uuid,
    p_status            text,
    p_committed_serial  numeric default null,
    p_resources_planned integer default null,
    p_resources_applied integer default null,
    p_error             text default null
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run kl_internal.apply_runs%rowtype := kl_internal.lock_run(p_apply_id);
begin
    if (p_status in ('committed', 'failed')) is not true then
        raise exception using
            errcode = 'KL001', message = 'invalid status: use "committed" or "failed"',
            detail = json_build_object('pointer', '/status');
    end if;
    v_run.committed_serial := p_committed_serial;
    v_run.resources_planned := p_resources_planned;
    v_run.resources_applied := p_resources_applied;
    v_run.error_summary := p_error;
    return kl_internal.end_run(v_run, p_status);
end;
$$;

comment on function kl.finish_apply_run(uuid, text, numeric, integer, integer, text) is
'End an apply run as committed or failed, and release its reservations.

The call is idempotent.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL204, KL306.
Tags: public, repeatable.';

create or replace function kl.abort_apply_run(p_apply_id uuid, p_reason text default null)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run kl_internal.apply_runs%rowtype := kl_internal.lock_run(p_apply_id, p_admin => true);
begin
    v_run.error_summary := p_reason;
    return kl_internal.end_run(v_run, 'aborted');
end;
$$;

comment on function kl.abort_apply_run(uuid, text) is
'End an apply run that will not commit, and release its reservations.

An administrator may abort any run. The call is idempotent.
Locks: state row. Raises: KL101, KL102, KL201, KL204, KL306.
Tags: public.';

-- End a run with p_status, release its reservations, and return the run as JSON. The caller sets
-- the results to store, such as error_summary, in p_run. A run that already has p_status stays
-- unchanged.
create or replace function kl_internal.end_run(p_run kl_internal.apply_runs, p_status text)
returns json
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_run.status <> p_status then
        perform kl_internal.require_running(p_run);
        delete from kl_internal.reservations as held
        where held.state_id = p_run.state_id and held.holder = p_run.id::text;
        update kl_internal.apply_runs as run
        set status = p_status, finished_at = clock_timestamp(), error_summary = p_run.error_summary,
            committed_serial = p_run.committed_serial, resources_planned = p_run.resources_planned,
            resources_applied = p_run.resources_applied
        where run.state_id = p_run.state_id and run.id = p_run.id;
    end if;
    return kl_internal.describe_run(p_run.id);
end;
$$;
