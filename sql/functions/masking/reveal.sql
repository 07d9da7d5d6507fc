create or replace function kl.reveal(p_state text, p_address text, p_deposed_key text default null)
returns jsonb
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype;
    v_path    text;
    v_address text;
    v_value   jsonb;
begin
    v_state := kl_internal.find_state(p_state, case
        when pg_has_role(session_user, 'kl_secrets', 'member') then 'state:read' else 'admin'
    end);
    -- Prevent a move of the environment to another database, because an audit event is written
    -- below.
    perform kl_internal.keep_environment(v_state.environment_id);
    perform kl_internal.find_clear_version(v_state, 'current');
    v_path := kl_internal.find_path(v_state, p_address)
        || coalesce(E'\x01' || nullif(p_deposed_key, ''), '');
    select o.address, coalesce(d.document -> 'attributes', d.document -> 'value')
    into v_address, v_value
    from kl_internal.objects as o
    cross join lateral (select kl_internal.whole_jsonb(o.body)) as d (document)
    where o.state_id = v_state.id and o.closed_no is null and o.path = v_path;
    if not found then
        raise exception using
            errcode = 'KL203',
            message = format(
                'state "%s" has no instance %s; add its count or for_each key, if any',
                p_state, left(p_address, 400)
            ),
            detail = json_build_object('state', p_state, 'address', left(p_address, 4000));
    end if;

    perform kl_internal.record_event(
        v_state.id, 'reveal', json_build_object('address', v_address, 'deposed_key', p_deposed_key)
    );
    -- Also write to the PostgreSQL log, because the caller could discard the event by rolling back.
    raise log '% reveals % of state %', kl_internal.actor(), v_address, to_json(p_state);
    return v_value;
exception
    when program_limit_exceeded then
        raise exception using
            errcode = 'KL002', detail = json_build_object('state', p_state),
            message = 'the object is too large for one value (256 MB); use: kl state pull';
end;
$$;

comment on function kl.reveal(text, text, text) is
'Show the attributes of one resource instance, or the value of an output, with its secrets.

p_address: an instance, or output.NAME. For members of kl_secrets and administrators. Each call is
recorded in kl.events and in the PostgreSQL log.
Raises: KL001, KL002 (encrypted by the client, or over 256 MB), KL101, KL102, KL201, KL203, KL206,
KL310.
Tags: secrets.';
