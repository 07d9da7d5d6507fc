create or replace function kl.slice_members(
    p_state     text,
    p_slice     text default null,
    p_addresses text[] default null
)
returns table (address text, slice text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_paths    kl_internal.paths := kl_internal.all_paths();
begin
    perform kl_internal.refuse_encrypted(kl_internal.current_version(v_state_id));
    if p_addresses is not null then
        perform kl_internal.require_addresses(p_addresses, '/addresses/%s');
        v_paths := kl_internal.paths_below(p_addresses);
    end if;
    return query
    select object.address, owner.slice
    from kl_internal.slice_owners(v_state_id) as owner
    cross join lateral kl_internal.open_objects(v_state_id, v_paths) as object
    where owner.slice = coalesce(p_slice, owner.slice)
        and owner.paths @> kl_internal.config_path(object.address)
    group by object.address, owner.slice
    order by min(object.path);
end;
$$;

comment on function kl.slice_members(text, text, text[]) is
'List the instances and outputs of a state, each with its permanent slice.

p_slice: only those of this slice. p_addresses: only those at or below these addresses. A state
without permanent slices has no rows.
Raises: KL001, KL002, KL004, KL101, KL102, KL201, KL206.
Tags: private.';
