-- After kld environment place, the views of kl also show the states in other databases, through
-- postgres_fdw. Each environment there has a foreign server (env_...), whose sessions can read only
-- that environment. The other database masks the secrets, and the main database checks the caller's
-- permissions.
--
-- A missing database is never an empty one: while one is down or not connected, these views fail
-- for a caller who may read its environment. The setting kl.local limits them to this database.

-- Add the environments in other databases to all views of states. The installer calls this after it
-- has recreated the views. It contacts no other database: all have the same release, and so the
-- same views. A database that is down now is therefore included again as soon as it is back.
create or replace function kl_internal.connect_databases()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_found record;
begin
    -- Drop the foreign tables with their empty parents, to create them again below. A restored
    -- backup has the parents, but not the foreign tables that inherit from them.
    for v_found in
        select c.oid::regclass as name
        from pg_class as c
        where c.relnamespace = 'kl_internal'::regnamespace and starts_with(c.relname, 'env_')
    loop
        execute format('drop table %s cascade', v_found.name);
    end loop;
    for v_found in
        select server.srvname as name, placed.id
        from pg_foreign_server as server
        left join kl_internal.placed_environments as placed on placed.public_id = server.srvname
        where starts_with(server.srvname, 'env_')
    loop
        execute format('drop schema if exists %I cascade', 'kl_' || v_found.name);
        if v_found.id is null then  -- the environment has moved back to this database
            execute format('drop server %I cascade', v_found.name);
        else
            execute format('create schema %I', 'kl_' || v_found.name);
        end if;
    end loop;
    for v_found in
        select environment.id, environment.public_id
        from kl_internal.environments as environment
        where environment.database is not null
    loop
        perform kl_internal.extend_views(v_found.id, v_found.public_id);
    end loop;
end;
$$;

-- Give each view of states a branch for one environment. If it has no foreign server, the branch
-- has no foreign table, and readable_elsewhere raises an error.
create or replace function kl_internal.extend_views(p_environment_id uuid, p_server text)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_view record;
begin
    for v_view in
        select
            v.*, p_server || '_' || v.name as parent,
            -- Sort the combined changes newest first, as kl_internal.listed_changes does, so that a
            -- query for the latest changes can stop at its limit.
            case v.name
                when 'resource_changes' then 'order by created_at desc'
                when 'activity' then 'order by created_at desc, state_id desc, version_no desc'
            end as ordering
        from kl_internal.state_views as v
    loop
        execute format('create table kl_internal.%I (like kl.%I)', v_view.parent, v_view.name);
        if exists (select from pg_foreign_server as server where server.srvname = p_server) then
            execute format(
                'create foreign table %I.%I () inherits (kl_internal.%I) server %I'
                    ' options (schema_name ''kl'', table_name %2$L)',
                'kl_' || p_server, v_view.name, v_view.parent, p_server
            );
        end if;
        execute format(
            -- The union is in a subquery: at the top level it would compute unused columns.
            -- The conditions keep only the remote rows that the caller may read. Their
            -- "case ... end is not null" keeps the planner from expecting too few rows.
            'create or replace view %s with (security_barrier) as'
                ' select u.* from ((%s) union all'
                ' (select %s from kl_internal.%I as r'
                ' where exists (select from kl_internal.readable_elsewhere(%5$L))'
                ' and case when kl_internal.ended_name(%7$s) ^@ any ((select p.prefixes'
                ' from kl_internal.readable_elsewhere(%5$L) as p)::text[])'
                ' then true end is not null'
                ' and not kl_internal.is_local() %6$s)) as u %6$s',
            v_view.id::regclass, rtrim(pg_get_viewdef(v_view.id), ';'), v_view.columns,
            v_view.parent, p_environment_id, v_view.ordering, v_view.state_name
        );
    end loop;
end;
$$;

-- Environments in other databases. Each has a foreign server. kld restore does not restore foreign
-- servers, so a restored copy never touches other databases until an administrator reconnects them.
create or replace view kl_internal.placed_environments as
select e.id, e.workspace_id, e.public_id, e.is_default, e.database
from kl_internal.environments as e
join pg_foreign_server as s on s.srvname = e.public_id
where e.database is not null;

-- The environments in other databases that have no foreign server, as after kld restore.
create or replace view kl_internal.unconnected_environments as
select
    environment.id, workspace.name || '/' || environment.name as name, environment.database,
    format(
        'environment %s/%s is in another database (%s), and not connected; run: kld environment'
            ' place %1$s/%2$s --database-url URL',
        workspace.name, environment.name, environment.database
    ) as problem
from kl_internal.environments as environment
join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
where environment.database is not null
    and not exists (
        select from pg_foreign_server as server where server.srvname = environment.public_id
    );

-- Create a foreign server and a user mapping for kl_owner. p_options and p_login are JSON objects
-- with the options of the server and of the mapping. Raises: KL001.
create or replace function kl_internal.add_server(p_name text, p_options json, p_login json)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if not exists (
        select from pg_foreign_data_wrapper as w
        where w.fdwname = 'postgres_fdw'
            and has_foreign_data_wrapper_privilege('kl_owner', w.oid, 'usage')
    ) then
        create extension if not exists postgres_fdw;
        grant usage on foreign data wrapper postgres_fdw to kl_owner;
    end if;
    execute format('drop server if exists %I cascade', p_name);
    execute format(
        'create server %I foreign data wrapper postgres_fdw options (%s)', p_name,
        kl_internal.option_list(p_options)
    );
    execute format('alter server %I owner to kl_owner', p_name);
    execute format(
        'create user mapping for kl_owner server %I options (%s)', p_name,
        kl_internal.option_list(p_login)
    );
