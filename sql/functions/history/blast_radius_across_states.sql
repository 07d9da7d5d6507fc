create or replace function kl.blast_radius_across_states(p_state text, p_address text)
returns table (state text, address text, config_address text, type text, hops integer)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select r.state, r.address, r.config_address, r.type, r.hops
    from kl_internal.dependents_across_states(p_state, p_address) as r
    order by r.hops, r.state, r.address;
$$;

comment on function kl.blast_radius_across_states(text, text) is
'List the same resources as kl.blast_radius with p_across_states, sorted by hops, state and address.

hops: how many state boundaries a path to the resource crosses. A resource that is reached with
different numbers of hops has a row for each number.
Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

-- List the dependents of an address in its own state and in other states. This function reads only
-- views of kl, because they include the environments in other databases.
create or replace function kl_internal.dependents_across_states(p_state text, p_address text)
returns table (
    address text, config_address text, type text, depth integer, state text, hops integer
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   constant kl.states := kl_internal.find_anywhere(p_state);
    v_seen    uuid[] := array[v_state.state_id];
    v_names   text[] := array[v_state.state, v_state.short_name];
    v_output  constant text := substring(p_address from '^output\.(.+)');
    v_hops    integer := 0;
    v_ids     uuid[];
    v_sources text[];
    v_readers text[];
    v_reached kl_internal.state_address[];  -- the objects that the previous hop has added
    v_known   kl_internal.state_address[] := '{}';  -- the objects of all hops so far
    v_object  record;
begin
    select array_agg(distinct r.config_address) into v_sources
    from kl_internal.secured_resources as r
    where r.state_id = v_state.state_id and (
        (select kl_internal.paths_below(array[p_address])) @> r.path or r.config_address = p_address
    );
    if v_sources is null and not exists (
        select
        from kl.outputs as o
        where o.state_id = v_state.state_id and 'output.' || o.name = p_address
    ) then
        raise exception using
            errcode = 'KL203', detail = json_build_object('addresses', array[p_address]),
            message = format('state %s has no readable resource %s', p_state, p_address);
    end if;
    return query
    with found as materialized (
        select d.* from kl_internal.with_dependents(v_state.state_id, v_sources) as d
    )
    select f.address, f.config_address, f.type, w.depth, v_state.short_name, 0
    from kl_internal.walk_dependencies(kl_internal.direct_dependencies(array(
        select distinct (f.config_address, d.target)::kl_internal.dependency
        from found as f
        cross join lateral unnest(f.dependencies) as d (target)
        -- "is true" keeps the subquery a hashed subplan, instead of a join.
        where (d.target in (select t.config_address from found as t)) is true
    )), v_sources, p_dependents => true) as w
    join found as f on f.config_address = w.node
    where w.depth > 0 and not f.is_deposed
    order by w.depth, f.path collate "C";

    -- Collect the instances at p_address and their dependents in this state.
    v_reached := array(
        select (v_state.state_id, d.address)::kl_internal.state_address
        from kl_internal.with_dependents(v_state.state_id, v_sources) as d
        where d.config_address <> all (v_sources) or d.config_address = p_address
            or kl_internal.paths_below(array[p_address]) @> d.path
    );
    loop
        -- Each iteration crosses one state boundary: to the data sources that read the states
        -- v_names, and to the objects that contain an identifier of v_reached. For output.NAME, the
        -- first one skips the data sources that an apply has recorded as not using NAME.
        v_hops := v_hops + 1;
        v_known := v_known || v_reached;
        select array_agg(r.state_id), array_agg(r.config_address), array_agg(r.address)
        into v_ids, v_sources, v_readers
        from (
            select r.state_id, r.config_address, r.address
            from kl.remote_state_sources as r
            where r.reads_state = any (v_names)
                and (
                    v_hops = 1 and v_output is not null and r.recorded_by = 'apply'
                    and v_output <> all (r.outputs)
                ) is not true
            union
            select u.* from kl_internal.users_elsewhere(v_reached, v_known) as u
        ) as r;
        exit when v_ids is null;
        v_reached := '{}';
        for v_object in
            select u.id as state_id, s.short_name, d.*
            from (
                select u.id, array_agg(u.source) as sources, array_agg(u.reader) as readers
                from unnest(v_ids, v_sources, v_readers) as u (id, source, reader)
                group by u.id
            ) as u
            join kl_internal.secured_states as s on s.state_id = u.id and s.state_id = any (v_ids)
            cross join lateral kl_internal.with_readers(u.id, u.sources, u.readers) as d
            order by s.short_name, d.path collate "C"
        loop
            return query values (
                v_object.address, v_object.config_address, v_object.type, null::integer,
                v_object.short_name, v_hops
            );
            v_reached := v_reached
                || (v_object.state_id, v_object.address)::kl_internal.state_address;
        end loop;

        -- Continue only from the objects and states that were not visited before, so that the loop
        -- ends on a cycle.
        v_reached := array(
            select object::kl_internal.state_address
            from (select * from unnest(v_reached) except select * from unnest(v_known)) as object
        );
        select array_agg(s.state) || array_agg(s.short_name), v_seen || array_agg(s.state_id)
        into v_names, v_seen
        from kl_internal.secured_states as s
        where s.state_id = any (array(select unnest(v_ids) except select unnest(v_seen)));
    end loop;
    perform kl_internal.warn_of_unlinked_readers(v_seen);
end;
$$;

-- The objects that use or also manage one of p_used from another state, as in kl.object_users,
-- except p_skipped. One search covers all states of p_used, because a hop can reach hundreds.
create or replace function kl_internal.users_elsewhere(
    p_used    kl_internal.state_address[],
    p_skipped kl_internal.state_address[]
)
returns table (state_id uuid, config_address text, address text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_state_ids   constant uuid[] := array(select distinct u.state_id from unnest(p_used) as u);
    v_identifiers text[];
begin
    v_identifiers := array(
        select distinct own.identifier
        from kl.resource_identifiers as own
        -- "is true" keeps the subquery a hashed subplan, instead of a join.
        where own.state_id = any (v_state_ids) and own.role <> 'mention'
            and ((own.state_id, own.address) in (select * from unnest(p_used))) is true
    );
    if v_identifiers = '{}' then
        return;
    end if;
    return query
    select
        found.state_id, kl_internal.path_address(kl_internal.config_path(found.address)),
        found.address
    from (
        select link.state_id, link.address
        from kl_internal.object_links(v_identifiers) as link
        where link.state_id <> link.used_state_id
            and ((link.used_state_id, link.used_address) in (select * from unnest(p_used))) is true
        except
        select * from unnest(p_skipped)
    ) as found;
end;
$$;

-- List the instances p_readers, which use values of another state, and all their dependents.
-- p_sources has the address of each of p_readers without instance keys. If the state does not store
-- one of p_readers, it is listed as a terraform_remote_state: kl has recorded it from the
-- configuration (kl.record_state_reads).
create or replace function kl_internal.with_readers(
    p_state_id uuid,
    p_sources  text[],
    p_readers  text[]
)
returns table (address text, config_address text, type text, path text)
language sql stable
as $$
    select distinct on (a.address) a.address, a.config_address, a.type, a.path
    from (
        select d.address, d.config_address, d.type, d.path, true as is_stored
        from kl_internal.with_dependents(p_state_id, p_sources) as d
        where not d.is_deposed and (
            -- Leave out the other instances of the blocks in p_sources, unless they are dependents
            -- themselves. With for_each, they may read different states.
            d.config_address <> all (p_sources) or d.address = any (p_readers)
            or d.dependencies && p_sources
        )
        union all
        select r.address, r.source, 'terraform_remote_state', r.address, false
        from unnest(p_readers, p_sources) as r (address, source)
    ) as a
    order by a.address, a.is_stored desc;
$$;

-- List the objects of the blocks p_sources (addresses without instance keys), and of all their
-- direct and indirect dependents.
create or replace function kl_internal.with_dependents(p_state_id uuid, p_sources text[])
returns table (
    address text, config_address text, type text, path text, dependencies text[], is_deposed boolean
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with recursive objects as materialized (
        select r.address, r.config_address, r.type, r.path, r.dependencies, r.deposed_key
        from kl_internal.secured_resources as r
        where r.state_id = p_state_id
    ),
    edges as materialized (
        select distinct o.config_address as source, unnest(o.dependencies) as target
        from objects as o
    ),
    reached (name) as (
        select unnest(p_sources) collate "C"
        union
        select e.source from reached as r join edges as e on e.target = r.name
    )
    select o.address, o.config_address, o.type, o.path, o.dependencies, o.deposed_key is not null
    from objects as o
    -- "is true" keeps the subquery a hashed subplan, instead of a join.
    where (o.config_address in (select r.name from reached as r)) is true;
end;
$$;
