create or replace function kl.blast_radius(
    p_state         text,
    p_address       text,
    p_across_states boolean default false
)
returns table (
    address          text,
    config_address   text,
    type             text,
    depth            integer,
    dependent_state  text,
    hops             integer
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_across_states then
        if (kl_internal.find_anywhere(p_state)).encrypted then
            raise exception using
                errcode = 'KL002', detail = json_build_object('state', p_state),
                message = format(
                    'state %s is encrypted by its client, so it has no dependency graph', p_state
                );
        end if;
        return query
        select r.address, r.config_address, r.type, r.depth, r.state, r.hops
        from (
            select distinct on (r.state, r.address) r.*
            from kl_internal.dependents_across_states(p_state, p_address) with ordinality as r
            order by r.state, r.address, r.hops
        ) as r
        order by r.ordinality;
    else
        return query
        select
            r.*, (select kl_internal.short_name(kl_internal.find_state(p_state, 'state:view'))), 0
        from kl_internal.related_objects(p_state, p_address, p_dependents => true) as r;
    end if;
end;
$$;

comment on function kl.blast_radius(text, text, boolean) is
'List what may break if a resource changes: everything that depends on it, nearest first.

p_address: a resource or a module. depth: the distance in the graph. Stored dependencies have no
instance keys, so all instances of a dependent count. p_across_states: continue into the states that
read the outputs of this one, and into their readers. A state does not record what its outputs
depend on, so the result has every terraform_remote_state that reads this state, and all their
dependents. It also has the objects in other states that contain the ID or ARN of the resource or of
any listed object (see kl.object_users), through any number of states that the caller may view.
Terraform stores no dependencies for data sources. depth is null for every row that is reached
across a state boundary. hops: how many state boundaries the shortest path crosses. For output.NAME,
readers that are known not to use it are left out. A warning with SQLSTATE 01KL1 names the states in
kl.unlinked_reads that may also be readers.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

create or replace function kl.dependencies_of(
    p_state   text,
    p_address text,
    p_depth   integer default null
)
returns table (address text, config_address text, type text, depth integer)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select r.*
    from kl_internal.related_objects(p_state, p_address, p_dependents => false) as r
    where p_depth is null or r.depth <= p_depth;
$$;

comment on function kl.dependencies_of(text, text, integer) is
'List the dependencies of a resource, nearest first.

depth: the distance in the graph. p_depth: the maximum depth. address is null for a resource that is
not in the state. Stored dependencies have no instance keys, so all instances of a dependency count.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

-- List the instances that depend on p_address or, if p_dependents is false, that it depends on.
create or replace function kl_internal.related_objects(
    p_state      text,
    p_address    text,
    p_dependents boolean
)
returns table (address text, config_address text, type text, depth integer)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    perform kl_internal.find_clear_version(v_state, 'current');
    return query
    select o.address, kl_internal.path_address(g.config_path), o.type, g.depth
    from kl_internal.find_dependencies(
        v_state.id, kl_internal.current_config_paths(v_state, p_address), p_dependents
    ) as g
    left join lateral (
        select o.address, o.path, b.type
        from kl_internal.blocks as b
        join kl_internal.objects as o
            on o.state_id = b.state_id and o.block = b.digest and o.closed_no is null
        where b.state_id = v_state.id and b.config_path = g.config_path and o.deposed is null
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as o on true
    where g.depth > 0
    order by g.depth, o.path collate "C";
end;
$$;
