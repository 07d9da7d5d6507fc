create or replace function kl.limit_analyst(p_login text, p_environments text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    if to_regrole(quote_ident(p_login)) is null and p_environments <> '{}' then
        raise exception using
            errcode = 'KL001', message = format('role "%s" not found', p_login),
            detail = json_build_object('login', p_login);
    end if;
    delete from kl_internal.analyst_environments as a where a.login = p_login;
    insert into kl_internal.analyst_environments (login, environment_id)
    select distinct p_login, kl_internal.find_environment(e.environment)
    from unnest(p_environments) as e (environment);
    perform kl_internal.record_event(null, 'limit_analyst', json_build_object(
        'login', p_login, 'environments', p_environments
    ));
end;
$$;

comment on function kl.limit_analyst(text, text[]) is
'Restrict an analyst''s role to some environments.

The limit also covers the role''s members that have no limit of their own. A member of several
limited roles may see the environments of all of them. kl_query, the role that runs policies and
the queries sent to the server, inherits no limit.
An empty list removes the limit. The limit belongs to the name of the role: set it again after a
rename. EXPLAIN ANALYZE still reveals the names, addresses, IDs and ARNs of other environments.
Raises: KL001, KL101, KL102, KL206.
Tags: public.';

-- The environments to which a role is limited, or null for all. The search follows each chain of
-- role memberships only to the first role with a limit. For example, if a role limited to dev is a
-- member of one limited to dev and prod, its own members see only dev. kl_query inherits no limit,
-- because it runs the policies, which could wrongly pass if they saw fewer states.
create or replace function kl_internal.environments_of_analyst(p_login name)
returns uuid[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        with recursive limits as (
            select to_regrole(quote_ident(given.login))::oid as role_id, given.environment_id
            from kl_internal.analyst_environments as given
        ),
        reached (role_id) as (
            select to_regrole(quote_ident(p_login))::oid
            union
            select membership.roleid
            from reached
            join pg_auth_members as membership on membership.member = reached.role_id
            where p_login <> 'kl_query'
                and not exists (select from limits where limits.role_id = reached.role_id)
        )
        select array_agg(distinct limits.environment_id)
        from reached
        join limits on limits.role_id = reached.role_id
    );
end;
$$;
