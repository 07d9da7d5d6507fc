create or replace function kl.begin_apply_run(
    p_state         text default null,
    p_state_id      uuid default null,
    p_source_serial numeric default null,
    p_info          json default '{}',
    p_apply_id      uuid default null,
    p_slice         text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(
        coalesce(p_state, kl_internal.full_name(p_state_id)), 'state:write'
    );
    v_run   kl_internal.apply_runs%rowtype;
begin
    if p_state_id <> v_state.id then
        raise exception using
            errcode = 'KL001', message = 'state_id does not match the name of the state',
            detail = json_build_object('pointer', '/state_id');
    end if;
    v_run := kl_internal.open_run(
        coalesce(p_apply_id, gen_random_uuid()), kl_internal.full_name(v_state.id), null, p_slice
    );
    -- open_run creates each run as implicit, which means not yet begun by this function. Update
    -- only an implicit run, so that a repeated call changes nothing.
    update kl_internal.apply_runs as run
    set implicit = false, info = p_info,
        source_serial = coalesce(p_source_serial, run.source_serial),
        actor = coalesce(nullif(current_setting('kl.actor', true), ''), run.actor)
    where run.state_id = v_run.state_id and run.id = v_run.id and run.implicit;
    return kl_internal.describe_run(v_run.id);
end;
$$;

comment on function kl.begin_apply_run(text, uuid, numeric, json, uuid, text) is
'Begin an apply run: the record of one apply by a client of the state engine protocol, the API for
reserving and committing single resources.

Give the state''s name or ID. p_source_serial: the serial that the plan used. p_info: free-form
details for users. p_apply_id: an ID that the client chose, and may already have used for
reservations.
p_slice: limit the run to this permanent slice; see kl.acquire_reservations.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206, KL306, KL308.
Tags: public, repeatable.';

create or replace function kl.apply_run_status(p_apply_id uuid)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run kl_internal.apply_runs%rowtype;
begin
    perform kl_internal.require_permission('state:read', p_any_slice => true);
    v_run := kl_internal.find_run(p_apply_id);
    perform kl_internal.find_place(
        kl_internal.full_name(v_run.state_id), 'state:read', v_run.slice
    );
    return kl_internal.describe_run(p_apply_id);
end;
$$;

comment on function kl.apply_run_status(uuid) is
'Show the status of an apply run, and the version and serial of its last commit.

status: running, committed, failed, aborted or expired.
Raises: KL101, KL102, KL201, KL204.
Tags: public.';

create or replace function kl.list_apply_runs(
    p_state  text,
    p_limit  integer default 100,
    p_before uuid default null,
    p_slice  text default ''
)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_before   timestamptz;
begin
    perform kl_internal.require_permanent_slice(v_state_id, p_slice);
    if p_before is not null then
        v_before := (kl_internal.find_run(p_before)).started_at;
    end if;
    return json_build_object('apply_runs', array(
        select kl_internal.describe_run(run.id)
        from kl_internal.apply_runs as run
        where run.state_id = v_state_id
            and (v_before is null or (run.started_at, run.id) < (v_before, p_before))
        order by run.started_at desc, run.id desc
        limit p_limit
    ));
end;
$$;

comment on function kl.list_apply_runs(text, integer, uuid, text) is
'List the apply runs of a state, newest first.

p_before: the ID of the last run of the previous page.
p_slice: a permanent slice that must exist. It does not limit the result.
Raises: KL001, KL101, KL102, KL201, KL204, KL205, KL206.
Tags: public.';
