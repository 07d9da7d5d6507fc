-- Read the JSON of a request to expand a scope, as the rows that scope_rows.sql starts from.
--
-- An item is a requested address with its role: the selector {"kind": "module_prefix", "value":
-- "module.db"} gives the item (write, module.db). A node is a block of the configuration with one
-- dependency: {"address": "a.x", "dependencies": ["b.y"]} gives the node (a.x, b.y).

-- The addresses in the request, each with its role: write, read, undeployed (not applied yet) or
-- removed (no longer in the configuration). Raises: KL001, KL004.
create or replace function kl_internal.scope_items(p_selectors json, p_context json)
returns table (role text, address text)
language plpgsql stable
rows 10  -- with a higher estimate, the planner expects joins of millions of objects
set search_path = pg_catalog, pg_temp
as $$
#variable_conflict use_column
declare
    v_list record;
begin
    -- Validate the selectors. A file_hint has a file name, which would fail, so substitute a valid
    -- address for it. Removing it would shift the array index that an error reports.
    perform kl_internal.require_addresses(
        array_agg(
            case when selector.kind = 'file_hint' then 'module.none' else selector.value end
            order by selector.no
        ),
        '/selectors/%s/value'
    )
    from rows from (json_to_recordset(p_selectors) as (kind text, value text)) with ordinality
        as selector (kind, value, no);
    return query
    select 'write', selector.value
    from json_to_recordset(p_selectors) as selector (kind text, value text)
    where selector.kind <> 'file_hint';

    for v_list in
        select list.role, list.member, array(
            select json_array_elements_text(case json_typeof(p_context -> list.member)
                when 'array' then p_context -> list.member
            end)
        ) as addresses
        from (
            values
                ('write', 'explicit_write_candidates'), ('read', 'explicit_read_candidates'),
                ('undeployed', 'undeployed_config_candidates'),
                ('removed', 'removed_config_candidates')
        ) as list (role, member)
    loop
        perform kl_internal.require_addresses(
            v_list.addresses, '/client_context/' || v_list.member || '/%s'
        );
        return query select v_list.role, unnest(v_list.addresses);
    end loop;
end;
$$;

-- One row for each resource in the client's configuration and each of its dependencies (target). A
-- resource without dependencies has one row, with a null target.
create or replace function kl_internal.config_nodes(p_nodes json)
returns table (config_path text, target text)
language sql immutable
rows 10  -- with a higher estimate, the planner expects joins of millions of objects
set search_path = pg_catalog, pg_temp
as $$
    select distinct
        kl_internal.config_path(node.address), kl_internal.config_path(dependency.address)
    from json_to_recordset(p_nodes) as node (address text, dependencies json)
    left join lateral json_array_elements_text(node.dependencies) as dependency (address) on true;
$$;

-- Return the module calls that the client declares self-contained, as paths without keys. A call is
-- self-contained if none of its inputs depends on its own outputs, so its instances cannot read
-- each other. A nested call is returned only if all enclosing calls are self-contained too, because
-- a value could enter through another instance of an enclosing module.
create or replace function kl_internal.self_contained_calls(p_calls json)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with calls as (
        select distinct kl_internal.config_path(call.address) as path
        from json_to_recordset(p_calls) as call (address text, self_contained boolean)
        where call.self_contained
    )
    select array(
        select call.path
        from calls as call
        -- All enclosing calls are self-contained if the call's nesting depth equals the number of
        -- self-contained calls around it, including itself.
        where regexp_count(call.path, format('(^|%1$s)module%1$s', kl_internal.path_dot())) = (
            select count(*)
            from calls as enclosing
            where starts_with(
                call.path || kl_internal.path_dot(), enclosing.path || kl_internal.path_dot()
            )
        )
    );
$$;
