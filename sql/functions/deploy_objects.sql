-- Create or replace all functions and views, and drop those that have no statement any more. Only
-- the installer (pyengine/install) calls this.
-- p_statements: [{kind, name, signature, text}], in dependency order. Users' views on top of ours
-- survive. If one uses a function or view that must be dropped, the deployment fails with an error
-- that names all such views.
create or replace function kl_internal.deploy_objects(p_statements json)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_statement  record;
    v_object     record;
    v_progress   boolean := true;
    v_detail     text;
    v_dependents text;
begin
    for v_statement in
        select s.kind, s.name, s.text, s.signature, array_agg(s.signature) over (
            partition by s.name
        ) as signatures
        from rows from (
            json_to_recordset(p_statements) as (kind text, name text, signature text, text text)
        ) with ordinality as s (kind, name, signature, text, no)
        order by s.no
    loop
        begin
            execute v_statement.text;
        exception when invalid_function_definition or invalid_table_definition then
            -- CREATE OR REPLACE cannot change a function's result type or drop a view's column.
            -- Rename the old object, and try again.
            perform kl_internal.set_aside(
                v_statement.kind, v_statement.name,
                array_remove(v_statement.signatures, v_statement.signature)
            );
            execute v_statement.text;
        end;
        -- If the parameters changed, the old function still exists as an overload, so rename it.
        -- Count the overloads first: the count uses an index, whereas set_aside reads all
        -- functions.
        if v_statement.kind = 'function' and (
            select count(*) > 1
            from pg_proc as p
            where p.proname = split_part(v_statement.name, '.', 2)::name
        ) then
            perform kl_internal.set_aside('function', v_statement.name, v_statement.signatures);
        end if;
    end loop;
    perform kl_internal.inherit_grants();

    -- Drop the functions and views that are not in p_statements, including the renamed ones. They
    -- may depend on each other, so repeat until a pass makes no progress. A function that is still
    -- in use becomes a wrapper if possible (keep_function).
    while v_progress loop
        v_progress := false;
        v_dependents := null;
        for v_object in
            select o.kind, o.id, o.name, o.signature
            from kl_internal.deployed_objects as o
            where not exists (
                select from json_to_recordset(p_statements) as s (kind text, name text)
                where s.kind = o.kind and s.name = o.schema || '.' || o.name
            )
            order by o.id desc
        loop
            begin
                execute format('drop %s %s', v_object.kind, v_object.signature);
                v_progress := true;
            exception when dependent_objects_still_exist then
                if v_object.kind = 'function' and kl_internal.keep_function(v_object.id) then
                    v_progress := true;
                elsif v_object.name not like '% (kept %)' then
                    get stacked diagnostics v_detail = pg_exception_detail;
                    v_dependents := concat_ws(E'\n', v_dependents, v_detail);
                end if;
            end;
        end loop;
    end loop;
    if v_dependents is not null then
        raise exception using
            errcode = 'dependent_objects_still_exist',
            message = E'this release changes or removes objects that others use. Drop the'
                ' dependent objects below, run kld migrate, and create them again:\n'
                -- Show the name that an object had before set_aside.
                || regexp_replace(v_dependents, '"(\w+) \(replaced\)"', '\1', 'g');
    end if;
end;
$$;

