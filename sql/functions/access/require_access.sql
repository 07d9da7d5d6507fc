create or replace function kl.require_access(p_state text, p_permission text)
returns void
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.find_place(p_state, p_permission, p_any_slice => true);
end;
$$;

comment on function kl.require_access(text, text) is
'Check that the caller has a permission for a state, which may not exist yet.

The server calls this before reading a request body. p_permission: a token permission, or "finish".
"finish" is state:write, but also admits a recently expired token that holds a lock, or has an
unfinished kl apply, in the state. A token for a slice passes if the state has that slice.
Raises: KL001, KL002, KL101, KL102, KL206, KL310.
Tags: private.';

create or replace function kl.require_admin()
returns void
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('admin', p_everywhere => true);
end;
$$;

comment on function kl.require_admin() is
'Check that the caller is an administrator of the whole installation.

Raises: KL101, KL102.
Tags: private.';

create or replace function kl.require_query()
returns void
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.require_permission('state:view');
begin
    if not kl_internal.may_query(v_grants) then
        raise exception using
            errcode = 'KL102',
            message = 'SQL queries need the permission state:view or admin for the whole '
                'installation, without an environment, prefix or slice limit',
            detail = json_build_object(
                'permission', 'state:view', 'principal', v_grants[1].principal
            );
    end if;
end;
$$;

comment on function kl.require_query() is
'Check that the caller may run SQL queries through the server.

A token that is limited to an environment, a prefix or a slice is refused, because its query could
escape the limit by clearing the setting that holds the token.
Raises: KL101, KL102.
Tags: private.';

-- Whether one of these grants allows SQL queries through the server.
create or replace function kl_internal.may_query(p_grants kl_internal.access_grant[])
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from unnest(p_grants) as given
        where given.permissions && '{state:view,admin}' and given.environment_ids is null
            and given.state_prefix is null and given.slice is null
    );
$$;

create or replace function kl.touch_token(p_finishing boolean default false)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_principal text := (kl_internal.caller()).principal;
begin
    if not p_finishing then
        perform kl_internal.unexpired_grants();
    end if;
    if current_setting('transaction_read_only') = 'off' then  -- it is on in a replica
        update kl_internal.tokens as t
        set last_used_at = clock_timestamp()
        where t.hash = sha256(convert_to(current_setting('kl.token', true), 'UTF8'));
    end if;
    return v_principal;
end;
$$;

comment on function kl.touch_token(boolean) is
'Check the caller''s token and record its use. Returns the caller''s name in the audit trail.

p_finishing: also accept a token that has expired, but may still save under its own lock.
Raises: KL101.
Tags: private, repeatable.';

create or replace function kl.checked_caller()
returns text
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.unexpired_grants()::text;
$$;

comment on function kl.checked_caller() is
'Check the caller''s token, and return the caller''s grants (called by the server).

A server passes the result to a replica in the setting kl.caller, because the replica may not know
yet that a token was revoked.
Raises: KL101.
Tags: private.';
