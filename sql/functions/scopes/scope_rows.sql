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

-- role: write or read for a stored object. Otherwise create (a new resource), removed, unknown,
--     hint (a selected file, beside addresses) or file (only files are selected).
-- reserve: the address to reserve for the row.
-- reason: why the row may leave the scope incomplete, or null.
-- instances: how many instances of a dependency are included, where one may be enough.
create or replace function kl_internal.scope_rows(p_state_id uuid, p_selectors json, p_context json)
returns table (
    role text, address text, path text, config_path text, reserve text, reason text,
    instances bigint
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
#variable_conflict use_column
declare
    v_calls text[] := kl_internal.self_contained_calls(p_context -> 'module_calls');
begin
    return query
    with recursive
    -- Step 1: read the request (scope_request.sql). An item's role is write, read, undeployed or
    -- removed.
    items as materialized (
        select
            item.role, item.address, kl_internal.address_path(item.address) as path,
            kl_internal.config_path(item.address) as config_path,
            kl_internal.is_module(item.address) as is_module
        from kl_internal.scope_items(p_selectors, p_context) as item
    ),
    nodes as materialized (
        select node.* from kl_internal.config_nodes(p_context -> 'config_nodes') as node
    ),

    -- Step 2: find what the items select: blocks of the configuration, and objects of the state.
    selected_blocks as materialized (
        select distinct
            block.config_path, item.is_module as by_module,
            case
                when item.is_module then item.address
                else (kl_internal.parse_address(item.address)).module
            end as module
        from items as item
        cross join lateral (
            select item.config_path where item.config_path in (select nodes.config_path from nodes)
            union all
            select node.config_path
            from nodes as node
            where item.is_module
                and starts_with(node.config_path, item.config_path || kl_internal.path_dot())
        ) as block
        where item.role <> 'removed'
    ),
    selected as materialized (
        select
            item.role, item.address as item, object.id, object.path, object.address, object.deposed,
            object.dependencies, block.config_path, block.mode, block.module,
            -- Several items may select one object.
            bool_or(item.role <> 'read') over (partition by object.id) as is_written,
            bool_or(item.role = 'removed') over (partition by object.id) as is_removed,
            -- If the item is one module instance, each resource in it is reserved. Otherwise the
            -- item itself is, because without a key it also means new instances.
            case
                when starts_with(object.path, item.path || kl_internal.path_dot()) then
                    kl_internal.block_address(block.module, block.mode, block.type, block.name)
                else item.address
            end as reserve
        from items as item
        join kl_internal.covered_ranges(
            p_state_id, array(select distinct items.address from items)
        ) as covered on covered.address = item.address
        cross join lateral (
            select object.*
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.closed_no is null
                and object.path >= lower(covered.range) and object.path < upper(covered.range)
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    ),

    -- Step 3: follow the dependencies. UNION drops repeated rows, so a cycle ends the recursion.
    -- within and path narrow a dependency to one module instance or one instance, if that is known.
    -- listed says that it comes from a stored list, and not from a node.
    needed (config_path, within, path, listed) as (
        (
            select
                need.config_path, kl_internal.own_module(list.module, need.config_path, v_calls),
                need.path, true
            from (
                select distinct selected.dependencies, selected.module
                from selected
                where selected.deposed is null
            ) as list
            cross join lateral kl_internal.list_needs(p_state_id, list.dependencies) as need
            union
            select
                node.target, kl_internal.own_module(block.module, node.target, v_calls), null, false
            from selected_blocks as block
            join nodes as node on node.config_path = block.config_path
            where node.target is not null
        )
        union
        -- The same two sources again, for each dependency of the previous round.
        select indirect.*
        from needed
        cross join lateral (
            select
                need.config_path, kl_internal.own_module(list.module, need.config_path, v_calls),
                need.path, true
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
                node.target, kl_internal.own_module(needed.within, node.target, v_calls),
                null, false
            from nodes as node
            where node.config_path = needed.config_path and node.target is not null
        ) as indirect
    ),

    -- Step 4: find the objects of each dependency. If it has none, its row has a null id.
    resolved as materialized (
        select
            needed.config_path, needed.path as exact_path, needed.listed, object.*,
            written.id is not null as is_written,
            count(*) filter (where object.deposed is null and needed.path is null)
                over (partition by needed.config_path, needed.within, needed.listed) as instances
        from needed
        left join lateral kl_internal.needed_objects(
            p_state_id, needed.config_path, needed.within, needed.path
        ) as object on true
        left join (
            select distinct selected.id from selected where selected.is_written
        ) as written on written.id = object.id
    ),
    only_read as (
        select object.*, bool_or(object.listed) over (partition by object.id) as is_listed
        from (
            select
                selected.id, selected.address, selected.path, selected.config_path,
                selected.reserve, selected.mode, selected.dependencies, false as listed,
                null as instances
            from selected
            where not selected.is_written
            union all
            select
                resolved.id, resolved.address, resolved.path, resolved.config_path,
                case when resolved.exact_path is null then resolved.resource
                    else resolved.address
                end,
                resolved.mode, resolved.dependencies, resolved.listed, resolved.instances
            from resolved
            where resolved.id is not null and not resolved.is_written
        ) as object
    ),

    -- Step 5: collect the addresses that the state lacks. is_new: the client will create it.
    -- is_explained: it was removed, or other rows stand for it, so it needs no row of its own.
    absent as materialized (
        -- Items that select no object.
        select
            item.address, item.config_path, 'unknown_candidate' as reason,
            item.config_path in (select nodes.config_path from nodes)
                or kl_internal.range_below(item.path) && (
                    select coalesce(range_agg(kl_internal.range_below(other.path)), '{}')
                    from items as other where other.role = 'undeployed'
                ) as is_new,
            item.is_module
                and (item.address in (select block.module from selected_blocks as block)) is true
                or kl_internal.range_below(item.path) && (
                    select coalesce(range_agg(kl_internal.range_below(other.path)), '{}')
                    from items as other where other.role = 'removed'
                ) as is_explained,
            item.is_module
        from items as item
        where item.role <> 'removed' and item.address not in (select selected.item from selected)
        union all
        -- New blocks in a selected module.
        select
            kl_internal.path_address(block.config_path), block.config_path, null as reason,
            true as is_new, false as is_explained, false as is_module
        from selected_blocks as block
        where block.by_module and block.config_path not in (
            select selected.config_path from selected union select items.config_path from items
        )
        union all
        -- Dependencies without an object.
        select
            kl_internal.path_address(resolved.config_path), resolved.config_path,
            'unresolved_dependency' as reason,
            resolved.config_path in (select nodes.config_path from nodes) as is_new,
            resolved.config_path in (select items.config_path from items) as is_explained,
            false as is_module
        from resolved
        where resolved.id is null
    )

    -- Step 6: the rows of each role.
    select
        'write', selected.address, selected.path, selected.config_path, selected.reserve,
        -- Without a stored list, only a node can prove that the object has no dependencies.
        case
            when selected.deposed is null and selected.dependencies is null
                and not selected.is_removed
                and selected.config_path not in (select nodes.config_path from nodes)
                then 'unknown_dependencies'
        end as reason,
        null::bigint as instances
    from selected
    where selected.role <> 'read'
    union all
    select
        'read', object.address, object.path, object.config_path, object.reserve,
        -- Terraform does not store what a data source depends on. But a stored list that names the
        -- data source also has those indirect dependencies.
        case
            when object.mode = 'data' and object.dependencies is null and not object.is_listed
                and object.config_path not in (select nodes.config_path from nodes)
                then 'unknown_dependencies'
        end as reason,
        object.instances
    from only_read as object
    union all
    select
        case when absent.is_new then 'create' else 'unknown' end, absent.address, null as path,
        absent.config_path, case when absent.is_new then absent.address end as reserve,
        case
            when not absent.is_new then absent.reason
            when absent.config_path not in (select nodes.config_path from nodes)
                then 'unknown_dependencies'
        end as reason,
        null as instances
    from absent
    where not absent.is_explained and not (absent.is_module and absent.is_new)
    union all
    select 'removed', item.address, null, item.config_path, null, null, null
    from items as item
    where item.role = 'removed'
    union all
    select
        case when exists (select from items) then 'hint' else 'file' end, selector.value,
        null, null, null, 'file_hint' as reason, null
    from json_to_recordset(p_selectors) as selector (kind text, value text)
    where selector.kind = 'file_hint';
end;
$$;

-- The objects of a resource that something depends on. p_within, p_path: the module instance or the
-- instance that is meant, if that is known. If that module has none, all of them count.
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

-- The module instance in which an object of p_module finds the block p_needed, or '' for any. If
-- the call module.app is self-contained, then web in module.app["a"] needs only the db in
-- module.app["a"]. Otherwise a value could come from module.app["b"], through an output and an
-- input.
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
