-- The rule: start from the addresses in the request, and follow dependencies until nothing is new.
-- Then report each address that the state lacks, and each object whose dependencies are unknown.
-- expand_scope.sql says what the result means.
--
-- An item is an address in the request. A node is a block of the client's configuration, with one
-- of its dependencies (target). A path is an address in a form that sorts (address_path.sql), and a
-- config_path is a path without instance keys, so it names a block.
--
-- Example: the client selects web. The state says that web depends on subnet, which has two
-- instances. The nodes say that web now also depends on key, a block that has not been applied.
--
--     role    address    reserve  instances
--     write   web        web
--     read    subnet[0]  subnet   2
--     read    subnet[1]  subnet   2
--     create  key        key

-- Return the rows of a scope. reserve: the address to reserve for the row. instances: how many
-- instances of a dependency are included because the exact one is unknown.
-- migrations/0051_steps.sql explains the other columns, and the types that the steps pass on.
create or replace function kl_internal.scope_rows(p_state_id uuid, p_selectors json, p_context json)
returns setof kl_internal.scope_row
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Step 1: read the request (scope_request.sql).
    v_items    constant kl_internal.scope_item[] := array(
        select kl_internal.new_scope_item(
            p_role => item.role,
            p_address => item.address,
            p_path => kl_internal.address_path(item.address),
            p_config_path => kl_internal.config_path(item.address),
            p_is_module => kl_internal.is_module(item.address)
        )
        from kl_internal.scope_items(p_selectors, p_context) as item
    );
    v_nodes    constant kl_internal.scope_node[] := array(
        select (node.config_path, node.target)::kl_internal.scope_node
        from kl_internal.config_nodes(p_context -> 'config_nodes') as node
    );
    v_calls    constant text[] := kl_internal.self_contained_calls(p_context -> 'module_calls');

    -- Step 2: find what the items select: blocks of the configuration, and objects of the state.
    v_blocks   constant kl_internal.selected_block[] := kl_internal.select_blocks(v_items, v_nodes);
    v_selected constant kl_internal.selected_object[] :=
        kl_internal.select_objects(p_state_id, v_items);

    -- Step 3: follow the dependencies, and find their objects.
    v_needed   constant kl_internal.needed_object[] := kl_internal.resolve_dependencies(
        p_state_id,
        kl_internal.follow_dependencies(p_state_id, v_selected, v_blocks, v_nodes, v_calls)
    );
begin
    -- Step 4: report the stored objects, and then what the state lacks (reported_rows.sql).
    return query select * from kl_internal.written_rows(v_selected, v_nodes);
    return query select * from kl_internal.read_rows(v_selected, v_needed, v_nodes);
    return query
    select * from kl_internal.absent_rows(v_items, v_nodes, v_blocks, v_selected, v_needed);
    return query select * from kl_internal.noted_rows(v_items, p_selectors);
end;
$$;

-- The blocks of the client's configuration that the items name, directly or through a module.
create or replace function kl_internal.select_blocks(
    p_items kl_internal.scope_item[],
    p_nodes kl_internal.scope_node[]
)
returns kl_internal.selected_block[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        with nodes as materialized (select * from unnest(p_nodes))
        select distinct kl_internal.new_selected_block(
            p_config_path => block.config_path,
            p_by_module => item.is_module,
            p_module => case
                when item.is_module then item.address
                else (kl_internal.parse_address(item.address)).module
            end
        )
        from unnest(p_items) as item
        cross join lateral (
            select item.config_path where item.config_path in (select nodes.config_path from nodes)
            union all
            select node.config_path
            from nodes as node
            where item.is_module
                and starts_with(node.config_path, item.config_path || kl_internal.path_dot())
        ) as block
        where item.role <> 'removed'
    );
end;
$$;

