-- Return the caller's principal ("token:ID" or a role name) and, for a token, its name and identity
-- claims. Permissions are not included, because they depend on the state: see kl_internal.may.
create or replace function kl_internal.caller()
returns kl_internal.caller
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grant kl_internal.access_grant := (kl_internal.caller_grants())[1];
begin
    return (v_grant.principal, v_grant.identity)::kl_internal.caller;
end;
$$;

-- Return the caller's grants, of which there is at least one. For 12 hours after it expires, a
-- token keeps its grants for writing, but with only the permission "finish", which lets a running
-- apply save its result (expired_tokens.sql).
create or replace function kl_internal.caller_grants()
returns kl_internal.access_grant[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_token  text := nullif(current_setting('kl.token', true), '');
    v_sent   text := current_setting('kl.caller', true);
    v_grants kl_internal.access_grant[];
    v_caller kl_internal.access_grant;
begin
    if kl_internal.is_sent_here() then
        if starts_with(v_sent, '{') then
            return v_sent::kl_internal.access_grant[];
        end if;
        begin
            -- A postgres_fdw connection from the main database sends a single grant instead of an
            -- array.
            return array[v_sent::kl_internal.access_grant];
        exception when invalid_text_representation then
            -- The grant is stored in the options of the foreign server, which no upgrade rewrites.
            -- If it has no fields for slice and identity, append nulls.
            return array[(left(v_sent, -1) || ',,)')::kl_internal.access_grant];
        end;
    end if;
    if v_token is not null then
        select array_agg(kl_internal.new_access_grant(
            p_principal => 'token:' || t.id,
            p_permissions => case when t.expires_at <= n.now then '{finish}' else g.permissions end,
            p_environment_ids => case
                when g.environment_id is not null then array[g.environment_id]
            end,
            p_state_prefix => granted.prefix,
            p_slice => g.slice,
            p_identity => coalesce(t.identity, '{}') || jsonb_build_object('token_name', t.name)
        ))
        into v_grants
        from kl_internal.tokens as t
        cross join clock_timestamp() as n (now)
        cross join lateral kl_internal.stored_grants(t.grants) as g
        cross join lateral unnest(kl_internal.granted_prefixes(g.state_prefix, g.is_bounded))
            as granted (prefix)
        where t.hash = sha256(convert_to(v_token, 'UTF8')) and t.revoked_at is null
            and (t.expires_at is null or t.expires_at > n.now - case
                when g.permissions && '{state:write,admin}' then interval '12 hours'
                else interval '0'
            end);
        if v_grants is null then
            perform kl_internal.refuse_token();
        end if;
        return v_grants;
    end if;

    v_caller.principal := session_user;
    -- Without a token, the permissions depend on the session's role and on kl.auth, the --auth mode
    -- of the server that opened the session.
    if current_setting('kl.auth', true) = 'database' then
        v_caller.permissions := '{}';  -- the server requires a token from every caller
    elsif pg_has_role(session_user, 'kl_owner', 'member') then
        v_caller.permissions := '{admin}';
    elsif pg_has_role(session_user, 'kl_server', 'member') then
        v_caller.permissions := case current_setting('kl.auth', true)
            when 'open' then '{admin}'
            when 'static' then '{admin}'
            else '{state:read,state:write}'
        end::text[];
    else
        -- state:read reveals no secrets to an analyst, because kl_analyst lacks EXECUTE on the
        -- functions that return them.
        v_caller.permissions := case
            when pg_has_role(session_user, 'kl_analyst', 'member')
                or pg_has_role(session_user, 'kl_secrets', 'member') then '{state:read}'
            else '{}'
        end::text[];
        if exists (select from kl_internal.analyst_environments) then
            v_caller.environment_ids := kl_internal.environments_of_analyst(session_user);
        end if;
    end if;
    return array[v_caller];
end;
$$;

-- Whether the main database has already authenticated the caller, whose grants are then in the
-- setting kl.caller. This happens on a replica, and in a separate database that stores an
-- environment (kl.placed_databases). kl_internal.view_all_states also sets kl.caller, to widen
-- the grants for one search. The setting counts only for members of kl_server and kl_owner.
-- Inlined.
create or replace function kl_internal.is_sent_here()
returns boolean
language sql stable
as $$
    select coalesce(current_setting('kl.caller', true), '') <> '' and (
        pg_has_role(session_user, 'kl_server', 'member')
        or pg_has_role(session_user, 'kl_owner', 'member')
    );
$$;

-- The caller's name for the audit trail. It is the first that exists of: the name that an identity
-- provider verified, the name that the client supplied, and "token:ID" or the role name.
create or replace function kl_internal.actor()
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        c.identity ->> 'person', nullif(current_setting('kl.actor', true), ''), c.principal
    )
    from kl_internal.caller() as c;
$$;

-- Add an event to the audit trail. p_state_id is null for an event that belongs to no state.
create or replace function kl_internal.record_event(p_state_id uuid, p_kind text, p_detail json)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.events (state_id, kind, actor, principal, detail)
    values (
        coalesce(p_state_id, '00000000-0000-0000-0000-000000000000'), p_kind,
        kl_internal.actor(), (kl_internal.caller()).principal, p_detail::jsonb
    );
$$;

-- The caller's name for an error message. Users know a token by its name, not by its ID.
create or replace function kl_internal.caller_name()
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce('the token "' || (c.identity ->> 'token_name') || '"', c.principal)
    from kl_internal.caller() as c;
$$;

-- Construct a grant: a set of permissions, with the limits within which they apply. Inlined.
create or replace function kl_internal.new_access_grant(
    p_principal       text,
    p_permissions     text[],
    p_environment_ids uuid[],
    p_state_prefix    text,
    p_slice           text,
    p_identity        jsonb
)
returns kl_internal.access_grant
language sql immutable parallel safe
as $$
    select (
        p_principal, p_permissions, p_environment_ids, p_state_prefix, p_slice, p_identity
    )::kl_internal.access_grant;
$$;
