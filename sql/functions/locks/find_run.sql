-- Look up apply runs. A run belongs to the credential (principal) that began it, and lock_run
-- rejects other callers.

-- Lock the row of a run's state, check that the caller owns the run, and return the run.
-- p_admin: if true, also accept an administrator who does not own the run.
-- Raises: KL001 (the run belongs to another state), KL102, KL204.
create or replace function kl_internal.lock_run(
    p_apply_id uuid,
    p_state    text default null,
    p_admin    boolean default false
)
returns kl_internal.apply_runs
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.require_permission('finish');
    v_run    kl_internal.apply_runs%rowtype := kl_internal.find_run(p_apply_id);
    v_state  kl_internal.states%rowtype := kl_internal.lock_state_row(
        coalesce(p_state, kl_internal.full_name(v_run.state_id)), v_run.from_no = 0, 'finish'
    );
begin
    perform kl_internal.require_own_lock(v_state.id, p_apply_id::text);
    if v_state.id <> v_run.state_id then
        raise exception using
            errcode = 'KL001', message = format('apply run %s is for another state', p_apply_id),
            detail = json_build_object('pointer', '/apply_id');
    elsif v_run.principal <> v_grants[1].principal
        and not (p_admin and kl_internal.may('admin', v_state.environment_id, v_state.name))
    then
        raise exception using
            errcode = 'KL102',
            message = format('apply run %s belongs to another client', p_apply_id),
            detail = json_build_object('apply_id', p_apply_id);
    end if;
    perform kl_internal.expire_reservations(v_state.id);
    return kl_internal.find_run(p_apply_id);
end;
$$;

create or replace function kl_internal.find_run(p_apply_id uuid)
returns kl_internal.apply_runs
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run kl_internal.apply_runs%rowtype;
begin
    select run.* into v_run from kl_internal.apply_runs as run where run.id = p_apply_id;
    if not found then
        raise exception using
            errcode = 'KL204', message = format('apply run %s not found', p_apply_id),
            detail = json_build_object('apply_id', p_apply_id);
    end if;
    return v_run;
end;
$$;

create or replace function kl_internal.require_running(p_run kl_internal.apply_runs)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_run.status <> 'running' then
        raise exception using
            errcode = 'KL306',
            message = format('apply run %s is %s; begin a new run', p_run.id, p_run.status),
            detail = json_build_object('apply_id', p_run.id, 'status', p_run.status);
    end if;
end;
$$;

-- Return a run as JSON, for the responses of kl.apply_run_status and the other functions on runs.
create or replace function kl_internal.describe_run(p_apply_id uuid)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select json_build_object(
        'id', run.id, 'state_id', run.state_id, 'from_version_id', run.from_version_id,
        'actor', run.actor, 'status', run.status, 'source_serial', run.source_serial,
        'started_at', kl_internal.wire_time(run.started_at), 'to_version_id', run.to_version_id,
        'committed_serial', run.last_serial, 'resources_planned', run.resources_planned,
        'resources_applied', run.resources_applied,
        'error_summary', case
            when run.principal = (kl_internal.caller()).principal then run.error_summary
            else kl_internal.shown_reason(run.error_summary, run.status)
        end,
        'finished_at', kl_internal.wire_time(run.finished_at), 'lane', run.lane,
        'git_commit', run.git_commit
    )
    from kl_internal.run_results as run
    where run.id = p_apply_id;
$$;

-- Each run with the version and the serial of its last commit.
--
-- A run may have no commit of its own, because its client committed under a second ID that it never
-- passed to kl.begin_apply_run: an implicit run (implicit_runs.sql). The view then uses the serial
-- that the client reported to kl.finish_apply_run, provided that this serial was committed:
--
-- - by the same credential,
-- - under an implicit run, and
-- - between the start and the end of this run.
create or replace view kl_internal.run_results as
select
    run.*,
    (
        -- A join could read all versions of the state to find this one.
        select base.id
        from kl_internal.state_versions as base
        where base.state_id = run.state_id and base.version_no = run.from_no
    ) as from_version_id,
    last_commit.id as to_version_id, last_commit.serial as last_serial,
    -- is_edit: all commits of the run are manual edits, so it does not count as an apply. A run
    -- without a commit is an edit if its client reported the command "state edit".
    case
        when last_commit.id is null then (run.info ->> 'command' = 'state edit') is true
        when last_commit.source <> 'edit' then false
        else not exists (
            select
            from kl_internal.state_versions as version
            where version.state_id = run.state_id and version.run_id = run.id::text
                and version.source <> 'edit'
            offset 0  -- forces an index lookup, whatever the row estimates
        )
    end as is_edit
from kl_internal.apply_runs as run
left join lateral (
    select version.id, version.serial, version.source, version.version_no, true as is_own
    from kl_internal.state_versions as version
    where version.state_id = run.state_id and version.run_id = run.id::text
    union all
    select version.id, version.serial, version.source, version.version_no, false
    from kl_internal.state_versions as version
    where version.state_id = run.state_id and version.serial = run.committed_serial
        and version.principal = run.principal
        and version.version_no > run.from_no and version.created_at <= run.finished_at
        and (
            select writer.implicit
            from kl_internal.apply_runs as writer
            -- Cast run_id only if request is set, because other run IDs may not be UUIDs. Only
            -- kl.commit_delta and kl.commit_snapshot set request, and they always use a UUID.
            where writer.state_id = version.state_id
                and writer.id = case when version.request is not null then version.run_id::uuid end
        )
    order by is_own desc, version_no desc
    limit 1
) as last_commit on true;
