-- kld environment place can move an environment's states to a separate database. The main database
-- keeps the environment's row and the tokens. A Kilolock server looks up the environment in the
-- main database, and then connects to the database that stores the states.
create or replace function kl.placed_databases(p_state text default null)
returns table (database text, caller text, enforced_policies text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants   constant kl_internal.access_grant[] := kl_internal.caller_grants();
    v_name     constant text := kl.unqualified_name(p_state);
    v_enforced constant jsonb := (
        select jsonb_object_agg(enforced.environment_id, enforced.names)
        from (
            select policy.environment_id, array_agg(policy.name) as names
            from kl_internal.policies as policy
            where policy.is_enforced
            group by policy.environment_id
        ) as enforced
    );
begin
    return query
    select distinct e.database, v_grants::text, v_enforced::text
    from kl_internal.placed_environments as e
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where case
        when p_state is null then true
        when v_name = p_state then e.is_default
        else w.public_id || '/' || e.public_id || '/' || v_name = p_state
    end;
end;
$$;

comment on function kl.placed_databases(text) is
'Find the other database that stores a state, and the caller''s grants there (called by the server).

If p_state is null, all other databases are listed. There is no row if the state is in this
database. database: a connection string without credentials. caller: the value to set as kl.caller
in a transaction in that database. enforced_policies: the value for kl.enforced_policies there, with
the names of the enforced policies by environment ID.
Raises: KL101.
Tags: private, direct.';

-- Return the key of an environment's advisory lock, which is taken in the database that stores its
-- states. Writers take the lock in shared mode, and a move takes it exclusively.
create or replace function kl_internal.environment_key(p_environment_id uuid)
returns bigint
language sql immutable
as $$
    select hashtextextended('kl_internal.environments ' || p_environment_id, 0);
$$;

-- Check that this connection may write to the environment, and prevent a move of the environment
-- until the transaction ends. Raises: KL002 (the isolation level is too strict), KL310.
create or replace function kl_internal.keep_environment(p_environment_id uuid)
returns void
language plpgsql volatile  -- to see commits made before it acquired the lock
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.environments%rowtype;
begin
    perform kl_internal.require_read_committed();
    if not pg_try_advisory_xact_lock_shared(kl_internal.environment_key(p_environment_id)) then
        perform kl_internal.refuse_here(
            'the environment is moving to another database, and is read-only until the move ends; '
                'try again in a few minutes'
        );
    end if;
    select e.* into v_environment
    from kl_internal.environments as e
    where e.id = p_environment_id;
    if not found then
        perform kl_internal.refuse_here('the environment has just moved; try again');
    elsif v_environment.is_guest and not kl_internal.is_sent_here() then
        -- Refuse a direct write to an environment that the main database has placed here
        -- (is_guest). The main database must check the caller first. is_sent_here tests that a
        -- trusted role has passed on the result of that check in the setting kl.caller.
        perform kl_internal.refuse_here(
            'the environment is read-only over this connection; to write, connect to the main '
                'database or to a Kilolock server',
            p_is_permanent => true
        );
    end if;
    perform kl_internal.require_here(v_environment.database);
end;
$$;

-- Try to block writes to an environment until the session ends, and return whether that succeeded.
-- If a write is in progress, return false, and the caller retries. The function does not wait for
-- the advisory lock, because a waiting request would block other sessions.
-- Raises: KL303 if a run has locked a state, because an apply must be able to save.
create or replace function kl_internal.close_environment(p_environment_id uuid)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_read_committed();
    perform kl_internal.require_unlocked(p_environment_id);
    if not pg_try_advisory_lock(kl_internal.environment_key(p_environment_id)) then
        return false;
    end if;
    -- Check again: a client may have locked a state since the first check, but none can from now
    -- on.
    perform kl_internal.require_unlocked(p_environment_id);
    return true;
end;
$$;

-- Raise KL303 if any state of the environment has an active lock or reservation. A manual lock does
-- not count: it has no run that must save, and it moves with its state.
create or replace function kl_internal.require_unlocked(p_environment_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state  text;
    v_holder text;
begin
    select kl_internal.short_name(s), coalesce(nullif(r.info ->> 'Who', ''), r.principal)
    into v_state, v_holder
    from kl_internal.reservations as r
    join kl_internal.states as s on s.id = r.state_id
    where s.environment_id = p_environment_id and not r.waits
        and kl_internal.lock_reason(r.info) is null
        and (r.expires_at is null or r.expires_at > clock_timestamp())
    order by r.created_at
    limit 1;
    if found then
        raise exception using
            errcode = 'KL303', detail = json_build_object('state', v_state),
            message = format(
                '%s has locked state "%s"; nothing was moved. Wait until no run is active, or'
                    ' release a stale lock with: kl unlock',
                v_holder, v_state
            );
    end if;
end;
$$;

-- Raise KL310 unless an environment's states are in this database. p_database is the column
-- environments.database, which is null if they are here.
create or replace function kl_internal.require_here(p_database text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_database is null then
        return;
    end if;
    perform kl_internal.refuse_here(environment.problem, p_is_permanent => true)
    from kl_internal.unconnected_environments as environment
    where environment.database = p_database;
    if current_setting('kl.local', true) = 'on' then  -- as after skip_unreachable_databases
        perform kl_internal.refuse_here(format(
            'the environment is in another database (%s), which is left out while a database cannot'
                ' be reached, or while kl.local is on',
            p_database
        ));
    end if;
    perform kl_internal.refuse_here(
        format(
            'the environment is in another database (%s). A function in SQL covers only the'
                ' database that it runs in, and no call can combine the states of two',
            p_database
        ),
        p_is_permanent => true
    );
end;
$$;

-- Raise KL310, which means that this database cannot serve the request for an environment.
-- p_is_permanent: waiting does not help, although a server may find the environment elsewhere.
create or replace function kl_internal.refuse_here(
    p_message      text,
    p_is_permanent boolean default false
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL310', message = p_message,
        detail = case when p_is_permanent then '{"is_permanent": true}' else '{}' end;
end;
$$;
