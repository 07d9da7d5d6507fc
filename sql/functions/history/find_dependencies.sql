-- The dependency graph of a state. Terraform stores a list of dependencies with each object,
-- including indirect ones. The lists have configuration addresses, without instance keys, so all
-- instances of a resource form one node.

-- List the resources that are reachable from p_start, each with its direct dependencies and its
-- distance from p_start.
-- p_start: addresses without instance keys, encoded as paths (core/address_path.sql). If it is
-- null, all resources are listed, without distances.
-- p_dependents: follow dependents instead of dependencies.
create or replace function kl_internal.find_dependencies(
    p_state_id   uuid,
    p_start      text[],
    p_dependents boolean
)
returns table (config_path text, depends_on text[], depth integer)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the array sizes
as $$
declare
    v_edges kl_internal.dependency[] := kl_internal.direct_dependencies(case
        when p_start is null then kl_internal.all_dependencies(p_state_id)
        else kl_internal.reachable_dependencies(p_state_id, p_start, p_dependents)
    end);
    v_nodes text[] := coalesce(p_start, array(
        select b.config_path
        from kl_internal.objects as o
        join kl_internal.blocks as b
            on b.state_id = o.state_id and b.digest = o.block and b.mode <> 'output'
        where o.state_id = p_state_id and o.closed_no is null
        union
        select e.target from unnest(v_edges) as e
    ));
begin
    return query
    select w.node, w.depends_on, case when p_start is not null then w.depth end
    from kl_internal.walk_dependencies(v_edges, v_nodes, p_dependents) as w;
end;
$$;

-- Search p_edges breadth-first from p_start, and return each node reached, with its dependencies
-- and its distance. An edge's source depends on its target. p_dependents: follow the edges
-- backwards.
create or replace function kl_internal.walk_dependencies(
    p_edges      kl_internal.dependency[],
    p_start      text[],
    p_dependents boolean
)
returns table (node text, depends_on text[], depth integer)
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the array sizes
as $$
declare
    v_nodes text[] := p_start;
    v_seen  text[] := '{}';
begin
    depth := 0;
    while v_nodes <> '{}' loop
        return query
        select
            n.path,
            array_remove(array_agg(e.target order by e.target), null),
            depth
        from unnest(v_nodes) as n (path)
        left join unnest(p_edges) as e on e.source = n.path
        group by n.path;
        v_seen := v_seen || v_nodes;
        v_nodes := array(
            select case when p_dependents then e.source else e.target end
            from unnest(p_edges) as e
            join unnest(v_nodes) as n (path)
                on n.path = case when p_dependents then e.target else e.source end
            except
            select unnest(v_seen)
        );
        depth := depth + 1;
    end loop;
end;
$$;

-- Return p_edges without the indirect dependencies: given a -> b and b -> c, drop a -> c. Old
-- states can have cycles. To keep the edges of a cycle such as a -> b -> a, an edge whose reverse
-- also exists is not used to drop others.
--
-- A join of the edges to themselves would visit every path of two steps, which is cubic in a chain
-- of resources or modules. So each list of dependencies becomes a bitmap, and a resource's indirect
-- dependencies are the union of its dependencies' bitmaps. A bitmap is stored in pages of 1,024
-- bits, without the empty ones, so that short lists stay small in a state with many blocks.
create or replace function kl_internal.direct_dependencies(p_edges kl_internal.dependency[])
returns kl_internal.dependency[]
language sql immutable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the array sizes
set enable_mergejoin = off  -- it would sort all edges by their text
as $$
    with numbered as materialized (
        select listed.target, (row_number() over ())::integer as no
        from (select distinct edge.target from unnest(p_edges) as edge) as listed
    ), edges as materialized (
        select
            edge.source, edge.target, numbered.no / 1024 as page, numbered.no % 1024 as place,
            reverse.source is null as is_one_way
        from unnest(p_edges) as edge
        join numbered on numbered.target = edge.target
        left join unnest(p_edges) as reverse
            on reverse.source = edge.target and reverse.target = edge.source
        where edge.source <> edge.target
    ), bitmaps as materialized (
        select edges.source, edges.page, bit_or(set_bit(0::bit(1024), edges.place, 1)) as targets
        from edges
        where edges.is_one_way
        group by edges.source, edges.page
    ), indirect as materialized (
        select edges.source, bitmaps.page, bit_or(bitmaps.targets) as targets
        from edges
        join bitmaps on bitmaps.source = edges.target
        where edges.is_one_way
        group by edges.source, bitmaps.page
    )
    select array(
        select distinct (edges.source, edges.target)::kl_internal.dependency
        from edges
        left join indirect on indirect.source = edges.source and indirect.page = edges.page
        where get_bit(indirect.targets, edges.place) is distinct from 1
    );