-- Rename an object that create or replace cannot change, so that its name is free.
-- p_keep: the signatures of the functions of that name that stay.
create or replace function kl_internal.set_aside(p_kind text, p_name text, p_keep text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_statement text;
begin
    for v_statement in
        select format(
            'alter %s %s rename to %I', o.kind, o.signature, left(o.name, 50) || ' (replaced)'
        )
        from kl_internal.deployed_objects as o
        where o.kind = p_kind and o.schema || '.' || o.name = p_name
            and not exists (
                select from unnest(p_keep) as kept (signature)
                where to_regprocedure(kept.signature)::oid = o.id
            )
    loop
        execute v_statement;
    end loop;
end;
$$;

-- Give each function of kl the privileges that were granted on the one that it replaces.
create or replace function kl_internal.inherit_grants()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_statement text;
begin
    for v_statement in
        select format(
            'grant execute on function %s to %s %s', r.new_id::regprocedure, a.grantee::regrole,
            case when a.is_grantable then 'with grant option' end
        )
        from kl_internal.replaced_functions as r
        join pg_proc as o on o.oid = r.old_id
        cross join aclexplode(o.proacl) as a
        where a.grantee not in (0, o.proowner)
    loop
        execute v_statement;
    end loop;
end;
$$;

-- Turn the replaced function p_id, which a user's view still calls, into a wrapper that calls its
-- successor with the caller's privileges. It cannot be dropped: a view is bound to a function's OID
-- and result columns, and the installer may not alter users' views. Returns false if there is no
-- successor that takes the old arguments and has all the old result columns.
create or replace function kl_internal.keep_function(p_id oid)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old  record := kl_internal.function_shape(p_id);
    v_new  record;
    v_call text;
begin
    select p.proname, p.provolatile into v_new
    from kl_internal.replaced_functions as r
    join pg_proc as p on p.oid = r.new_id
    cross join kl_internal.function_shape(p.oid) as s
    where r.old_id = p_id and s.results @> v_old.results;
    if not found then
        return false;
    end if;
    v_call := format('kl.%I(%s)', v_new.proname, v_old.arguments);
    -- BEGIN ATOMIC records a dependency on the successor, so a later release that replaces the
    -- successor also keeps it.
    execute format(
        'create or replace function %s(%s) returns %s language sql %s begin atomic select %s; end',
        p_id::regproc, pg_get_function_arguments(p_id), pg_get_function_result(p_id),
        case v_new.provolatile when 'v' then 'volatile' else 'stable' end,
        coalesce(v_old.columns || ' from ' || v_call || ' as f', v_call)
    );
    execute format('alter function %s rename to %I', p_id::regprocedure, format(
        '%s (kept %s)', left(v_new.proname, 40), left(gen_random_uuid()::text, 8)
    ));
    execute format('alter function %s set schema kl_internal', p_id::regprocedure);
    return true;
exception when undefined_function then
    return false;
end;
$$;

-- Describe a function for keep_function. arguments and columns are the argument list and the select
-- list of a call. results has each output column with its type, or the scalar return type.
create or replace function kl_internal.function_shape(
    p_id          oid,
    out arguments text,
    out columns   text,
    out results   text[]
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        string_agg(format('%1$I => %1$I', a.name), ', ') filter (where a.is_input),
        string_agg(format('f.%I', a.name), ', ' order by a.no) filter (where not a.is_input),
        coalesce(
            array_agg(concat(a.name, ' ', a.type)) filter (where not a.is_input),
            array[pg_get_function_result(p_id)]
        )
    from (
        select a.name, a.type, a.no, coalesce(a.mode, 'i') = 'i' as is_input
        from pg_proc as p
        cross join unnest(p.proargnames, p.proallargtypes, p.proargmodes)
            with ordinality as a (name, type, mode, no)
        where p.oid = p_id
    ) as a;
$$;

-- Each function of kl that set_aside has renamed, with its successor.
create or replace view kl_internal.replaced_functions as
select o.oid as old_id, n.oid as new_id
from pg_catalog.pg_proc as n
join pg_catalog.pg_proc as o
    on o.pronamespace = n.pronamespace and o.proname = n.proname || ' (replaced)'
where n.pronamespace = 'kl'::regnamespace and pg_catalog.pg_get_userbyid(n.proowner) = 'kl_owner';

create or replace view kl_internal.deployed_objects as
select
    'function' as kind, p.oid as id, p.pronamespace::regnamespace::text as schema,
    p.proname::text as name, p.oid::regprocedure::text as signature
from pg_catalog.pg_proc as p
where p.pronamespace in ('kl'::regnamespace, 'kl_internal'::regnamespace)
    and pg_catalog.pg_get_userbyid(p.proowner) = 'kl_owner'
union all
select
    'view', c.oid, c.relnamespace::regnamespace::text, c.relname::text, c.oid::regclass::text
from pg_catalog.pg_class as c
where c.relnamespace in ('kl'::regnamespace, 'kl_internal'::regnamespace)
    and pg_catalog.pg_get_userbyid(c.relowner) = 'kl_owner' and c.relkind = 'v';
