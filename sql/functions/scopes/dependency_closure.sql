-- Terraform stores dependencies without instance keys, so the state does not say which instance of
-- a dependency an object reads. The client therefore sends the edges of its configuration's
-- dependency graph, with the keys that Terraform has evaluated. For example, t.grant["a"] reads
-- t.repo["x"], and every instance of t.repo reads t.org:
--
--     [{"reader": "t.grant", "dependency": "t.repo",
--       "keys": {"t.grant[\"a\"]": ["t.repo[\"x\"]"]}},
--      {"reader": "t.repo", "dependency": "t.org"}]
--
-- In this file, a "reader" is the dependent end of an edge: a block or instance that reads another.
--
-- The edges are checked against the state. If a requested object has a stored dependency that
-- cannot be reached from its block along the edges, all instances of that dependency are needed.

create or replace function kl.dependency_closure(p_state text, p_objects text[], p_edges jsonb)
returns table (address text, instances text[], needed_by text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return query select * from kl_internal.follow_edges(v_state_id, p_objects, p_edges);
end;
$$;

comment on function kl.dependency_closure(text, text[], jsonb) is
'List the blocks that some objects depend on, directly or indirectly, with the instances they read.

p_objects: the addresses of the instances or whole blocks to start from. The result includes them.
p_edges: [{"reader", "dependency", "keys"}]. An edge says that "reader" refers to "dependency".
Each of the two names a resource, or an outermost module that has instance keys. Any other node of
the configuration''s graph has a name of the form "the value of ...". "keys" maps each
instance of the reader to the addresses that it reads. Without "keys", every instance reads the
whole dependency. So does an object of p_objects that has no entry in "keys". If the edges do not
lead to a dependency that the state records for one of p_objects, that whole block is needed.
instances: null if the whole block is needed; needed_by then names a reader that causes this.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return the rows of kl.dependency_closure, without its permission check.
create or replace function kl_internal.follow_edges(
    p_state_id uuid,
    p_objects  text[],
    p_edges    jsonb
)
returns table (address text, instances text[], needed_by text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- The planner expects a million rows from the recursion. It would fill all the memory that it may
-- use with an empty hash table, which takes far longer than the query.
set work_mem = '1MB'
as $$
declare
    -- Each recursive step looks up edges in these jsonb maps. Unlike a join, that stays fast
    -- whatever the row estimates.
    v_needs constant jsonb := kl_internal.needs_by_block(p_edges);
    v_reads constant jsonb := kl_internal.reads_by_instance(p_edges);
begin
    return query
    with recursive starts as materialized (
        select
            given.address, block.name as block,
            coalesce(kl_internal.first_instance(given.address), block.name) as instance
        from unnest(p_objects) as given (address)
        cross join lateral kl_internal.reader_around(given.address, v_needs) as block (name)
    ),
    -- The blocks reached from each starting block (origin). The column instance equals block if the
    -- whole block is needed, and is null if none of its instances is read.
    reached (origin, block, instance, reader) as (
        select starts.block, starts.block, starts.instance, null::text from starts
        union
        select
            reached.origin, dependency.name, target.address,
            coalesce(reached.instance, reached.block)
        from reached
        cross join lateral jsonb_each(v_needs -> reached.block) as dependency (name, has_keys)
        left join lateral jsonb_array_elements_text(coalesce(
            v_reads -> reached.instance -> dependency.name,
            case
                -- The edge lists no addresses for this instance. Take the whole dependency if:
                -- - the edge has no keys,
                -- - all instances of the dependent block are needed, or
                -- - the instance is in p_objects. Its absence from "keys" means that it was
                --   removed from the configuration.
                when not dependency.has_keys::boolean
                    or reached.instance = reached.block or reached.reader is null
                    then jsonb_build_array(dependency.name)
                -- Any other instance that "keys" omits does not exist, so it reads nothing, and the
                -- CASE returns null.
            end
        )) as target (address) on true
    ),
    -- Compare the blocks that the edges reach (explained) with the dependencies that the state
    -- records (stored). needed adds each stored dependency that was not reached, as a whole block.
    explained as materialized (
        select reached.origin, kl_internal.paths_below(array_agg(distinct reached.block)) as paths
        from reached
        group by reached.origin
    ),
    stored as (
        select origin.block as origin, object.dependencies, min(object.address) as reader
        from (
            select starts.block, array_agg(starts.address) as addresses
            from starts
            group by starts.block
        ) as origin
        cross join lateral kl_internal.instance_paths(p_state_id, origin.addresses) as own (paths)
        cross join lateral kl_internal.open_objects(p_state_id, own.paths) as object
        group by origin.block, object.dependencies
    ),
    needed (block, instance, reader) as (
        select reached.block, reached.instance, reached.reader from reached
        union all
        select whole.address, whole.address, stored.reader
        from stored
        join explained on explained.origin = stored.origin
        cross join lateral unnest(kl_internal.stored_dependencies(p_state_id, stored.dependencies))
            as dependency (path)
        cross join lateral kl_internal.path_address(dependency.path) as whole (address)
        where not explained.paths @> dependency.path
    )
    select
        needed.block,
        case when bool_or(needed.instance = needed.block) is not true
            then array_remove(array_agg(distinct needed.instance), null)
        end,
        min(needed.reader) filter (where needed.instance = needed.block)
    from needed
    group by needed.block
    order by needed.block;
end;
$$;

-- Index the edges by block: {READER: {DEPENDENCY: whether the edge has keys}}. A block without
-- dependencies maps to {}.
create or replace function kl_internal.needs_by_block(p_edges jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with edges as (
        select * from jsonb_to_recordset(p_edges) as edge (reader text, dependency text, keys jsonb)
    ),
    readers as (
        select edges.reader, jsonb_object_agg(edges.dependency, edges.keys is not null) as needs
        from edges
        group by edges.reader
    )
    select (select jsonb_object_agg(edges.dependency, '{}'::jsonb) from edges)
        || (select jsonb_object_agg(readers.reader, readers.needs) from readers);
$$;

-- Index the edges by instance: {INSTANCE: {DEPENDENCY: the addresses that the instance reads}}.
create or replace function kl_internal.reads_by_instance(p_edges jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_agg(instance.address, instance.reads)
    from (
        select entry.key as address, jsonb_object_agg(edge.dependency, entry.value) as reads
        from jsonb_to_recordset(p_edges) as edge (dependency text, keys jsonb)
        cross join lateral jsonb_each(edge.keys) as entry
        group by entry.key
    ) as instance;
$$;

-- The name under which an address appears in the edges: its outermost module with instance keys, or
-- else its block. For example, module.m["a"].x.y gives module.m, and x.y[0] gives x.y.
-- p_needs: the result of needs_by_block.
create or replace function kl_internal.reader_around(p_address text, p_needs jsonb)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(min(prefix.address), split_part(p_address, '[', 1))
    from string_to_array(split_part(p_address, '[', 1), '.') as parts (names)
    cross join lateral generate_subscripts(parts.names, 1) as part (no)
    cross join lateral array_to_string(parts.names[:part.no], '.') as prefix (address)
    where p_needs ? prefix.address;
$$;

-- An address up to and including its first instance key, or null if it has none. Inlined.
create or replace function kl_internal.first_instance(p_address text)
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.substring(p_address, '^[^\[]+\[(?:\d+|"(?:[^"\\]|\\.)*")\]');
$$;

-- The blocks that the stored dependency list p_digest names, as paths without instance keys.
create or replace function kl_internal.stored_dependencies(p_state_id uuid, p_digest uuid)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select list.config_paths
    from kl_internal.dependency_sets as list
    where list.state_id = p_state_id and list.digest = p_digest;
$$;
