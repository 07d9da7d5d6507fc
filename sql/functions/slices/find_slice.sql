-- A slice is a subset of a state that Terraform uses as a separate state. A permanent slice has its
-- own configuration, and a temporary slice serves one scoped plan. The whole state is treated as a
-- slice that covers all paths, so it shares the slices' code for reading, writing and locking.

-- Return the paths (addresses in their indexed form) that a slice covers now, in four sets:
--
-- - writes: what the slice may change. If p_slice is '', this is the whole state.
-- - reads: the dependencies of writes.
-- - seen: what only the slice's outputs depend on.
-- - taken: for a permanent slice, what the other permanent slices own, apart from "rest".
--
-- writes includes the blocks that joined the slice automatically (slices.made). The slice of a plan
-- may omit some instances of its blocks (slices.hidden). They are not in writes, reads or seen.
--
-- Raises: KL002, KL205.
create or replace function kl_internal.find_slice(p_state_id uuid, p_slice text)
returns kl_internal.slice_paths
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_slice  kl_internal.slices%rowtype;
    -- The multirange {(,)} has no bounds, so it covers every path.
    v_paths  kl_internal.slice_paths := kl_internal.new_slice_paths(p_writes => '{(,)}');
    v_hidden kl_internal.paths;
begin
    if p_slice = '' then
        return v_paths;
    end if;
    v_slice := kl_internal.require_slice(p_state_id, p_slice);
    perform kl_internal.refuse_encrypted(kl_internal.current_version(p_state_id));
    v_paths.writes := kl_internal.instance_paths(p_state_id, v_slice.writes || v_slice.made);
    if v_slice.permanent then
        v_paths.taken := kl_internal.instance_paths(p_state_id, array(
            select unnest(s.writes || s.made)
            from kl_internal.slices as s
            where s.state_id = p_state_id and s.permanent and s.name not in ('rest', p_slice)
        ));
    end if;
    if p_slice = 'rest' then
        v_paths.writes := '{(,)}' - v_paths.taken;
    end if;
    v_paths.reads := kl_internal.instance_paths(p_state_id, v_slice.reads) - v_paths.writes;
    v_paths.seen := kl_internal.instance_paths(p_state_id, v_slice.seen)
        - v_paths.writes - v_paths.reads;
    if v_slice.hidden <> '{}' then
        v_hidden := kl_internal.paths_below(v_slice.hidden);
        v_paths.writes := v_paths.writes - v_hidden;
        v_paths.reads := v_paths.reads - v_hidden;
        v_paths.seen := v_paths.seen - v_hidden;
    end if;
    return v_paths;
end;
$$;

create or replace function kl_internal.require_slice(p_state_id uuid, p_slice text)
returns kl_internal.slices
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_slice kl_internal.slices%rowtype;
begin
    select s.* into v_slice
    from kl_internal.slices as s
    where s.state_id = p_state_id and s.name = p_slice;
    if not found then
        raise exception using
            errcode = 'KL205', detail = json_build_object('slice', p_slice),
            message = format('slice "%s" not found; create it first: kl slice create', p_slice);
    end if;
    return v_slice;
end;
$$;

-- The paths that a slice's lock reserves. A temporary slice also reserves the stored dependencies
-- of its writable objects for reading. A permanent slice does not need to, because its
-- configuration refers to nothing outside the slice.
create or replace function kl_internal.lock_paths(p_state_id uuid, p_slice text)
returns kl_internal.slice_paths
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths  kl_internal.slice_paths := kl_internal.find_slice(p_state_id, p_slice);
    v_slice  kl_internal.slices%rowtype;
    v_needed kl_internal.paths;
begin
    if p_slice <> '' and not (kl_internal.require_slice(p_state_id, p_slice)).permanent then
        v_slice := kl_internal.require_slice(p_state_id, p_slice);
        v_needed := kl_internal.config_instances(
            p_state_id, kl_internal.whole_dependencies(p_state_id, v_paths.writes, v_slice.reads)
        );
        -- Do not reserve the instances that the plan does not read, such as a.b["y"] if it reads
        -- only a.b["x"]. kl.narrow_slice has recorded them in unread_keys.
        v_needed := v_needed - coalesce(v_slice.unread_keys, '{}');
        v_paths.reads := v_paths.reads + v_needed - v_paths.writes;
        -- Outputs are not locked, because concurrent applies share them. withhold_outputs.sql
        -- writes an output only if its inputs are unchanged.
        v_paths.writes := v_paths.writes - kl_internal.paths_below('{output}');
    end if;
    return v_paths;
