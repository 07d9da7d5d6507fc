create or replace function kl.record_apply_result(
    p_state            text,
    p_result           text,
    p_reason           text,
    p_actor            text,
    p_info             jsonb,
    p_slice            text default '',
    p_failed_addresses text[] default null,
    p_git_commit       text default null,
    p_policies         text[] default null
)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Create the state if it does not exist, so that the result can be stored. The new state has no
    -- version, so no list of states shows it.
    v_state     kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_slice => p_slice
    );
    v_principal text := (kl_internal.caller()).principal;
    v_outcome   jsonb := jsonb_strip_nulls(
        jsonb_build_object('result', p_result, 'failed_addresses', p_failed_addresses)
    );
    v_reason    text := left(p_reason, 2000);
    v_run       kl_internal.apply_runs%rowtype;
begin
    perform kl_internal.require_release();
    if (p_result in ('failed', 'stopped', 'not run', 'incomplete')) is not true
        or p_info ->> 'invocation' is null
    then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'a result is failed, stopped, not run or incomplete, and needs an invocation';
    end if;

    select run.* into v_run
    from kl_internal.apply_runs as run
    where run.state_id = v_state.id and run.principal = v_principal
        and run.info -> 'invocation' = p_info -> 'invocation'
        -- Repeat that condition in the form of apply_runs_invocation_idx.
        and (
            coalesce(nullif(run.info ->> 'invocation', ''), run.id::text) = p_info ->> 'invocation'
            or p_info ->> 'invocation' = ''
        )
        and run.info -> 'root' is not distinct from p_info -> 'root'
    order by run.started_at desc
    limit 1;
    if not found then
        -- No run exists, so Terraform never started. Record the run as 'aborted', not 'failed'. A
        -- failed run would be shown as the state's last apply, and would remain so if a rerun skips
        -- this root module.
        insert into kl_internal.apply_runs (
            state_id, from_no, actor, principal, status, info, error_summary, git_commit,
            started_at, finished_at, person
        )
        values (
            v_state.id, v_state.version_no, p_actor, v_principal,
            'aborted', p_info || v_outcome,
            v_reason, p_git_commit, now(), now(),
            kl_internal.person_of((kl_internal.caller()).identity)
        )
        returning * into v_run;
    else
        -- Prefer the run's stored error to p_reason if p_result is 'failed' and the run either
        -- failed or has taken a lock, as when kl abort ended it while Terraform ran. The stored
        -- error is more specific.
        if p_result = 'failed' and (v_run.status = 'failed' or v_run.lock_id is not null) then
            v_reason := coalesce(v_run.error_summary, v_reason);
        end if;
        update kl_internal.apply_runs as run
        set info = run.info || v_outcome, error_summary = v_reason
        where run.state_id = v_state.id and run.id = v_run.id;
    end if;
    if p_policies <> '{}' then
        perform kl_internal.record_stopped_run(v_state, v_run, p_policies);
    end if;
    return v_reason;
end;
$$;

comment on function kl.record_apply_result(
    text, text, text, text, jsonb, text, text[], text, text[]
) is
'Record why kl apply did not finish a root module, and return the stored reason.

p_result is failed, stopped, not run or incomplete. It is stored in the caller''s latest run that
has the "invocation" and the "root" of p_info, which identify the kl command and the root module. If
there is no such run, a finished run with the status aborted is created. The call is idempotent.
p_policies: the policies that have stopped the run. If one is enforced, that is an event.
Locks: state row. Raises: KL001, KL101, KL102, KL206, KL309.
Tags: private.';
