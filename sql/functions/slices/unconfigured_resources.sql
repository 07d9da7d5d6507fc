create or replace function kl.unconfigured_resources(
    p_state     text,
    p_addresses text[],
    p_slice     text default ''
)
returns table (address text, providers text[], create_before_destroy boolean, dependents text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
    -- If the caller's grant is limited to a slice, list only the dependents inside that slice.
    v_limited  boolean := (kl_internal.find_place(p_state, 'state:read', p_slice)).slice
        is not null;
begin
    perform kl_internal.refuse_encrypted(kl_internal.current_version(v_state_id));
    return query
    with missing as materialized (
        select b.digest, b.config_path, b.provider
        from kl_internal.blocks as b
        where b.state_id = v_state_id and b.mode = 'managed' and b.config_path not in (
            select kl_internal.address_path(a.address) from unnest(p_addresses) as a (address)
        )
    )
    select
        kl_internal.path_address(m.config_path),
        array_agg(distinct coalesce(o.provider, m.provider)),
        bool_or(kl_internal.projected(o.body) @> '{"create_before_destroy": true}'),
        array(
            select d.address
            from unnest(kl_internal.list_dependents(v_state_id, m.config_path)) as d (address)
            where not v_limited or v_paths @> kl_internal.address_path(d.address)
        )
    from missing as m
    cross join lateral (
        select o.provider, o.body
        from kl_internal.objects as o
        where o.state_id = v_state_id and o.block = m.digest and o.closed_no is null
            and v_paths @> o.path
        offset 0  -- forces an index lookup for each block, whatever the row estimates
    ) as o
    group by m.config_path
    order by m.config_path;
end;
$$;

comment on function kl.unconfigured_resources(text, text[], text) is
'Find the resources that are in a state, but no longer in its configuration.

p_addresses: the resources in the configuration, without instance keys. providers: the provider
addresses that the state records for the resource. create_before_destroy: whether it was applied
with that setting. dependents: the resources that depended on it when they were last written.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- The other resources whose stored dependencies include the resource p_config_path.
create or replace function kl_internal.list_dependents(p_state_id uuid, p_config_path text)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct kl_internal.path_address(b.config_path)
        from (
            select d.digest
            from kl_internal.dependency_sets as d
            where d.state_id = p_state_id and p_config_path = any (d.config_paths)
            offset 0  -- find the few lists first, then their objects by index
        ) as d
        cross join lateral (
            select distinct o.block
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.dependencies = d.digest and o.closed_no is null
        ) as o
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
        where b.config_path <> p_config_path
        order by 1
    );
$$;
