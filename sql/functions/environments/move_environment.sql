-- Helpers for kld environment place, which copies the rows of an environment between two databases
-- of the same Kilolock release.
--
-- An environment can be copied alone because no row has a foreign key to another state. Only the
-- tables renames, state_reads, upstreams, moves, pending_moves, sensitive_marks and resource_cache
-- name another state.

-- The tables whose rows belong to a state, in an order that satisfies their foreign keys during a
-- copy. key is the column that holds the state's ID.
create or replace view kl_internal.state_tables as
select
    c.relname as name, k.attname as key,
    (
        select string_agg(quote_ident(a.attname), ', ' order by a.attnum)
        from pg_attribute as a
        where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped and a.attgenerated = ''
    ) as columns,
    c.relname in (
        'resource_cache', 'identifier_cache', 'cache_backlog',
        'location_cache', 'name_link_cache', 'summary_backlog',
        'change_index', 'location_counts', 'change_backlog', 'claims', 'claim_backlog'
    ) as is_cache
from pg_class as c
join pg_attribute as k
    on k.attrelid = c.oid and k.attname = case c.relname when 'states' then 'id' else 'state_id' end
where c.relnamespace = 'kl_internal'::regnamespace and c.relkind = 'r'
    and not starts_with(c.relname, 'env_')  -- parents of foreign tables (connect_databases.sql)
order by c.relname <> 'states', c.relname <> 'state_versions', c.relname;

-- The tables whose rows belong to an environment instead of a state, and move with it, in an order
-- in which they can be filled.
create or replace view kl_internal.environment_tables as
select listed.name::name
from unnest(
    '{listings, unmatched_objects, unmatched_comparisons, unmanaged_rules}'::text[]
) as listed (name);

