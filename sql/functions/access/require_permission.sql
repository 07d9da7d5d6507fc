-- A caller has one or more grants. One of them must allow a request: the permissions of a grant
-- never combine with the limits of another.

-- Return the caller's grants that include a permission, whatever states they cover. This does not
-- check access to a particular state: use kl_internal.find_place for that.
-- p_everywhere: accept only grants without an environment or prefix limit.
-- p_slice: also accept grants for this slice. The calling function must then read and change
-- nothing outside the slice (slice_tokens.sql).
-- p_any_slice: accept grants for any slice, because the slice is checked later.
-- Raises: KL101, KL102 if there is no such grant.
create or replace function kl_internal.require_permission(
    p_permission text,
    p_everywhere boolean default false,
    p_slice      text default '',
    p_any_slice  boolean default false
)
returns kl_internal.access_grant[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_all     kl_internal.access_grant[] := kl_internal.caller_grants();
    v_first   kl_internal.access_grant := v_all[1];
    v_grant   kl_internal.access_grant;
    v_found   kl_internal.access_grant[];
    v_slice   text;
    v_problem text := 'does not have the permission %s';
begin
    if v_first.permissions = '{finish}' and p_permission is distinct from 'finish' then
        perform kl_internal.refuse_token();
    elsif v_first.permissions = '{}' and current_setting('kl.auth', true) = 'database' then
        raise exception using
            errcode = 'KL101', detail = '{}',
            message = 'a token is needed: send it as a bearer token or as the HTTP Basic password';
    end if;
    foreach v_grant in array v_all loop
        continue when not kl_internal.includes(v_grant.permissions, p_permission);
        if v_grant.slice <> coalesce(p_slice, '') and not p_any_slice then
            v_slice := v_grant.slice;
        elsif p_everywhere and num_nonnulls(v_grant.environment_ids, v_grant.state_prefix) > 0 then
            v_problem := 'has the permission %s, but not for the whole installation';
        else
            v_found := v_found || v_grant;
        end if;
    end loop;
    if v_found is not null then
        return v_found;
    end if;
    perform kl_internal.refuse_slice_token(v_first.principal, v_slice);
    p_permission := case p_permission when 'finish' then 'state:write' else p_permission end;
    raise exception using
        errcode = 'KL102',
        message = format('%s ' || v_problem, kl_internal.caller_name(), p_permission) || case
            when p_permission = 'admin' and v_first.principal = session_user
                then '; use the role that runs `kld migrate`'
            else ''
        end,
        detail = json_build_object('permission', p_permission, 'principal', v_first.principal);
end;
$$;

-- Whether the caller has a permission for a state, or for a slice of it.
create or replace function kl_internal.may(
    p_permission     text,
    p_environment_id uuid,
    p_name           text,
    p_slice          text default ''
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return exists (
        select
        from unnest(kl_internal.caller_grants()) as g
        where kl_internal.includes(g.permissions, p_permission)
            and kl_internal.covers_state(g, p_environment_id, p_name)
            and (g.slice is null or g.slice = p_slice and kl_internal.has_permanent_slice(
                p_environment_id, p_name, p_slice
            ))
    );
end;
$$;

-- Whether p_permissions contains or implies p_permission. Inlined.
create or replace function kl_internal.includes(p_permissions text[], p_permission text)
returns boolean
language sql immutable
as $$
    select p_permissions && array['admin', p_permission, case
        when p_permission in ('state:view', 'outputs:read', 'metrics:read') then 'state:read'
        when p_permission = 'finish' then 'state:write'
    end];
$$;

-- Whether a state is within a grant's environments and name prefix. Inlined.
create or replace function kl_internal.covers_state(
    p_grant          kl_internal.access_grant,
    p_environment_id uuid,
    p_name           text
)
returns boolean
language sql immutable
as $$
    select (p_grant.environment_ids is null or p_environment_id = any (p_grant.environment_ids))
        and kl_internal.ended_name(p_name) ^@ coalesce(p_grant.state_prefix, '');
$$;
