create or replace function kl.stored_providers(p_state text, p_slice text default '')
returns table (provider text, blocks text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_slice    kl_internal.slice_paths := kl_internal.find_slice(v_state_id, p_slice);
    v_paths    kl_internal.paths := v_slice.writes + v_slice.seen;
begin
    perform kl_internal.refuse_encrypted(kl_internal.current_version(v_state_id));
    return query
    select
        coalesce(o.provider, b.provider),
        array_agg(distinct kl_internal.path_address(b.config_path))
    from (
        select distinct o.block, o.provider from kl_internal.open_objects(v_state_id, v_paths) as o
    ) as o
    cross join lateral kl_internal.block_of(v_state_id, o.block) as b
    where b.mode = 'managed'
    group by 1;
end;
$$;

comment on function kl.stored_providers(text, text) is
'List the provider configurations that the state names, each with its resource blocks.

p_slice: list only the resources that this slice may write, or sees without a lock.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';
