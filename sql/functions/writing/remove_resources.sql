create or replace function kl.remove_resources(
    p_state     text,
    p_addresses text[],
    p_apply     boolean default false,
    p_slice     text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state      kl_internal.states%rowtype := kl_internal.lock_for_operation(p_state, p_apply);
    v_removed    bigint[] := kl_internal.require_objects(v_state.id, p_addresses);
    v_dependents bigint[] := kl_internal.dependents_of(v_state.id, v_removed);
begin
    return kl_internal.finish_operation(v_state, 'remove', v_removed, p_apply, jsonb_build_object(
        'objects', kl_internal.list_objects(v_state.id, v_removed),
        'dependents', kl_internal.list_objects(v_state.id, v_dependents),
        'warnings', case when v_dependents = '{}' then '[]' else jsonb_build_array(
            'dependents that still list a removed address: ' || cardinality(v_dependents)
        ) end
    ), p_slice => p_slice);
end;
$$;

comment on function kl.remove_resources(text, text[], boolean, text) is
'Remove resources from a state. Real infrastructure is not changed.

p_addresses: instances, resources or modules. Without a key, an address means all instances. All
addresses are removed atomically, in one version. Without p_apply this is a dry run, and the
permission state:read is enough.
p_slice: the caller''s slice. A warning names the removed objects that belong to other slices.
Locks: state row. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL203, KL205, KL206,
KL301, KL303.
Tags: public.';

-- The IDs of the current objects at or below the addresses. Each address must match an object.
-- Raises: KL001, KL004, KL203.
create or replace function kl_internal.require_objects(p_state_id uuid, p_addresses text[])
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_ids     bigint[];
    v_found   text[];
    v_missing text[];
begin
    perform kl_internal.require_addresses(p_addresses, '/addresses/%s');
    if p_addresses = '{}' then
        raise exception using
            errcode = 'KL001', message = 'at least one address is required',
            detail = json_build_object('pointer', '/addresses');
    end if;
    select array_agg(distinct o.id), array_agg(distinct o.name) into v_ids, v_found
    from kl_internal.objects_below(p_state_id, p_addresses) as o;
    v_missing := array(select unnest(p_addresses) except select unnest(v_found) order by 1);
    if v_missing <> '{}' then
        raise exception using
            errcode = 'KL203', message = format('the state does not have %s', v_missing[1]),
            detail = json_build_object('addresses', v_missing);
    end if;
    return v_ids;
end;
$$;
