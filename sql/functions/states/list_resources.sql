create or replace function kl.list_resources(
    p_state     text,
    p_addresses text[] default null,
    p_slice     text default ''
)
returns table (address text, deposed_key text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view', p_slice);
    v_slice kl_internal.slice_paths := kl_internal.find_slice(v_state.id, p_slice);
    v_paths kl_internal.paths := v_slice.writes + v_slice.reads + v_slice.seen;
    v_ids   bigint[];
begin
    perform kl_internal.find_clear_version(v_state, 'current');
    if p_addresses is not null then
        v_ids := kl_internal.require_objects(v_state.id, p_addresses);
    end if;
    return query
    select o.address, o.deposed
    from kl_internal.objects as o
    where o.state_id = v_state.id and o.closed_no is null and not starts_with(o.address, 'output.')
        and (v_ids is null or o.id = any (v_ids)) and v_paths @> o.path
    order by o.path;
end;
$$;

comment on function kl.list_resources(text, text[], text) is
'List the addresses of all resource objects of a state, or of those below the given addresses.

p_addresses: instances, resources or modules. To see attributes, use kl.resources_at. p_slice: only
objects of this slice.
Raises: KL001, KL002 (encrypted by the client), KL004, KL101, KL102, KL201, KL203, KL205, KL206.
Tags: analysts, report.';
