-- The rule: one lease covers all reservations of a run. Once it has expired, it cannot be renewed,
-- because another client may have written those addresses since.
--
-- Example: a lease ends at 12:15. A renewal for 900 seconds at 12:10 moves that to 12:25. A first
-- renewal at 12:16 fails, and the client must begin a new run.

create or replace function kl.renew_reservations(
    p_apply_id      uuid,
    p_lease_seconds numeric default 900
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run  kl_internal.apply_runs%rowtype := kl_internal.lock_run(p_apply_id);
    v_held kl_internal.reservations%rowtype := kl_internal.require_held(v_run);
begin
    update kl_internal.reservations as held
    set expires_at = clock_timestamp() + kl_internal.read_lease(p_lease_seconds)
    where held.state_id = v_held.state_id and held.holder = v_held.holder
    returning held.* into v_held;
    return kl_internal.describe_lease(v_held.expires_at, (
        select json_agg(scope)
        from kl_internal.held_scopes(v_held.writes, v_held.reads) as scope (address_glob, mode)
    ));
end;
$$;

comment on function kl.renew_reservations(uuid, numeric) is
'Renew the lease of an apply run. A lease that has expired cannot be renewed.

p_lease_seconds counts from now, so the lease may also expire earlier than before.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL204, KL305.
Tags: public.';

create or replace function kl.release_reservations(p_apply_id uuid)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run      kl_internal.apply_runs%rowtype := kl_internal.lock_run(p_apply_id);
    v_released bigint;
begin
    with released as (
        delete from kl_internal.reservations as held
        where held.state_id = v_run.state_id and held.holder = v_run.id::text
        returning held.*
    )
    select count(*) into v_released
    from released
    cross join lateral kl_internal.held_scopes(released.writes, released.reads);
    perform kl_internal.end_implicit_run(v_run);
    return json_build_object('ok', true, 'released', v_released);
end;
$$;

comment on function kl.release_reservations(uuid) is
'Release all reservations of an apply run.

A run that was begun with kl.begin_apply_run stays active. A run that was created implicitly, by its
first reservation, ends. released: the number of reservations released.
Locks: state row. Raises: KL101, KL102, KL201, KL204.
Tags: public.';

-- The active reservation of a run. Raises: KL305.
create or replace function kl_internal.require_held(p_run kl_internal.apply_runs)
returns kl_internal.reservations
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_held kl_internal.reservations%rowtype;
begin
    select held.* into v_held
    from kl_internal.reservations as held
    where held.state_id = p_run.state_id and held.holder = p_run.id::text and not held.waits
        and held.expires_at > clock_timestamp();
    if not found then
        raise exception using
            errcode = 'KL305', detail = json_build_object('apply_id', p_run.id),
            message = format('apply run %s has no reservation, or its lease has expired', p_run.id);
    end if;
    return v_held;
end;
$$;