exception
    when insufficient_privilege or feature_not_supported or undefined_file then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = format(
                'queries need the PostgreSQL extension postgres_fdw: %s. Run this command as a '
                    'superuser, or put a password in the URL and first run in the main database: '
                    'create extension postgres_fdw; grant usage on foreign data wrapper '
                    'postgres_fdw to kl_owner', sqlerrm
            );
end;
$$;

create or replace function kl_internal.option_list(p_options json)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(format('%I %L', o.key, o.value), ', ') from json_each_text(p_options) as o;
$$;

-- The views of kl to which connect_databases adds remote rows: those with rows of states or of
-- environments. A view that is built on another view of kl is omitted, because it gets the remote
-- rows from that view.
-- id: the view to extend. If kl.NAME only wraps kl_internal.secured_NAME (core/row_estimates.sql),
-- it is the latter, which our own functions and views read.
-- state_name: the SQL expression for the name that the caller's grant must cover. For a view
-- without states it is the empty name, which only a grant for all states covers.
create or replace view kl_internal.state_views as
with views as (
    select
        public.relname as name, public.oid as public_id, coalesce(secured.oid, public.oid) as id
    from pg_class as public
    left join pg_class as secured
        on secured.relnamespace = 'kl_internal'::regnamespace
        and secured.relname = 'secured_' || public.relname
    where public.relnamespace = 'kl'::regnamespace and public.relkind = 'v'
)
select
    c.id, c.name,
    string_agg(case
        -- The other database does not know the caller, on whom this column depends.
        when c.name in ('apply_runs', 'failed_applies') and a.attname = 'error_summary'
            then 'kl_internal.shown_reason(r.error_summary, r.status)'
        else 'r.' || quote_ident(a.attname)
    end, ', ' order by a.attnum) as columns,
    case when bool_or(a.attname = 'state_name') then 'r.state_name' else '''''' end as state_name
from views as c
join pg_attribute as a on a.attrelid = c.id and a.attnum > 0 and not a.attisdropped
where not exists (
    select from pg_depend as d
    join pg_rewrite as r on r.oid = d.objid and r.ev_class = c.id
    join views as o on d.refobjid in (o.id, o.public_id) and o.id <> c.id
    where d.classid = 'pg_rewrite'::regclass and d.refclassid = 'pg_class'::regclass
)
group by c.id, c.name
having array['state_id', 'state_name']::name[] <@ array_agg(a.attname)
    or c.name in ('listings', 'listing_gaps', 'unmanaged', 'unmanaged_rules');

-- Whether the views should skip other databases. kl.state_status sets kl.local, so that it works
-- while another database is down. This function reads a setting, but is declared immutable so that
-- the planner removes the foreign scans, which would connect even if they never ran. A prepared
-- statement keeps the setting that it was planned with.
create or replace function kl_internal.is_local()
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    return coalesce(current_setting('kl.local', true), '') = 'on';
end;
$$;

-- The prefixes of the state names that the caller may read in an environment in another database.
-- There is no row if the caller may read none. Otherwise it raises KL310 if that database is not
-- connected.
create or replace function kl_internal.readable_elsewhere(p_environment_id uuid)
returns table (prefixes text[])
language plpgsql stable rows 1 security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select p.prefixes
    from kl_internal.readable_places() as r
    join kl_internal.environments as e on e.id = p_environment_id and e.database is not null
    cross join array_cat(r.prefixes, array(
        select substr(o.prefix, length(e.id::text) + 1)
        from unnest(r.placed_prefixes) as o (prefix)
        where starts_with(o.prefix, e.id::text)
    )) as p (prefixes)
    where p.prefixes <> '{}';
    if found then
        perform kl_internal.refuse_here(environment.problem, p_is_permanent => true)
        from kl_internal.unconnected_environments as environment
        where environment.id = p_environment_id;
    end if;
end;
$$;

-- Fail as the views do, in a function that lists all states without them. Raises: KL310.
create or replace function kl_internal.require_connected()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    perform
    from kl_internal.unconnected_environments as environment
    cross join lateral kl_internal.readable_elsewhere(environment.id) as readable
    where current_setting('kl.local', true) is distinct from 'on';
end;
$$;

-- Try to query each connected environment, and return those that fail, with PostgreSQL's message.
create or replace function kl_internal.unreachable_environments()
returns table (name text, problem text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_server text;
begin
    for name, v_server in
        select workspace.name || '/' || environment.name, environment.public_id
        from kl_internal.placed_environments as placed
        join kl_internal.environments as environment on environment.id = placed.id
        join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
        order by 1
    loop
        begin
            execute format('select from %I.states where state_name = %L', 'kl_' || v_server, '');
        exception when others then
            problem := format(
                'lists and queries of all states fail, because they cannot read environment %s: %s',
                name, sqlerrm
            );
            return next;
        end;
    end loop;
end;
$$;
