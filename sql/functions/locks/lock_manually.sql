-- A manual lock is the ordinary lock of a whole state (lock_state.sql) that no run holds. It keeps
-- pipelines out during maintenance or after a restore. Its LockInfo has the Operation "kl lock",
-- and the reason in Info. It is meant to last, so nothing reports it as stale.

create or replace function kl.lock_manually(p_state text, p_reason text)
returns table (name text, outcome text, message text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype;
    v_blocker kl_internal.conflict;
begin
    perform kl_internal.require_lock_reason(p_reason);
    v_state := kl_internal.lock_state_row(p_state, p_create => true);
    name := kl_internal.short_name(v_state);
    select conflict.* into v_blocker
    from kl_internal.find_conflicts(v_state.id, '', kl_internal.all_paths(), '{}', '') as conflict
    where not conflict.waits
    limit 1;

    if not found then
        -- Queued requests would go first, although they are what this lock must keep out.
        delete from kl_internal.reservations as queued
        where queued.state_id = v_state.id and queued.waits;
        perform kl.lock_state(p_state, json_build_object(
            'ID', gen_random_uuid(), 'Operation', 'kl lock', 'Info', p_reason,
            'Who', kl_internal.actor()
        ));
        outcome := case when v_state.version_no = 0 then 'no state' else 'locked' end;
    elsif kl_internal.lock_reason(v_blocker.info) is not null then
        outcome := 'already locked';
        message := kl_internal.describe_conflict(v_blocker);
    else
        outcome := 'failed';
        message := kl_internal.describe_conflict(v_blocker) || case
            when v_blocker.slice is null then '; that reservation ends with its run or its lease'
            else format(
                '; if that run has ended, run: kl unlock %s %s',
                kl_internal.shell_word(name), kl_internal.shell_word(v_blocker.holder)
            )
        end;
    end if;
    return next;
end;
$$;

comment on function kl.lock_manually(text, text) is
'Lock a whole state until a user releases it, and show p_reason to every client that it blocks.

Returns one row. outcome: "locked"; "no state" if the name is locked, but has no state yet; "already
locked" if a manual lock exists, which keeps its reason; or "failed" if a run has a lock or a
reservation. For the last two, message describes that lock. kl.force_unlock releases the lock.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL206, KL310.
Tags: private, repeatable.';

create or replace function kl.lock_all_manually(p_reason text)
returns table (name text, outcome text, message text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state record;
begin
    perform kl_internal.require_permission('state:write');
    perform kl_internal.require_lock_reason(p_reason);
    for v_state in
        select state.* from kl_internal.states_to_lock() as state where state.is_writable
    loop
        return query select result.* from kl.lock_manually(v_state.name, p_reason) as result;
    end loop;
    return query select missed.* from kl_internal.missed_states(p_only_locked => false) as missed;
end;
$$;

comment on function kl.lock_all_manually(text) is
'Call kl.lock_manually for every state in this database. Through a server, it covers all databases.

Further rows with the outcome "failed" report what was left out. Their name is null if they stand
for several states: those that the caller may not view, or those of a missing database.
Locks: state rows. Raises: KL001, KL002, KL101, KL102, KL310.
Tags: private, repeatable.';

create or replace function kl.release_manual_locks()
returns table (name text, outcome text, message text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state record;
begin
    perform kl_internal.require_permission('state:write');
    for v_state in
        select state.*
        from kl_internal.states_to_lock() as state
        where state.is_writable and state.lock_id is not null
    loop
        perform kl.unlock_state(v_state.name, v_state.lock_id);
        return query select v_state.name, 'unlocked', null::text;
    end loop;
    return query select missed.* from kl_internal.missed_states(p_only_locked => true) as missed;
end;
$$;

comment on function kl.release_manual_locks() is
'Release the locks of kl.lock_manually in this database. Through a server, it covers all databases.

The locks of runs stay. outcome: "unlocked", or "failed" as in kl.lock_all_manually.
Locks: state rows. Raises: KL002, KL101, KL102, KL304, KL310.
Tags: private.';

-- The reason of a manual lock, or null for any other LockInfo. Inlined.
create or replace function kl_internal.lock_reason(p_info json)
returns text
language sql immutable
as $$
    select case when p_info ->> 'Operation' = 'kl lock' then p_info ->> 'Info' end;
$$;

-- A reason becomes part of one-line messages, also in Terraform's output. Raises: KL001.
create or replace function kl_internal.require_lock_reason(p_reason text)
returns void
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if coalesce(length(btrim(p_reason)), 0) not between 1 and 500 or p_reason ~ '[[:cntrl:]]' then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'a lock needs a reason: one line of at most 500 characters';
    end if;
end;
$$;

-- The states of this database, with the ID of their manual lock. A name without a version counts if
-- it is locked, because its first apply may have created objects.
create or replace function kl_internal.states_to_lock()
returns table (name text, lock_id text, is_visible boolean, is_writable boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        environment.state_prefix || state.name, manual.holder,
        kl_internal.may('state:view', state.environment_id, state.name),
        kl_internal.may('state:write', state.environment_id, state.name)
    from kl_internal.states as state
    join kl_internal.named_environments as environment on environment.id = state.environment_id
    left join kl_internal.reservations as manual
        on manual.state_id = state.id and manual.slice = '' and not manual.waits
            and kl_internal.lock_reason(manual.info) is not null
    where state.deleted_at is null and environment.database is null and (
        state.version_no > 0 or exists (
            select from kl_internal.reservations as held
            where held.state_id = state.id and not held.waits
        )
    )
    order by 1;
$$;

-- The failures for the states that a call for all states cannot change. p_only_locked: a state
-- without a manual lock does not count.
create or replace function kl_internal.missed_states(p_only_locked boolean)
returns table (name text, outcome text, message text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select distinct
        case when state.is_visible then state.name end, 'failed',
        format(
            '%s lacks the permission state:write for %s', kl_internal.caller_name(),
            case when state.is_visible then 'this state' else 'states that it may not view' end
        )
    from kl_internal.states_to_lock() as state
    where not state.is_writable and (state.lock_id is not null or not p_only_locked)
    union all
    select distinct null, 'failed', case
        when kl_internal.may('state:view', environment.id, '') then environment.problem
        else 'the database of an environment is not connected'
    end
    from kl_internal.unconnected_environments as environment;
$$;
