-- The rule: the scope of a change consists of the objects that the client selects, and everything
-- that they depend on, directly or indirectly. The client may write the selected objects, and may
-- only read their dependencies. Dependents are not included.
--
-- Dependencies come from the state, and from the client's description of its configuration. A
-- dependency whose block is in neither is reported, and the scope is rated unsafe. A dependency
-- whose block is only in the configuration has yet to be created, so it is reserved for writing.
--
-- Example: dns depends on web, web on subnet, and subnet on vpc. The client selects web.
--
--     write  web
--     read   subnet, vpc
--
--     confidence  when
--     safe        the scope is complete, as here
--     widened     it is complete, but may be too large. If subnet has three instances, all are
--                 read, because Terraform stores dependencies without instance keys.
--     unsafe      it may be incomplete, as when vpc is neither in the state nor in the description
--
-- Expansion takes no lock and changes nothing. The client then reserves what the response proposes.
-- scope_rows.sql computes the scope, and this file turns its rows into the protocol's response.

create or replace function kl.expand_scope(
    p_state          text,
    p_selectors      json default '[]',
    p_client_context json default '{}',
    p_require_safe   boolean default false,
    p_slice          text default ''
)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state    kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
    v_current  kl_internal.state_versions%rowtype := kl_internal.current_version(v_state.id);
    v_contract json;
begin
    perform kl_internal.refuse_encrypted(v_current);
    perform kl_internal.require_permanent_slice(v_state.id, p_slice);
    perform kl_internal.limit_addresses(
        json_array_length(field.value), '/client_context/' || field.key
    )
    from json_each(p_client_context) as field
    where json_typeof(field.value) = 'array';
    v_contract := kl_internal.scope_contract(
        v_state.id, coalesce(p_selectors, '[]'), coalesce(p_client_context, '{}')
    );
    if p_require_safe and v_contract ->> 'confidence' <> 'safe' then
        raise exception using
            errcode = 'KL401',
            message = format(
                'the scope is %s: %s', v_contract ->> 'confidence', v_contract #>> '{notes,0}'
            ),
            detail = json_build_object(
                'confidence', v_contract -> 'confidence', 'notes', v_contract -> 'notes',
                'missing', v_contract -> 'unknown_missing_from_state',
                'culprits', v_contract -> 'culprits'
            );
    end if;
    return json_build_object(
        'state', kl_internal.full_name(v_state.id), 'state_id', v_state.id,
        'serial', v_current.serial,
        'version_id', v_current.id, 'contract_source', 'backend_authoritative',
        'scope_contract', v_contract,
        -- The protocol's specification repeats these fields of scope_contract at the top level.
        'fetch_addresses', v_contract -> 'fetch_addresses',
        'realized_write_closure', v_contract -> 'write_addresses',
        'realized_read_closure', v_contract -> 'read_addresses',
        'missing_from_state', v_contract -> 'missing_from_state',
        'undeployed_candidates', v_contract -> 'undeployed_candidates',
        'unknown_missing_from_state', v_contract -> 'unknown_missing_from_state',
        'reservation_candidates', v_contract -> 'reservation_candidates',
        'confidence', v_contract -> 'confidence', 'notes', v_contract -> 'notes'
    );
end;
$$;

comment on function kl.expand_scope(text, json, json, boolean, text) is
'Compute the scope of a change: the addresses that it writes, reads and must reserve.

p_selectors: [{"kind": "resource_address" or "module_prefix", "value": ADDRESS}]. p_client_context:
a description of the client''s configuration; docs/reference/http-api.md lists its fields and those
of the response. confidence: safe, widened (perhaps more than needed), or unsafe (perhaps
incomplete; the field culprits says why). p_require_safe: raise an error unless confidence is safe.
p_slice: a permanent slice that must exist. It does not limit the result.
Raises: KL001, KL002, KL004, KL101, KL102, KL201, KL205, KL206, KL401.
Tags: public.';

