-- A token that expires during an apply may still save the state, because the infrastructure has
-- already changed. For 12 hours, it keeps only the internal permission "finish", which state:write
-- includes. A function that accepts "finish" must also check that the apply is the caller's own: it
-- calls kl_internal.require_own_lock or require_own_run, or compares the run's principal (the token
-- or role that started it) with the caller's.

-- Raises: KL101 if the token has expired and does not hold this lock or run.
create or replace function kl_internal.require_own_lock(p_state_id uuid, p_holder text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if kl_internal.is_expired() and not exists (
        select from kl_internal.held_by(p_state_id) as h (holder) where h.holder = p_holder
    ) then
        perform kl_internal.refuse_token();
    end if;
end;
$$;

-- Raises: KL101 if the token has expired and has no unfinished kl apply in this state.
create or replace function kl_internal.require_own_run(p_state_id uuid)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if kl_internal.is_expired() and not kl_internal.has_own_run(p_state_id) then
        perform kl_internal.refuse_token();
    end if;
end;
$$;

-- Whether the caller has an unfinished kl apply in this state. A check of the locks would not be
-- enough, because kl ends its run after Terraform has released the lock.
create or replace function kl_internal.has_own_run(p_state_id uuid)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.apply_runs as a
        where a.state_id = p_state_id and a.awaits_finish
            and a.principal = (kl_internal.caller()).principal
    );
$$;

-- Check that an expired token may still use a state:
-- - If p_permission is "finish", it must hold a lock or have an unfinished kl apply in the state.
-- - To read, it must hold a lock, and the state must have no version yet. That read is allowed
--   because Terraform checks again, before its first save, that there is no state.
-- Raises: KL101.
create or replace function kl_internal.require_locked_state(
    p_environment_id uuid,
    p_name           text,
    p_permission     text
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if not exists (
        select
        from kl_internal.states as s
        where s.environment_id = p_environment_id and s.name = p_name and s.deleted_at is null
            and (p_permission = 'finish' or s.version_no = 0)
            and (
                exists (select from kl_internal.held_by(s.id))
                or (p_permission = 'finish' and kl_internal.has_own_run(s.id))
            )
    ) then
        perform kl_internal.refuse_token();
    end if;
end;
$$;

-- The lock or run IDs under which the caller has active reservations in a state.
create or replace function kl_internal.held_by(p_state_id uuid)
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select r.holder
    from kl_internal.reservations as r
    where r.state_id = p_state_id and r.principal = (kl_internal.caller()).principal
        and not r.waits and (r.expires_at is null or r.expires_at > clock_timestamp());
$$;

-- Whether the caller's token has expired, and may only finish an apply. Inlined.
create or replace function kl_internal.is_expired()
returns boolean
language sql stable
as $$
    select (kl_internal.caller_grants())[1].permissions = '{finish}';
$$;

-- Return the caller's grants, or raise KL101 if its token has expired. This is the check for
-- functions that need no particular permission.
create or replace function kl_internal.unexpired_grants()
returns kl_internal.access_grant[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.caller_grants();
begin
    if v_grants[1].permissions = '{finish}' then
        perform kl_internal.refuse_token();
    end if;
    return v_grants;
end;
$$;

create or replace function kl_internal.refuse_token()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL101', message = 'the token is unknown, expired or revoked', detail = '{}';
end;
$$;
