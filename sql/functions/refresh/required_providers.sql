create or replace function kl.required_providers(
    p_state   text,
    p_version text default 'current',
    p_slice   text default ''
)
returns table (
    provider text, types text[], objects bigint[], config jsonb, lost bigint[], version text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
    v_no    bigint := kl_internal.find_version(v_state, p_version);
    v_paths kl_internal.paths := (kl_internal.find_slice(v_state.id, p_slice)).writes;
begin
    return query
    select p.provider, p.types, p.objects, c.config, p.lost, recorded.version
    from (
        select
            coalesce(o.provider, b.provider, '') as provider,
            array_agg(distinct b.type) as types,
            coalesce(array_agg(o.id order by o.path) filter (where not o.is_lost), '{}') as objects,
            coalesce(array_agg(o.id order by o.path) filter (where o.is_lost), '{}') as lost
        from (
            select stored.*, false as is_lost
            from kl_internal.objects_at(v_state.id, v_no, v_paths) as stored
            union all
            select removed.*, false
            from kl_internal.removed_imports(v_state.id, v_no, v_paths) as removed
            union all
            select gone.*, true
            from kl_internal.lost_objects(v_state.id, v_no, v_paths) as gone
        ) as o
        join kl_internal.blocks as b
            on b.state_id = o.state_id and b.digest = o.block and b.mode = 'managed'
        group by coalesce(o.provider, b.provider, '')
    ) as p
    left join lateral kl_internal.find_config(v_state.id, p.provider) as c on true
    left join lateral kl_internal.recorded_version(v_state.id, p_slice, p.provider) as recorded
        on true
    order by p.provider collate "C";
end;
$$;

comment on function kl.required_providers(text, text, text) is
'List the providers that a refresh of a state needs, with their stored configuration.

provider: the full address. objects: the row IDs to pass to kl.refresh_page, in the order of their
addresses.
For a mirrored state, they include the imported objects that refreshes have removed.
config: null if none is stored. lost: the objects that refreshes have removed from any other state,
and whose deletion is still listed as drift. Read them, too: see p_returned of kl.commit_refresh.
version: the provider''s version in the lock file that was last recorded for the state, or null.
p_slice: only the objects of this slice.
Raises: KL001, KL002, KL101, KL102, KL201, KL202, KL205, KL206.
Tags: private.';

-- The version of a provider in the latest lock file that kl has seen, preferably in the root module
-- of p_slice. A refresh's record counts like an apply's, because that refresh has stored objects
-- with its version. No row if no record has the provider. Inlined.
create or replace function kl_internal.recorded_version(
    p_state_id uuid,
    p_slice    text,
    p_provider text
)
returns table (version text)
language sql stable rows 1
as $$
    select locked.version
    from (
        select applied.slice, applied.providers, applied.recorded_at
        from kl_internal.inventories as applied
        where applied.state_id = p_state_id
        union all
        select seen.slice, seen.providers, seen.recorded_at
        from kl_internal.checkouts as seen
        where seen.state_id = p_state_id
    ) as root
    cross join lateral jsonb_each_text(root.providers) as locked (source, version)
    where kl_internal.common_name(locked.source) = kl_internal.provider_source(p_provider)
    order by root.slice <> p_slice, root.recorded_at desc
    limit 1;
$$;

create or replace function kl.refresh_page(p_state text, p_objects bigint[])
returns table (id bigint, address text, deposed text, resource json)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    return query
    select
        o.id, o.address, o.deposed,
        kl_internal.resource_text(b, kl_internal.instance_text(
            o.index_key, o.deposed, o.provider, d.dependencies, d.depends_on, o.body
        ))::json
    from kl_internal.objects as o
    join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block
    left join kl_internal.dependency_sets as d
        on d.state_id = o.state_id and d.digest = o.dependencies
    where o.state_id = v_state_id and o.id = any (p_objects)
    order by o.path;
end;
$$;

comment on function kl.refresh_page(text, bigint[]) is
'Read a page of objects for a refresh, each as a state document resource with one instance.

p_objects: row IDs from kl.required_providers. Nothing is masked, so this needs the permission to
write the state.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';