-- Build the response's field scope_contract: group the rows of scope_rows into lists of addresses,
-- and rate the confidence.
create or replace function kl_internal.scope_contract(
    p_state_id  uuid,
    p_selectors json,
    p_context   json
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        with scope as materialized (
            select entry.* from kl_internal.scope_rows(p_state_id, p_selectors, p_context) as entry
        ),
        objects as materialized (
            select distinct scope.role, scope.path, scope.address
            from scope
            where scope.role in ('write', 'read')
        ),
        stored as (
            select
                json_agg(object.address order by object.role desc, object.path) as fetched,
                json_agg(object.address order by object.path)
                    filter (where object.role = 'write') as written,
                json_agg(object.address order by object.path)
                    filter (where object.role = 'read') as read
            from objects as object
        ),
        -- The addresses that the response reports as new, unknown or removed.
        declared as (
            select
                json_agg(entry.address order by entry.address)
                    filter (where entry.role in ('create', 'unknown')) as missing,
                json_agg(entry.address order by entry.address)
                    filter (where entry.role = 'create') as created,
                json_agg(entry.address order by entry.address)
                    filter (where entry.role = 'unknown') as unknown,
                json_agg(entry.address order by entry.address)
                    filter (where entry.role = 'removed') as removed
            from (
                select distinct scope.role, scope.address from scope where scope.path is null
            ) as entry
        ),
        to_reserve as (
            select
                scope.reserve as address,
                case scope.role when 'read' then 'read' else 'write' end as mode,
                min(scope.path) as path
            from scope
            where scope.reserve is not null
            group by 1, 2
        ),
        -- The rows that make the scope unsafe. One case is a file_hint selector, which names a
        -- configuration file: the state does not record which resources a file declares. If the
        -- request also has addresses, that selector's row has the role 'hint', and only produces a
        -- note.
        culprits as (
            select jsonb_build_object('address', scope.address, 'reason', scope.reason) as culprit
            from scope
            where scope.reason is not null and scope.role <> 'hint'
        ),
        notes as (
            select distinct
                kl_internal.scope_note(
                    scope.reason, scope.address, scope.config_path, scope.instances
                ) as note,
                scope.reason is null as is_wide
            from scope
            where scope.reason is not null or scope.instances > 1
        )
        select json_build_object(
            'fetch_addresses', coalesce(stored.fetched, '[]'),
            'write_addresses', coalesce(stored.written, '[]'),
            'read_addresses', coalesce(stored.read, '[]'),
            'config_required_nodes', coalesce(declared.created, '[]'),
            'removed_config_nodes', coalesce(declared.removed, '[]'),
            'missing_from_state', coalesce(declared.missing, '[]'),
            'undeployed_candidates', coalesce(declared.created, '[]'),
            'unknown_missing_from_state', coalesce(declared.unknown, '[]'),
            'reservation_candidates', (
                select coalesce(json_agg(
                    json_build_object('address_glob', to_reserve.address, 'mode', to_reserve.mode)
                    order by to_reserve.mode desc, to_reserve.path nulls last, to_reserve.address
                ), '[]')
                from to_reserve
            ),
            'confidence', case
                when exists (select from culprits) then 'unsafe'
                when exists (select from notes where notes.is_wide) then 'widened'
                else 'safe'
            end,
            'notes', array(
                select notes.note from notes order by notes.is_wide, notes.note limit 50
            ),
            'culprits', (select coalesce(json_agg(distinct culprits.culprit), '[]') from culprits)
        )
        from stored
        cross join declared
    );
end;
$$;

-- The note that tells the user why a row makes the scope unsafe. If p_reason is null, the note says
-- why the row widens the scope. Inlined.
create or replace function kl_internal.scope_note(
    p_reason      text,
    p_address     text,
    p_config_path text,
    p_instances   bigint
)
returns text
language sql stable
as $$
    select case p_reason
        when 'unknown_candidate' then format(
            '%s is not in the state: name it in undeployed_config_candidates if it is new, '
                'or in removed_config_candidates if it is gone', p_address
        )
        when 'unresolved_dependency' then format(
            'the scope depends on %s, which is not in the state: send its block in '
                'config_nodes, or name it in removed_config_candidates if it is gone', p_address
        )
        when 'unknown_dependencies' then format(
            'the dependencies of %s are unknown: send its block in config_nodes', p_address
        )
        when 'file_hint' then format(
            'a state does not record which resources are in the file %s: select addresses '
                'or modules', p_address
        )
        else format(
            '%s: all %s instances are in the scope, since stored dependencies have no '
                'instance keys', kl_internal.path_address(p_config_path), p_instances
        )
    end;
$$;
