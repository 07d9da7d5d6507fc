-- A token that expired recently has only the permission "finish" (expired_tokens.sql).
create or replace function kl_internal.caller()
returns kl_internal.caller
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_token  text := nullif(current_setting('kl.token', true), '');
    v_caller kl_internal.caller;
begin
    if kl_internal.is_sent_here() then
        begin
            return current_setting('kl.caller')::kl_internal.caller;
        exception when invalid_text_representation then
            -- Foreign servers that release 0.1 created send no slice and no identity.
            return (left(current_setting('kl.caller'), -1) || ',,)')::kl_internal.caller;
        end;
    end if;
    if v_token is not null then
        select
            'token:' || t.id,
            case when t.expires_at <= clock_timestamp() then '{finish}' else t.permissions end,
            case when t.environment_id is not null then array[t.environment_id] end, t.state_prefix,
            t.slice, coalesce(t.identity, '{}') || jsonb_build_object('token_name', t.name)
        into v_caller
        from kl_internal.tokens as t
        where t.hash = sha256(convert_to(v_token, 'UTF8')) and t.revoked_at is null
            and (t.expires_at is null or t.expires_at > clock_timestamp() - case
                when t.permissions && '{state:write,admin}' then interval '12 hours'
                else interval '0'
            end);
        if not found then
            perform kl_internal.refuse_token();
        end if;
        return v_caller;
    end if;

    v_caller.principal := session_user;
    -- kl.auth: how the server that opened this session checks its callers.
    if current_setting('kl.auth', true) = 'database' then
        v_caller.permissions := '{}';  -- the server wants a token from everybody
    elsif pg_has_role(session_user, 'kl_owner', 'member') then
        v_caller.permissions := '{admin}';
    elsif pg_has_role(session_user, 'kl_server', 'member') then
        v_caller.permissions := case current_setting('kl.auth', true)
            when 'open' then '{admin}'
            when 'static' then '{admin}'
            else '{state:read,state:write}'
        end::text[];
    else
        -- They see masks instead of secrets: functions that show secrets are not granted to them.
        v_caller.permissions := case
            when pg_has_role(session_user, 'kl_analyst', 'member')
                or pg_has_role(session_user, 'kl_secrets', 'member') then '{state:read}'
            else '{}'
        end::text[];
        v_caller.environment_ids := (
            select array_agg(a.environment_id)
            from kl_internal.analyst_environments as a
            where a.login = session_user
        );
    end if;
    return v_caller;
end;
$$;

-- Whether another database has checked the caller (kl.placed_databases). Only a server can say so.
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

-- p_slice: the function stays inside this slice (slice_tokens.sql).
create or replace function kl_internal.require_permission(
    p_permission text,
    p_everywhere boolean default false,
    p_slice      text default ''
)
returns kl_internal.caller
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_caller kl_internal.caller := kl_internal.caller();
begin
    if v_caller.permissions = '{finish}' then
        if p_permission is distinct from 'finish' then
            perform kl_internal.refuse_token();
        end if;
    elsif p_permission = 'finish' then
        p_permission := 'state:write';
    end if;
    if v_caller.permissions = '{}' and current_setting('kl.auth', true) = 'database' then
        raise exception using
            errcode = 'KL101', detail = '{}',
            message = 'a token is needed: as a bearer token, or as the password of HTTP Basic';
    end if;
    if not v_caller.permissions && array['admin', p_permission, case
        when p_permission in ('state:view', 'outputs:read', 'metrics:read') then 'state:read'
    end] then
        raise exception using
            errcode = 'KL102',
            message = format(
                '%s does not have the permission %s', v_caller.principal, p_permission
            ) || case when p_permission = 'admin' and v_caller.principal = session_user
                then '; use the role that runs `kld migrate`' else ''
            end,
            detail = json_build_object('permission', p_permission, 'principal', v_caller.principal);
    end if;
    if v_caller.slice <> coalesce(p_slice, '') then
        perform kl_internal.refuse_slice_token(v_caller);
    end if;
    if p_everywhere
        and (v_caller.environment_ids, v_caller.state_prefix) is distinct from (null, null)
    then
        raise exception using
            errcode = 'KL102',
            message = format(
                '%s has the permission %s, but not for the whole installation',
                v_caller.principal, p_permission
            ),
            detail = json_build_object('permission', p_permission, 'principal', v_caller.principal);
    end if;
    return v_caller;
end;
$$;

-- The name for the audit trail: a proven one, or the one that the client gave, or the credential.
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