$$;

-- Return the dependency edges of all current objects, including indirect dependencies.
create or replace function kl_internal.all_dependencies(p_state_id uuid)
returns kl_internal.dependency[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct (b.config_path, t.path)::kl_internal.dependency
        from (
            select distinct o.block, o.dependencies
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.closed_no is null and o.dependencies is not null
        ) as o
        join kl_internal.blocks as b on b.state_id = p_state_id and b.digest = o.block
        join kl_internal.dependency_sets as d
            on d.state_id = p_state_id and d.digest = o.dependencies
        cross join lateral unnest(d.config_paths) as t (path)
    );
$$;

-- Return the dependency edges that are reachable from the resources p_start. The search follows
-- dependencies or, if p_dependents is true, dependents.
create or replace function kl_internal.reachable_dependencies(
    p_state_id   uuid,
    p_start      text[],
    p_dependents boolean
)
returns kl_internal.dependency[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller turns it off
set enable_seqscan = off  -- the table grows
as $$
declare
    v_edges kl_internal.dependency[] := '{}';
    v_found kl_internal.dependency[];
    v_nodes text[] := p_start;
    v_seen  text[] := p_start;
begin
    while v_nodes <> '{}' loop
        if p_dependents then
            v_found := array(
                select distinct (b.config_path, l.target)::kl_internal.dependency
                from (
                    select d.digest, t.path as target
                    from kl_internal.dependency_sets as d
                    cross join lateral unnest(d.config_paths) as t (path)
                    where d.state_id = p_state_id and (t.path in (select unnest(v_nodes))) is true
                    offset 0  -- find the few dependency lists first, then their objects by index
                ) as l
                cross join lateral (
                    select distinct o.block
                    from kl_internal.objects as o
                    where o.state_id = p_state_id and o.dependencies = l.digest
                        and o.closed_no is null
                ) as o
                cross join lateral kl_internal.block_of(p_state_id, o.block) as b
            );
        else
            v_found := array(
                select distinct (l.source, l.target)::kl_internal.dependency
                from (
                    select distinct n.path as source, o.dependencies
                    from unnest(v_nodes) as n (path)
                    cross join lateral (
                        select o.dependencies
                        from kl_internal.blocks as b
                        join kl_internal.objects as o
                            on o.state_id = b.state_id and o.block = b.digest
                            and o.closed_no is null
                        where b.state_id = p_state_id and b.config_path = n.path
                        offset 0
                    ) as o
                ) as o
                cross join lateral (
                    select o.source, t.path as target
                    from kl_internal.dependency_sets as d
                    cross join lateral unnest(d.config_paths) as t (path)
                    where d.state_id = p_state_id and d.digest = o.dependencies
                    offset 0
                ) as l
            );
        end if;
        v_edges := v_edges || v_found;
        v_nodes := array(
            select case when p_dependents then e.source else e.target end from unnest(v_found) as e
            except
            select unnest(v_seen)
        );
        v_seen := v_seen || v_nodes;
    end loop;
    return v_edges;
end;
$$;