-- The current objects that the items cover, with one element for each pair of item and object.
create or replace function kl_internal.select_objects(
    p_state_id uuid,
    p_items    kl_internal.scope_item[]
)
returns kl_internal.selected_object[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select kl_internal.new_selected_object(
            p_role => item.role,
            p_item => item.address,
            p_id => object.id,
            p_path => object.path,
            p_address => object.address,
            p_deposed => object.deposed,
            p_dependencies => object.dependencies,
            p_config_path => block.config_path,
            p_mode => block.mode,
            p_module => block.module,
            -- Several items may select one object. It is written or removed if any of them says so.
            p_is_written => bool_or(item.role <> 'read') over (partition by object.id),
            p_is_removed => bool_or(item.role = 'removed') over (partition by object.id),
            -- If the item is one module instance, such as module.m["a"], reserve the object's
            -- resource, module.m["a"].x.y. For any other item, reserve the item's own address, so
            -- that x.y also covers instances that do not exist yet.
            p_reserve => case
                when starts_with(object.path, item.path || kl_internal.path_dot()) then
                    kl_internal.block_address(block.module, block.mode, block.type, block.name)
                else item.address
            end
        )
        from unnest(p_items) as item
        join kl_internal.covered_ranges(
            p_state_id, array(select distinct given.address from unnest(p_items) as given)
        ) as covered on covered.address = item.address
        cross join lateral (
            select object.*
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.closed_no is null
                and object.path >= lower(covered.range) and object.path < upper(covered.range)
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    );
end;
$$;

-- The transitive closure of the selection's dependencies. They have two sources: the objects'
-- stored dependency lists, and the client's configuration (p_nodes). UNION drops repeated rows, so
-- the recursion ends even if there is a cycle.
-- p_calls: the module calls whose instances cannot read each other; see kl_internal.own_module.
create or replace function kl_internal.follow_dependencies(
    p_state_id uuid,
    p_selected kl_internal.selected_object[],
    p_blocks   kl_internal.selected_block[],
    p_nodes    kl_internal.scope_node[],
    p_calls    text[]
)
returns kl_internal.needed_block[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        with recursive
        nodes as materialized (select * from unnest(p_nodes) as node where node.target is not null),
        -- within: the module instance that contains the dependency, or '' for any. path: the exact
        -- instance, or null for all. listed: the dependency comes from the state, not from p_nodes.
        needed (config_path, within, path, listed) as (
            select
                need.config_path, kl_internal.own_module(list.module, need.config_path, p_calls),
                need.path, true
            from (
                select distinct selected.dependencies, selected.module
                from unnest(p_selected) as selected
                where selected.deposed is null
            ) as list
            cross join lateral kl_internal.list_needs(p_state_id, list.dependencies) as need
            union
            select
                node.target, kl_internal.own_module(block.module, node.target, p_calls), null, false
            from unnest(p_blocks) as block
            join nodes as node on node.config_path = block.config_path
            union
            -- The recursive step: follow the stored lists and the nodes of each dependency found.
            select indirect.*
            from needed
            cross join lateral (
                select
                    need.config_path,
                    kl_internal.own_module(list.module, need.config_path, p_calls), need.path, true
                from (
                    select distinct object.dependencies, object.module
                    from kl_internal.needed_objects(
                        p_state_id, needed.config_path, needed.within, needed.path
                    ) as object
                    where object.deposed is null
                ) as list
                cross join lateral kl_internal.list_needs(p_state_id, list.dependencies) as need
                union all
                select
                    node.target, kl_internal.own_module(needed.within, node.target, p_calls),
                    null, false
                from nodes as node
                where node.config_path = needed.config_path
            ) as indirect
        )
        select needed::kl_internal.needed_block from needed
    );
end;
$$;

-- The current objects of the needed blocks. A block without objects gives one element with no ID.
create or replace function kl_internal.resolve_dependencies(
    p_state_id uuid,
    p_blocks   kl_internal.needed_block[]
)
returns kl_internal.needed_object[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select kl_internal.new_needed_object(
            p_config_path => needed.config_path,
            p_listed => needed.listed,
            p_id => object.id,
            p_path => object.path,
            p_address => object.address,
            p_dependencies => object.dependencies,
            p_mode => object.mode,
            p_reserve => case when needed.path is null then object.resource else object.address end,
            p_instances => count(*) filter (where object.deposed is null and needed.path is null)
                over (partition by needed.config_path, needed.within, needed.listed)
        )
        from unnest(p_blocks) as needed
        left join lateral kl_internal.needed_objects(
            p_state_id, needed.config_path, needed.within, needed.path
        ) as object on true
    );
end;
$$;

-- The current objects of the dependency p_config_path.
-- p_path: return only this instance; null for all.
-- p_within: return only the objects in this module instance; '' for all. If that module instance
-- has no such object, those of all module instances are returned.
create or replace function kl_internal.needed_objects(
    p_state_id    uuid,
    p_config_path text,
    p_within      text,
    p_path        text
)
returns table (
    id bigint, path text, address text, deposed text, dependencies uuid, mode text, module text,
    resource text
)
language sql stable
as $$
    select
        object.id, object.path, object.address, object.deposed, object.dependencies, object.mode,
        object.module, object.resource
    from (
        select object.*, place.is_inside, bool_or(place.is_inside) over () as any_inside
        from kl_internal.instances_of(p_state_id, p_config_path) as object
        cross join lateral (
            select p_within = '' or starts_with(object.module || '.', p_within || '.')
        ) as place (is_inside)
        where p_path is null or object.path = p_path
    ) as object
    where object.is_inside or not object.any_inside;
$$;

-- Return the module instance in which an object of p_module finds its dependency p_needed, or '' if
-- it could be any. p_calls: the module calls whose instances cannot read each other.
--
-- Example: if p_calls has module.app, then web in module.app["a"] needs only the db in
-- module.app["a"]. If p_calls lacks it, the result is '', because a value could come from
-- module.app["b"], through an output and an input.
create or replace function kl_internal.own_module(p_module text, p_needed text, p_calls text[])
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_calls = '{}' or p_module is null then
        return '';
    end if;
    return coalesce(kl_internal.first_modules(p_module, (
        select count(*)::integer
        from unnest(p_calls) as call (path)
        where starts_with(
                kl_internal.config_path(p_module) || kl_internal.path_dot(),
                call.path || kl_internal.path_dot()
            )
            and starts_with(p_needed, call.path || kl_internal.path_dot())
    )), '');
end;
$$;
