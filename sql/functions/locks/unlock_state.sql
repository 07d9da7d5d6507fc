-- The rule: an unlock releases the lock that it names. terraform force-unlock names none, because
-- the http backend does not send the ID that the user has typed. Users get that ID from a rejected
-- request, so such an unlock releases the lock that has rejected the same caller, and no other.
--
-- Example: Ann's plan is rejected by the lock of a crashed run. A colleague releases that lock, and
-- Bob starts an apply. Ann's force-unlock then fails, because Bob's lock has never rejected her.
--
-- A manual lock (lock_manually.sql) is meant to reject callers, so it is never released this way.

create or replace function kl.unlock_state(
    p_state    text,
    p_lock_id  text default null,
    p_slice    text default '',
    p_username text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype;
begin
    -- Return success if an expired token repeats its unlock. An expired token has access to the
    -- state only while it holds a lock, so the checks below would reject the second request.
    if kl_internal.is_expired()
        and kl_internal.is_repeated_unlock(p_state, p_slice, p_lock_id)
        and not exists (select from kl_internal.reservations as held where held.holder = p_lock_id)
    then
        return;
    end if;
    v_state := kl_internal.lock_state_row(p_state, true, 'finish', p_slice);
    perform kl_internal.require_own_lock(v_state.id, p_lock_id);
    if p_lock_id is null then
        perform kl_internal.release_refusing_lock(v_state.id, p_state, p_slice, p_username);
    elsif not kl_internal.release_locks(
        v_state.id, p_state, p_slice, p_lock_id, 'unlock', p_is_forced => false
    ) then
        perform kl_internal.require_no_lock_elsewhere(v_state.id, p_state, p_lock_id);
        if exists (
            select from kl_internal.reservations as held
            where held.state_id = v_state.id and held.slice = p_slice and not held.waits
        ) and not kl_internal.is_repeated_unlock(p_state, p_slice, p_lock_id) then
            perform kl_internal.raise_lock_mismatch(v_state.id, p_slice, p_lock_id);
        end if;
    end if;
    perform kl_internal.forget_unwritten(v_state);
end;
$$;

comment on function kl.unlock_state(text, text, text, text) is
'Release a lock that Terraform holds on a state, or on a slice of it.

If nothing is locked, or the caller has released this lock within the last day, nothing happens.
Without an ID (terraform force-unlock), it releases the lock that has rejected the same caller in
kl.lock_state, and the audit event is force_unlock. That is never a lock of kl.lock_manually, or a
reservation of kl.acquire_reservations. p_username: the user name of the HTTP request, which tells
apart the callers that share a token.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206, KL304.
Tags: private, repeatable.';

-- Delete one Terraform lock of a state or slice, or all if p_lock_id is null, whether active or
-- queued. Returns whether an active lock was among them, and then records an event of p_kind.
-- p_state: the state's name in the request. p_is_forced: false if the request may be the holder's
-- own. The caller holds the row lock of the state.
create or replace function kl_internal.release_locks(
    p_state_id  uuid,
    p_state     text,
    p_slice     text,
    p_lock_id   text,
    p_kind      text,
    p_is_forced boolean default true
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_released json;
    v_lock_ids text[];
begin
    with released as (
        delete from kl_internal.reservations as held
        where held.state_id = p_state_id and held.slice = p_slice
            and held.holder = coalesce(p_lock_id, held.holder)
        returning held.holder, held.info, held.waits
    )
    select json_agg(released.info), array_agg(released.holder) into v_released, v_lock_ids
    from released
    where not released.waits;
    if v_released is null then
        return false;
    end if;
    perform kl_internal.expect_results(p_state_id, v_lock_ids, p_is_forced);
    perform kl_internal.record_event(
        p_state_id, p_kind,
        json_build_object('locks', v_released, 'slice', p_slice, 'state', p_state)
    );
    return true;
end;
$$;

-- Release the lock that has rejected the caller. A rejection names only the oldest conflicting
-- lock, so a state or slice has at most one. Raises: KL304 if there is none, but another lock or
-- reservation would block an apply, because Terraform would report success.
create or replace function kl_internal.release_refusing_lock(
    p_state_id uuid,
    p_state    text,
    p_slice    text,
    p_username text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_lock_id text;
    v_paths   kl_internal.slice_paths;
    v_blocker kl_internal.conflict;
begin
    select held.holder into v_lock_id
    from kl_internal.reservations as held
    where held.state_id = p_state_id and held.slice = p_slice and not held.waits
        and kl_internal.lock_reason(held.info) is null
        -- kl gives Terraform the user name "kl" if none is set, so that name tells nobody apart.
        and held.refused_callers
            && array[kl_internal.caller_digest(p_username), kl_internal.caller_digest('kl')];
    if found then
        perform kl_internal.release_locks(p_state_id, p_state, p_slice, v_lock_id, 'force_unlock');
        -- The caller's rejected request is still queued, and would block the next run of others.
        delete from kl_internal.reservations as queued
        where queued.state_id = p_state_id and queued.slice = p_slice and queued.waits;
        return;
    end if;

    v_paths := kl_internal.lock_paths(p_state_id, p_slice);
    select conflict.* into v_blocker
    from kl_internal.find_conflicts(
        p_state_id, '', v_paths.writes, v_paths.reads, p_slice
    ) as conflict
    where not conflict.waits
    limit 1;
    if found then
        raise exception using
            errcode = 'KL304',
            detail = json_build_object('lock', kl_internal.conflict_info(v_blocker, p_slice)),
            message = 'an unlock without an ID releases only a Terraform lock of this address that '
                'has rejected the same caller, and never that of kl lock: '
                || kl_internal.advise_release(p_state, v_blocker);
    end if;
end;
$$;

-- Raise KL304 if the lock p_lock_id is active at another address of the state, as that of a scoped
-- apply is. tofu force-unlock would otherwise report success, although the lock remains.
create or replace function kl_internal.require_no_lock_elsewhere(
    p_state_id uuid,
    p_state    text,
    p_lock_id  text
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (
        select from kl_internal.reservations as held
        where held.state_id = p_state_id and held.holder = p_lock_id and held.slice is not null
            and not held.waits
    ) then
        raise exception using
            errcode = 'KL304', detail = json_build_object('lock_id', p_lock_id),
            message = format(
                'that lock belongs to another address of this state; to release it, run:'
                    ' kl unlock %s %s',
                kl_internal.shell_word(p_state), kl_internal.shell_word(p_lock_id)
            );
    end if;
end;
$$;

-- Record on a lock that it has rejected the caller. The record lasts as long as the lock.
create or replace function kl_internal.record_refusal(
    p_state_id uuid,
    p_holder   text,
    p_username text
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.reservations as held
    set refused_callers = held.refused_callers || caller.digest
    from kl_internal.caller_digest(p_username) as caller (digest)
    where held.state_id = p_state_id and held.holder = p_holder and not held.waits
        and caller.digest <> all (held.refused_callers);
$$;

-- Identify a caller by what both a lock request and an empty unlock contain, which excludes the
-- field Who. A signed-in person is one caller with all their tokens. Otherwise a team may share the
-- token, or the server may need none, so the user name must match, too. That name is not proven,
-- but it can only narrow the match. It may be a credential, so only a digest is stored.
create or replace function kl_internal.caller_digest(p_username text)
returns uuid
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.text_digest(coalesce(
        'person ' || kl_internal.person_of(caller.identity),
        format('principal %L %L', caller.principal, p_username)
    ))
    from kl_internal.caller() as caller;
$$;

-- Describe an active lock or reservation of the state p_state, and say how to end it.
create or replace function kl_internal.advise_release(p_state text, p_blocker kl_internal.conflict)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.describe_conflict(p_blocker) || case
        when p_blocker.slice is null then '; that reservation ends with its run or its lease'
        else format(
            '; if %s, run: kl unlock %s %s',
            case
                when kl_internal.lock_reason(p_blocker.info) is null then 'that run has ended'
                else 'its reason has passed'
            end,
            kl_internal.shell_word(p_state), kl_internal.shell_word(p_blocker.holder)
        )
    end;
$$;

-- Whether the caller has already released this lock within the last day. Events are matched by the
-- state's name, because a state that was never written gets a new ID with each lock.
create or replace function kl_internal.is_repeated_unlock(
    p_state   text,
    p_slice   text,
    p_lock_id text
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_principal text := (kl_internal.caller()).principal;
    v_detail    jsonb := jsonb_build_object(
        'state', p_state, 'slice', p_slice,
        'locks', jsonb_build_array(jsonb_build_object('ID', p_lock_id))
    );
begin
    perform
    from kl_internal.events as event
    where event.occurred_at > now() - interval '1 day' and event.kind = 'unlock'
        and event.principal = v_principal and event.detail @> v_detail
    order by event.occurred_at desc
    limit 1;
    return found;
end;
$$;

create or replace function kl_internal.raise_lock_mismatch(
    p_state_id uuid,
    p_slice    text,
    p_lock_id  text
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_info json := (
        select held.info
        from kl_internal.reservations as held
        where held.state_id = p_state_id and held.slice = p_slice and not held.waits
        order by held.created_at
        limit 1
    );
begin
    raise exception using
        errcode = 'KL304', detail = json_build_object('lock_id', p_lock_id, 'lock', v_info),
        message = format('the state is not locked by %s', p_lock_id) || case
            when v_info is null then ': that lock was released'
            else format('; %s has locked it (%s)', v_info ->> 'Who', v_info ->> 'ID')
        end;
end;
$$;