end;
$$;

-- Return the stored dependencies of the objects in p_writes that a lock must reserve in all module
-- instances, as paths without instance keys. p_reads: the addresses that the slice reads.
--
-- Example: an object in module.m["a"] has the stored dependency module.m.x.y, because Terraform
-- stores no keys. If the configuration shows that the object reads only its own module instance,
-- the client puts module.m["a"].x.y in p_reads. The result then omits module.m.x.y, unless an
-- object of p_writes outside module.m["a"] also depends on it.
create or replace function kl_internal.whole_dependencies(
    p_state_id uuid,
    p_writes   kl_internal.paths,
    p_reads    text[]
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        with narrowed as materialized (
            select
                kl_internal.config_path(given.address) as config_path,
                kl_internal.paths_below(array_agg(module.address)) as module_instances
            from unnest(p_reads) as given (address)
            -- Extract the module instance: module.m["a"].x.y gives module.m["a"]. An address that
            -- ends in a key, or has none, gives null.
            cross join lateral substring(given.address from '^(.*\])\.[^\]]+$') as module (address)
            where module.address is not null
            group by 1
        )
        select distinct dependency.config_path
        from (
            select stored.dependencies as digest, array_agg(stored.path) as paths
            from kl_internal.open_objects(p_state_id, p_writes) as stored
            group by stored.dependencies
        ) as written
        cross join lateral (
            select unnest(list.config_paths)
            from kl_internal.dependency_sets as list
            where list.state_id = p_state_id and list.digest = written.digest
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as dependency (config_path)
        left join narrowed on narrowed.config_path = dependency.config_path
        where narrowed.config_path is null or not narrowed.module_instances @> all (written.paths)
    );
end;
$$;

-- The paths that the addresses cover. module.m.x.y covers x.y in each stored instance of module.m.
create or replace function kl_internal.instance_paths(p_state_id uuid, p_addresses text[])
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.config_instances(p_state_id, array(
        select kl_internal.address_path(a.address) from unnest(p_addresses) as a (address)
    ));
$$;

-- The object paths that configuration paths (which have no instance keys) cover. The range of
-- module.a.module.m does not include module.a["k"].module.m, so this adds a range for each such
-- module instance in the state.
create or replace function kl_internal.config_instances(p_state_id uuid, p_config_paths text[])
returns kl_internal.paths
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return coalesce((
        select range_agg(kl_internal.range_below(i.path))
        from unnest(p_config_paths) as p (path)
        cross join lateral (
            select p.path
            union all
            select kl_internal.address_path(stored.address)
            from (
                -- Cut the block's address to the depth of the path. For module.a.module.m, the
                -- block module.a["k"].module.m.x.y gives module.a["k"].module.m.
                select case
                    when b.config_path = p.path
                        then kl_internal.block_address(b.module, b.mode, b.type, b.name)
                    else kl_internal.first_modules(
                        b.module, regexp_count(p.path, E'(^|\x02)module\x02')
                    )
                end
                from kl_internal.blocks as b
                where b.state_id = p_state_id and b.config_path >= p.path
                    and b.config_path < p.path || E'\x03' and strpos(b.module, '[') > 0
                offset 0  -- forces an index scan for each path, and lets address_path be inlined
            ) as stored (address)
            offset 0  -- otherwise range_below is not inlined
        ) as i
    ), '{}');
end;
$$;

-- The first p_count modules of an address. For 1, module.a[0].module.b gives module.a[0].
create or replace function kl_internal.first_modules(p_module text, p_count integer)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select rtrim(substring(p_module from format(
        '^((?:module\.[^.\[]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?\.?){%s})', p_count
    )), '.');
$$;

-- Build a result of kl_internal.find_slice. A set of paths that is not given is empty. Inlined.
create or replace function kl_internal.new_slice_paths(
    p_writes kl_internal.paths,
    p_reads  kl_internal.paths default '{}',
    p_seen   kl_internal.paths default '{}',
    p_taken  kl_internal.paths default '{}'
)
returns kl_internal.slice_paths
language sql immutable parallel safe
as $$
    select (p_writes, p_reads, p_seen, p_taken)::kl_internal.slice_paths;
$$;
