-- A manual lock is the ordinary lock of a whole state (lock_state.sql) that no run holds. It keeps
-- pipelines out during maintenance or after a restore. Its LockInfo has the Operation "kl lock",
-- and the reason in Info. It is meant to last, so nothing reports it as stale.

create or replace function kl.lock_manually(
    p_state  text,
    p_reason text,
    p_new    boolean default false
)
returns table (name text, outcome text, message text, lock_id text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype;
    v_blocker kl_internal.conflict;
begin
    perform kl_internal.require_lock_reason(p_reason);
    v_state := kl_internal.lock_state_row(p_state, p_create => true);
    if v_state.version_no = 0 and p_new is not true then
        raise exception using
            errcode = 'KL201', detail = json_build_object('state', p_state),
            message = format(
                'state "%s" not found; kl list shows the full names. To lock a name that has no'
                    ' state yet, add -new',
                p_state
            );
    end if;
    name := kl_internal.short_name(v_state);
    select conflict.* into v_blocker
    from kl_internal.find_conflicts(v_state.id, '', kl_internal.all_paths(), '{}', '') as conflict
    where not conflict.waits
    limit 1;
    lock_id := coalesce(v_blocker.holder, gen_random_uuid()::text);

    if not found then
        -- Queued requests would go first, although they are what this lock must keep out.
        delete from kl_internal.reservations as queued
        where queued.state_id = v_state.id and queued.waits;
        perform kl.lock_state(p_state, kl_internal.manual_lock_info(lock_id, p_reason));
        outcome := case when v_state.version_no = 0 then 'no state' else 'locked' end;
    elsif kl_internal.lock_reason(v_blocker.info) is not null then
        outcome := 'already locked';
        message := kl_internal.describe_conflict(v_blocker);
    else
        outcome := 'failed';
        message := kl_internal.advise_release(name, v_blocker);
    end if;
    return next;
end;
$$;

comment on function kl.lock_manually(text, text, boolean) is
'Lock a whole state until a user releases it, and show p_reason to every client that it blocks.

p_new: accept a name that has no state yet.
Returns one row. outcome: "locked"; "no state" if the name is locked, but has no state yet; "already
locked" if a manual lock exists, which keeps its reason; or "failed" if a run has a lock or a
reservation. For the last two, message describes that lock. lock_id: the new or the existing lock.
kl.force_unlock releases the lock.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL206, KL310.
Tags: private, repeatable.';

create or replace function kl.lock_all_manually(p_reason text)
returns table (name text, outcome text, message text, lock_id text)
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
        return query
        select result.* from kl.lock_manually(v_state.name, p_reason, p_new => true) as result;
    end loop;
    return query
    select missed.*, null::text from kl_internal.missed_states(p_only_locked => false) as missed;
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
        return query select v_state.name, 'unlocked', format(
            '%s had locked it: %s',
            v_state.lock_info ->> 'Who', kl_internal.lock_reason(v_state.lock_info)
        );
    end loop;
    return query select missed.* from kl_internal.missed_states(p_only_locked => true) as missed;
end;
$$;

comment on function kl.release_manual_locks() is
'Release the locks of kl.lock_manually in this database. Through a server, it covers all databases.

The locks of runs stay. outcome: "unlocked", with the holder and the reason in message, or "failed"
as in kl.lock_all_manually.
Locks: state rows. Raises: KL002, KL101, KL102, KL304, KL310.
Tags: private.';

-- Raise KL303 if a state has a manual lock. This is for runs that take no lock.
create or replace function kl_internal.require_no_manual_lock(p_state_id uuid)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_manual constant kl_internal.conflict[] := array(
        select conflict
        from kl_internal.find_conflicts(p_state_id, '', '{}', kl_internal.all_paths()) as conflict
        where kl_internal.lock_reason(conflict.info) is not null and not conflict.waits
    );
begin
    if cardinality(v_manual) > 0 then
        perform kl_internal.raise_conflict(v_manual);
    end if;
end;
$$;

-- The LockInfo of a manual lock that the caller takes.
create or replace function kl_internal.manual_lock_info(p_id text, p_reason text)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.lock_info(
        json_build_object('Operation', 'kl lock', 'Info', p_reason, 'Who', kl_internal.actor()),
        p_id
    );
$$;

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

-- The states of this database, with their manual lock. A name without a version counts if it is
-- locked, because its first apply may have created objects.
create or replace function kl_internal.states_to_lock()
returns table (
    name text, id uuid, lock_id text, lock_info json, is_visible boolean, is_writable boolean
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        environment.state_prefix || state.name, state.id, manual.holder, manual.info,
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
