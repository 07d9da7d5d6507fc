-- After kld environment place, the views of kl also show the states in other databases, through
-- postgres_fdw. Each environment there has a foreign server (env_...), whose sessions can read only
-- that environment. The other database masks the secrets, and the main database checks the caller's
-- permissions.

-- Add the environments in other databases to all views of states. The installer calls this after it
-- has recreated the views. Returns a warning for each failure.
create or replace function kl_internal.connect_databases()
returns setof text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_server record;
    v_view   record;
begin
    -- Drop the empty parent tables of the foreign tables, to create them again below. A restored
    -- backup has the parents, but not the foreign tables that inherit from them.
    for v_view in
        select c.oid::regclass as name
        from pg_class as c
        where c.relnamespace = 'kl_internal'::regnamespace and starts_with(c.relname, 'env_')
    loop
        execute format('drop table %s cascade', v_view.name);
    end loop;
    for v_server in
        select s.srvname as name, e.id, w.name || '/' || e.name as environment
        from pg_foreign_server as s
        left join (
            kl_internal.environments as e
            join kl_internal.workspaces as w on w.id = e.workspace_id
        ) on e.public_id = s.srvname and e.database is not null
        where starts_with(s.srvname, 'env_')
    loop
        execute format('drop schema if exists %I cascade', 'kl_' || v_server.name);
        if v_server.id is null then  -- the environment has moved back to this database
            execute format('drop server %I cascade', v_server.name);
            continue;
        end if;
        execute format('create schema %I', 'kl_' || v_server.name);
        begin
            execute format(
                'import foreign schema kl from server %I into %I', v_server.name,
                'kl_' || v_server.name
            );
            for v_view in
                select
                    v.*, v_server.name || '_' || v.name as parent,
                    -- Sort the combined changes newest first, as kl_internal.listed_changes does,
                    -- so that a query for the latest changes can stop at its limit.
                    case v.name
                        when 'resource_changes' then 'order by created_at desc'
                        when 'activity'
                            then 'order by created_at desc, state_id desc, version_no desc'
                    end as ordering
                from kl_internal.state_views as v
            loop
                execute format(
                    'create table kl_internal.%I (like kl.%I)', v_view.parent, v_view.name
                );
                execute format(
                    'alter foreign table %I.%I inherit kl_internal.%I', 'kl_' || v_server.name,
                    v_view.name, v_view.parent
                );
                execute format(
                    -- The union is in a subquery: at the top level it would compute unused columns.
                    -- The conditions keep only the remote rows that the caller may read. Their
                    -- "case ... end is not null" keeps the planner from expecting too few rows.
                    'create or replace view kl.%I with (security_barrier) as'
                        ' select u.* from ((%s) union all'
                        ' (select %s from kl_internal.%I as r'
                        ' where exists (select from kl_internal.readable_elsewhere(%5$L))'
                        ' and case when %7$s ^@ any ((select p.prefixes'
                        ' from kl_internal.readable_elsewhere(%5$L) as p)::text[])'
                        ' then true end is not null'
                        ' and not kl_internal.is_local() %6$s)) as u %6$s',
                    v_view.name, rtrim(pg_get_viewdef(v_view.id), ';'), v_view.columns,
                    v_view.parent, v_server.id, v_view.ordering, v_view.state_name
                );
            end loop;
        exception when others then
            return next format(
                'queries do not see environment %s: %s; fix the cause, then run: kld migrate',
                v_server.environment, sqlerrm
            );
        end;
    end loop;
    return query
    select format(
        'environment %s/%s is in another database (%s), and not connected; run: kld environment'
            ' place %1$s/%2$s --database-url URL', w.name, e.name, e.database
    )
    from kl_internal.environments as e
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where e.database is not null
        and not exists (select from kl_internal.placed_environments as p where p.id = e.id);
end;
$$;

-- Environments in other databases. Each has a foreign server. kld restore does not restore foreign
-- servers, so a restored copy never touches other databases until an administrator reconnects them.
create or replace view kl_internal.placed_environments as
select e.id, e.workspace_id, e.public_id, e.is_default, e.database
from kl_internal.environments as e
join pg_foreign_server as s on s.srvname = e.public_id
where e.database is not null;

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
-- state_name: the SQL expression for the name that the caller's grant must cover. For a view
-- without states it is the empty name, which only a grant for all states covers.
create or replace view kl_internal.state_views as
select
    c.oid as id, c.relname as name,
    string_agg('r.' || quote_ident(a.attname), ', ' order by a.attnum) as columns,
    case when bool_or(a.attname = 'state_name') then 'r.state_name' else '''''' end as state_name
from pg_class as c
join pg_attribute as a on a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped
where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v' and not exists (
    select from pg_depend as d
    join pg_rewrite as r on r.oid = d.objid and r.ev_class = c.oid
    join pg_class as o on o.oid = d.refobjid and o.oid <> c.oid
    where d.classid = 'pg_rewrite'::regclass and d.refclassid = 'pg_class'::regclass
        and o.relnamespace = 'kl'::regnamespace
)
group by c.oid
having array['state_id', 'state_name']::name[] <@ array_agg(a.attname)
    or c.relname in ('listings', 'listing_gaps', 'unmanaged', 'unmanaged_rules');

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
-- There is no row if the caller may read none.
create or replace function kl_internal.readable_elsewhere(p_environment_id uuid)
returns table (prefixes text[])
language sql stable rows 1 security definer
set search_path = pg_catalog, pg_temp
as $$
    select p.prefixes
    from kl_internal.readable_places() as r
    join kl_internal.environments as e on e.id = p_environment_id and e.database is not null
    cross join array_cat(r.prefixes, array(
        select substr(o.prefix, length(e.id::text) + 1)
        from unnest(r.placed_prefixes) as o (prefix)
        where starts_with(o.prefix, e.id::text)
    )) as p (prefixes)
    where p.prefixes <> '{}';
$$;
