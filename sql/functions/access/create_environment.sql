create or replace function kl.create_workspace(p_name text)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_public_id text;
begin
    perform kl.require_admin();
    perform kl_internal.require_name(p_name);
    insert into kl_internal.workspaces (public_id, name)
    values (kl_internal.new_public_id('ws_'), p_name)
    on conflict (name) do nothing
    returning public_id into v_public_id;
    if not found then
        raise exception using
            errcode = 'KL001', message = format('workspace "%s" exists already', p_name),
            detail = json_build_object('workspace', p_name);
    end if;
    return v_public_id;
end;
$$;

comment on function kl.create_workspace(text) is
'Create a workspace, a group of environments. It is not a Terraform workspace.

Returns its public ID, ws_...
Raises: KL001, KL101, KL102.
Tags: public.';

create or replace function kl.create_environment(p_workspace text, p_name text)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_workspace kl_internal.workspaces%rowtype;
    v_public_id text;
begin
    perform kl.require_admin();
    perform kl_internal.require_name(p_name);
    select w.* into v_workspace
    from kl_internal.workspaces as w
    where p_workspace in (w.public_id, w.name);
    if not found then
        raise exception using
            errcode = 'KL206', message = format('workspace "%s" not found', p_workspace),
            detail = json_build_object('workspace', p_workspace);
    end if;
    insert into kl_internal.environments (workspace_id, public_id, name)
    values (v_workspace.id, kl_internal.new_public_id('env_'), p_name)
    on conflict (workspace_id, name) do nothing
    returning public_id into v_public_id;
    if not found then
        raise exception using
            errcode = 'KL001', message = format('environment "%s" exists already', p_name),
            detail = json_build_object('environment', p_name);
    end if;
    return v_workspace.public_id || '/' || v_public_id;
end;
$$;

comment on function kl.create_environment(text, text) is
'Create an environment, a namespace of states, in a workspace.

p_workspace: a name, or ws_... Returns ws_.../env_..., the prefix of the names of its states.
Raises: KL001, KL101, KL102, KL206.
Tags: public.';

create or replace function kl.list_environments()
returns table (
    environment       text,
    workspace_name    text,
    environment_name  text,
    state_count       bigint,
    database          text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    return query
    select
        w.public_id || coalesce('/' || e.public_id, ''), w.name, e.name,
        case when e.database is null then (
            select count(*)
            from kl_internal.states as s
            where s.environment_id = e.id and s.deleted_at is null and s.version_no > 0
        ) end, e.database
    from kl_internal.workspaces as w
    left join kl_internal.environments as e on e.workspace_id = w.id
    order by w.name, e.name;
end;
$$;

comment on function kl.list_environments() is
'List all workspaces and environments.

environment: the prefix of the names of its states, ws_.../env_... database: the database that
stores its states, if it is not this one. Those states are not counted.
Raises: KL101, KL102.
Tags: public, report.';

create or replace function kl_internal.new_public_id(p_prefix text)
returns text
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select p_prefix || left(replace(gen_random_uuid()::text, '-', ''), 12);
$$;
