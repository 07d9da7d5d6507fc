-- A client may reserve addresses under a run ID (apply_id) of its choice, without first calling
-- kl.begin_apply_run. The first request with that ID creates a row in apply_runs, which is called
-- an implicit run.
--
-- kl.begin_apply_run continues the implicit run only if the client passes that ID. Otherwise it
-- creates a second run, which has no reservations, so the client must keep committing under the ID
-- of the implicit run.

-- Lock the state's row, and return the active run with this ID. If the ID is new, create an
-- implicit run. p_slice: the slice that the request names (slices/runs_in_slices.sql), or ''.
-- Raises: KL001, KL102, KL205, KL306, KL308.
create or replace function kl_internal.open_run(
    p_apply_id uuid,
    p_state    text,
    p_holder   text,
    p_slice    text
)
returns kl_internal.apply_runs
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
    v_run   kl_internal.apply_runs%rowtype;
begin
    -- No index keeps the ID unique across states, so serialize the requests that use the same ID.
    perform pg_advisory_xact_lock(hashtextextended('kl_internal.apply_runs ' || p_apply_id, 0));
    if not exists (select from kl_internal.apply_runs as run where run.id = p_apply_id) then
        -- Reject an ID that a stored version or a Terraform lock of this state already uses.
        if p_apply_id is null or exists (
            select
            from kl_internal.state_versions as version
            where version.state_id = v_state.id and version.run_id = p_apply_id::text
            union all
            select
            from kl_internal.reservations as held
            where held.state_id = v_state.id and held.holder = p_apply_id::text
                and held.slice is not null
        ) then
            raise exception using
                errcode = 'KL001', message = 'apply_id is missing or in use; send a new UUID',
                detail = json_build_object('pointer', '/apply_id');
        end if;
        insert into kl_internal.apply_runs (
            state_id, id, from_no, actor, principal, source_serial, implicit, person
        )
        select
            v_state.id, p_apply_id, version.version_no, coalesce(p_holder, kl_internal.actor()),
            caller.principal, version.serial, true, kl_internal.person_of(caller.identity)
        from kl_internal.state_versions as version
        cross join kl_internal.caller() as caller
        where version.state_id = v_state.id and version.version_no = v_state.version_no;
    end if;
    v_run := kl_internal.lock_run(p_apply_id, p_state);
    perform kl_internal.require_running(v_run);
    return kl_internal.limit_run_to_slice(v_run, p_slice);
end;
$$;

create or replace function kl_internal.is_idle_implicit(p_run kl_internal.apply_runs)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_run.implicit and p_run.status = 'running' and not exists (
        select
        from kl_internal.reservations as held
        where held.state_id = p_run.state_id and held.holder = p_run.id::text and not held.waits
    );
$$;

-- End an implicit run once it holds no reservation, because no client will finish it explicitly.
create or replace function kl_internal.end_implicit_run(p_run kl_internal.apply_runs)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if kl_internal.is_idle_implicit(p_run) then
        perform kl_internal.end_run(
            p_run, case when result.to_version_id is null then 'aborted' else 'committed' end
        )
        from kl_internal.run_results as result
        where result.state_id = p_run.state_id and result.id = p_run.id;
    end if;
end;
$$;
