create or replace function kl.acquire_native_lock(
    p_state         text,
    p_apply_id      uuid,
    p_holder        text default null,
    p_scope_summary text[] default '{}'
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run  kl_internal.apply_runs%rowtype := kl_internal.lock_run(p_apply_id, p_state);
    v_held kl_internal.reservations%rowtype;
begin
    perform kl_internal.require_permission('state:write');
    perform kl_internal.require_running(v_run);
    v_held := kl_internal.require_held(v_run);
    update kl_internal.reservations as r
    set info = kl_internal.run_info(
        v_run, coalesce(p_holder, r.info ->> 'Who'), array_to_string(p_scope_summary, ', ')
    )
    where r.state_id = v_held.state_id and r.holder = v_held.holder;
    return json_build_object('ok', true, 'lock_id', 'state-engine-' || v_run.id);
end;
$$;

comment on function kl.acquire_native_lock(text, uuid, text, text[]) is
'Set the message for Terraform users who are refused because of an apply run.

This locks nothing: the write reservations of the run do.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL204, KL206, KL305, KL306.';

create or replace function kl.release_native_lock(
    p_apply_id uuid default null,
    p_lock_id  text default null
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_apply_id uuid := coalesce(
        p_apply_id, substring(p_lock_id from '^state-engine-([0-9a-f-]{36})$')::uuid
    );
    v_run      kl_internal.apply_runs%rowtype;
    v_lock_id  text := 'state-engine-' || v_apply_id;
begin
    if v_apply_id is null then
        raise exception using
            errcode = 'KL001', message = 'apply_id or lock_id is needed',
            detail = json_build_object('pointer', '/apply_id');
    end if;
    v_run := kl_internal.lock_run(v_apply_id);
    update kl_internal.reservations as r
    set info = kl_internal.run_info(v_run, r.info ->> 'Who')
    where r.state_id = v_run.state_id and r.holder = v_run.id::text and r.info ->> 'ID' = v_lock_id;
    return json_build_object('ok', true, 'lock_id', case when found then v_lock_id end);
end;
$$;

comment on function kl.release_native_lock(uuid, text) is
'Remove the text that kl.acquire_native_lock has set.

The state stays locked as long as the run has write reservations. lock_id is null if there was no
text.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL204.';

-- The LockInfo that others see. Without a summary it has the ID of the run.
create or replace function kl_internal.run_info(
    p_run     kl_internal.apply_runs,
    p_holder  text,
    p_summary text default null
)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.lock_info(
        json_build_object(
            'Operation', 'state engine write', 'Who', coalesce(p_holder, p_run.actor),
            'Info', p_summary
        ),
        case when p_summary is null then '' else 'state-engine-' end || p_run.id
    );
$$;