-- The COPY commands that read and write the rows of an environment. Caches are not copied, because
-- masking depends on provider schemas, and the target database has its own.
create or replace function kl_internal.copy_commands(p_environment_id uuid)
returns table (reads text, writes text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        format(
            'copy (select %s from kl_internal.%I where %I in (select id from kl_internal.states'
                ' where environment_id = %L)) to stdout (format binary)',
            t.columns, t.name, t.key, p_environment_id
        ),
        format('copy kl_internal.%I (%s) from stdin (format binary)', t.name, t.columns)
    from kl_internal.state_tables as t
    where not t.is_cache
    union all
    select
        format(
            'copy (select * from kl_internal.%I where environment_id = %L) to stdout'
                ' (format binary)',
            own.name, p_environment_id
        ),
        format('copy kl_internal.%I from stdin (format binary)', own.name)
    from kl_internal.environment_tables as own;
$$;

-- Delete an environment's states, with all rows that kl_internal.copy_commands would copy for the
-- environment, and with their cached rows.
create or replace function kl_internal.delete_states(p_environment_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_ids  constant uuid[] := array(
        select s.id from kl_internal.states as s where s.environment_id = p_environment_id
    );
    v_table record;
begin
    for v_table in select t.name, t.key from kl_internal.state_tables as t loop
        execute format('delete from kl_internal.%I where %I = any ($1)', v_table.name, v_table.key)
        using v_ids;
    end loop;
    for v_table in select own.name from kl_internal.environment_tables as own loop
        execute format('delete from kl_internal.%I where environment_id = $1', v_table.name)
        using p_environment_id;
    end loop;
end;
$$;

-- Check that this database can be the target of a move. Raises: KL001 if it has tokens or its own
-- states. The states of environments that another database has placed here (is_guest) do not count.
create or replace function kl_internal.require_no_installation()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (
        select from kl_internal.environments as e
        join kl_internal.states as s on s.environment_id = e.id
        where not e.is_guest
    ) or exists (select from kl_internal.tokens) then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'the target database has its own states or tokens; create a new database';
    end if;
end;
$$;

-- Prepare this database to receive an environment from the main database, which keeps the tokens.
-- Delete the leftovers of an earlier attempt and this database's own environments, and insert the
-- environment with is_guest set. p_rows is {"environment": ROW, "workspace": ROW, "exemptions":
-- [ROW]}, from the tables environments, workspaces and exempt_attributes.
create or replace function kl_internal.receive_environment(p_rows json)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.environments%rowtype := json_populate_record(
        null::kl_internal.environments, p_rows -> 'environment'
    );
begin
    perform kl_internal.delete_states(v_environment.id);
    delete from kl_internal.environments as e where not e.is_guest or e.id = v_environment.id;
    delete from kl_internal.workspaces as w
    where not exists (select from kl_internal.environments as e where e.workspace_id = w.id);
    -- Exemptions cover a whole database, so a move must not change those of other guests.
    if not exists (select from kl_internal.environments as guest) then
        delete from kl_internal.exempt_attributes;
        insert into kl_internal.exempt_attributes
        select exempt.*
        from json_populate_recordset(null::kl_internal.exempt_attributes, p_rows -> 'exemptions')
            as exempt;
    end if;
    v_environment.is_guest := true;
    perform kl_internal.insert_environment(v_environment, p_rows -> 'workspace', 'the target');
end;
$$;

-- Return the rows of an environment that a main database has placed in this one, in the form of
-- receive_environment, without exemptions. Null if there is none with these names or IDs.
create or replace function kl_internal.guest_rows(p_environment text)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select json_build_object('environment', environment, 'workspace', workspace)
    from kl_internal.environments as environment
    join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
    where environment.is_guest and p_environment in (
        workspace.public_id || '/' || environment.public_id,
        workspace.name || '/' || environment.name
    );
$$;

-- Record the environment p_rows (guest_rows) as placed in p_database, unless this main database
-- knows it. It does not if it was restored from a backup that is older than the environment. The
-- IDs must stay, because the states' addresses contain them.
create or replace function kl_internal.recover_environment(p_rows json, p_database text)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.environments%rowtype := json_populate_record(
        null::kl_internal.environments, p_rows -> 'environment'
    );
begin
    -- A database that has a guest is not the main one.
    if exists (
        select from kl_internal.environments as known
        where known.id = v_environment.id or known.is_guest
    ) then
        return;
    end if;
    v_environment.is_guest := false;
    v_environment.database := p_database;
    perform kl_internal.insert_environment(v_environment, p_rows -> 'workspace', 'the main');
end;
$$;

-- Insert an environment from another database, and its workspace if that is missing. p_here names
-- this database in the error. Raises: KL001 if either name is in use under another ID.
create or replace function kl_internal.insert_environment(
    p_environment kl_internal.environments,
    p_workspace   json,
    p_here        text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_workspace kl_internal.workspaces%rowtype := json_populate_record(
        null::kl_internal.workspaces, p_workspace
    );
    v_namesake text;
begin
    select format('workspace %s (%s, not %s)', known.name, known.public_id, v_workspace.public_id)
    into v_namesake
    from kl_internal.workspaces as known
    where known.name = v_workspace.name and known.id <> v_workspace.id
    union all
    select format(
        'environment %s (%s, not %s)', known.name, known.public_id, p_environment.public_id
    )
    from kl_internal.environments as known
    where known.workspace_id = v_workspace.id and known.name = p_environment.name;
    if found then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = format(
                '%s database has another %s; rename that one first, as docs/operate/scaling.md'
                    ' describes',
                p_here, v_namesake
            );
    end if;
    insert into kl_internal.workspaces select v_workspace.* on conflict (id) do nothing;
    insert into kl_internal.environments select p_environment.*;
end;
$$;

-- Finish a move in the target database: advance the sequences past the copied IDs, and check the
-- copied states for corruption, including deleted ones. Returns one row for each problem.
create or replace function kl_internal.finish_copy(p_environment_id uuid)
returns table (state text, problem text)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_column record;
    v_highest bigint;
begin
    for v_column in
        select t.name, a.attname as number, pg_get_serial_sequence(
            'kl_internal.' || t.name, a.attname
        ) as sequence
        from kl_internal.state_tables as t
        join pg_attribute as a on a.attrelid = ('kl_internal.' || t.name)::regclass
        where a.attidentity <> ''
    loop
        execute format(
            'select max(m.no) from kl_internal.states as s cross join lateral ('
                'select max(t.%I) as no from kl_internal.%I as t where t.state_id = s.id) as m'
                ' where s.environment_id = $1',
            v_column.number, v_column.name
        )
        into v_highest using p_environment_id;
        if v_highest >= nextval(v_column.sequence) then
            -- Leave a gap: other sessions may be drawing from the sequence.
            perform setval(v_column.sequence, v_highest + 1000000);
        end if;
    end loop;

    perform kl_internal.invalidate_states(array(
        select s.id from kl_internal.states as s where s.environment_id = p_environment_id
    ));
    perform kl_internal.queue_claims(s.id, 1)
    from kl_internal.states as s
    where s.environment_id = p_environment_id;
    analyze kl_internal.states, kl_internal.state_versions, kl_internal.objects,
        kl_internal.blocks, kl_internal.dependency_sets;

    return query
    select s.name, d.problem
    from kl_internal.states as s
    cross join lateral kl_internal.damage(s) as d
    where s.environment_id = p_environment_id;

    -- Until this commits, a reader in another environment cannot see the secrets that have arrived.
    -- So its writes must wait (secret_locks.sql). This comes last, to keep that wait short.
    perform kl_internal.lock_readers(array(
        select r.upstream_id
        from kl_internal.readers as r
        join kl_internal.states as s on s.id = r.reader_id
        where r.environment_id = p_environment_id and s.environment_id <> p_environment_id
    ));
    -- Recompute which values are sensitive in each state that reads another with
    -- terraform_remote_state, if exactly one of the two is in this environment. The two states may
    -- have been in different databases until now.
    perform kl_internal.mark_secrets(r.id)
    from (
        select distinct r.reader_id as id
        from kl_internal.readers as r
        join kl_internal.states as s on s.id = r.reader_id
        where (s.environment_id = p_environment_id) <> (r.environment_id = p_environment_id)
    ) as r;
end;
$$;
