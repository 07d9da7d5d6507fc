-- The last step of scope expansion (scope_rows.sql): build the result rows, such as those to write
-- and to read. A row has a role, an address, its path (indexed form), its config_path (without
-- keys), the address to reserve, the reason why the scope may be incomplete, and a count of
-- instances. The functions share these parameters:
--
-- - p_items: the addresses in the request.
-- - p_nodes: the configuration's blocks and their dependencies, which the client describes in the
--   request's field config_nodes.
-- - p_blocks, p_selected: the described blocks and the stored objects that p_items select.
-- - p_needed: the objects that p_blocks and p_selected depend on.

-- A 'write' row for each stored object that the request selects for a change or for removal.
create or replace function kl_internal.written_rows(
    p_selected kl_internal.selected_object[],
    p_nodes    kl_internal.scope_node[]
)
returns setof kl_internal.scope_row
language sql stable
as $$
    select
        'write', selected.address, selected.path, selected.config_path, selected.reserve,
        -- Report unknown dependencies if the object has no stored dependency list, and the client
        -- has not described its block. A missing list does not prove that there are none.
        case
            when selected.deposed is null and selected.dependencies is null
                and not selected.is_removed
                and selected.config_path not in (
                    select node.config_path from unnest(p_nodes) as node
                )
                then 'unknown_dependencies'
        end,
        null::bigint
    from unnest(p_selected) as selected
    where selected.role <> 'read';
$$;

-- A 'read' row for each object of p_selected and p_needed that the client will not write.
create or replace function kl_internal.read_rows(
    p_selected kl_internal.selected_object[],
    p_needed   kl_internal.needed_object[],
    p_nodes    kl_internal.scope_node[]
)
returns setof kl_internal.scope_row
language sql stable
as $$
    select
        'read', object.address, object.path, object.config_path, object.reserve,
        -- Report a data source's dependencies as unknown, because Terraform does not store them.
        -- They are known in two cases:
        -- - The client describes the data source's block.
        -- - Another object's stored dependency list names the data source (listed). That list has
        --   indirect dependencies too, so it includes those of the data source.
        case
            when object.mode = 'data' and object.dependencies is null
                and not bool_or(object.listed) over (partition by object.id)
                and object.config_path not in (select node.config_path from unnest(p_nodes) as node)
                then 'unknown_dependencies'
        end,
        object.instances
    from (
        select
            selected.id, selected.address, selected.path, selected.config_path, selected.reserve,
            selected.mode, selected.dependencies, false as listed, null as instances
        from unnest(p_selected) as selected
        where not selected.is_written
        union all
        select
            needed.id, needed.address, needed.path, needed.config_path, needed.reserve,
            needed.mode, needed.dependencies, needed.listed, needed.instances
        from unnest(p_needed) as needed
        where needed.id is not null and needed.id not in (
            select written.id from unnest(p_selected) as written where written.is_written
        )
    ) as object;
$$;

-- The rows for addresses that are not in the state. The role is 'create' if the client will create
-- the address (is_new), and otherwise 'unknown'.
create or replace function kl_internal.absent_rows(
    p_items    kl_internal.scope_item[],
    p_nodes    kl_internal.scope_node[],
    p_blocks   kl_internal.selected_block[],
    p_selected kl_internal.selected_object[],
    p_needed   kl_internal.needed_object[]
)
returns setof kl_internal.scope_row
language sql stable
as $$
    with described as materialized (select node.config_path from unnest(p_nodes) as node),
    requested as materialized (select item.config_path from unnest(p_items) as item),
    absent (address, config_path, reason, is_new) as (
        select item.address, item.config_path, 'unknown_candidate', item.is_new
        from kl_internal.absent_items(p_items, p_nodes, p_blocks, p_selected) as item
        union all
        -- New blocks in a selected module.
        select kl_internal.path_address(block.config_path), block.config_path, null, true
        from unnest(p_blocks) as block
        where block.by_module and block.config_path not in (table requested)
            and block.config_path not in (
                select selected.config_path from unnest(p_selected) as selected
            )
        union all
        -- Dependencies that have no stored object. Skip those that the request names, because
        -- absent_items handles requested addresses.
        select
            kl_internal.path_address(needed.config_path), needed.config_path,
            'unresolved_dependency', needed.config_path in (table described)
        from unnest(p_needed) as needed
        where needed.id is null and needed.config_path not in (table requested)
    )
    select
        case when absent.is_new then 'create' else 'unknown' end, absent.address, null,
        absent.config_path, case when absent.is_new then absent.address end,
        case
            when not absent.is_new then absent.reason
            when absent.config_path not in (table described) then 'unknown_dependencies'
        end,
        null::bigint
    from absent;
$$;

-- The requested addresses that match no stored object. This omits addresses that the client has
-- declared as removed. It also omits modules that are new or have blocks in config_nodes, because
-- absent_rows reports their blocks instead. is_new: the client describes the address's block, or
-- declares an overlapping address as undeployed (not applied yet).
create or replace function kl_internal.absent_items(
    p_items    kl_internal.scope_item[],
    p_nodes    kl_internal.scope_node[],
    p_blocks   kl_internal.selected_block[],
    p_selected kl_internal.selected_object[]
)
returns table (address text, config_path text, is_new boolean)
language sql stable
as $$
    select item.address, item.config_path, judged.is_new
    from unnest(p_items) as item
    cross join lateral (
        select
            item.config_path in (select node.config_path from unnest(p_nodes) as node)
                or kl_internal.range_below(item.path) && (
                    select coalesce(range_agg(kl_internal.range_below(other.path)), '{}')
                    from unnest(p_items) as other where other.role = 'undeployed'
                ),
            kl_internal.range_below(item.path) && (
                select coalesce(range_agg(kl_internal.range_below(other.path)), '{}')
                from unnest(p_items) as other where other.role = 'removed'
            ),
            (item.address in (select block.module from unnest(p_blocks) as block)) is true
    ) as judged (is_new, is_removed, has_blocks)
    where item.role <> 'removed'
        and item.address not in (select selected.item from unnest(p_selected) as selected)
        and not judged.is_removed and not (item.is_module and (judged.is_new or judged.has_blocks));
$$;

-- The rows for addresses that the client has declared as removed, and for selectors that name a
-- file (file_hint). The response mentions them, but these rows reserve nothing.
create or replace function kl_internal.noted_rows(
    p_items     kl_internal.scope_item[],
    p_selectors json
)
returns setof kl_internal.scope_row
language sql stable
as $$
    select 'removed', item.address, null, item.config_path, null, null, null::bigint
    from unnest(p_items) as item
    where item.role = 'removed'
    union all
    select
        case when cardinality(p_items) > 0 then 'hint' else 'file' end, selector.value,
        null, null, null, 'file_hint', null
    from json_to_recordset(p_selectors) as selector (kind text, value text)
    where selector.kind = 'file_hint';
$$;
