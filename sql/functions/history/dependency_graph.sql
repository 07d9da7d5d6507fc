create or replace function kl.dependency_graph(
    p_state      text,
    p_address    text default null,
    p_dependents boolean default false
)
returns table (config_address text, instances bigint, depends_on text[], depth integer)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
    v_paths text[];
begin
    perform kl_internal.find_clear_version(v_state, 'current');
    if p_address is not null then
        v_paths := kl_internal.current_config_paths(v_state, p_address);
    end if;
    return query
    select
        kl_internal.path_address(g.config_path),
        (
            select count(*)
            from kl_internal.blocks as b
            join kl_internal.objects as o
                on o.state_id = b.state_id and o.block = b.digest and o.closed_no is null
                and o.deposed is null
            where b.state_id = v_state.id and b.config_path = g.config_path
        ),
        array(select kl_internal.path_address(d.path) from unnest(g.depends_on) as d (path)),
        g.depth
    from kl_internal.find_dependencies(v_state.id, v_paths, p_dependents) as g
    order by g.config_path collate "C";
end;
$$;

comment on function kl.dependency_graph(text, text, boolean) is
'List the resources of a state, each with its direct dependencies.

p_address: list only this resource and its dependencies or, if p_dependents is true, this resource
and its dependents. depth: the distance from p_address. instances: the number of instances; 0 if the
resource is not in the state.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

-- Return the blocks that have current objects at or below p_address, which names an instance, a
-- resource or a module. Each block is returned as a configuration path: its address without
-- instance keys, encoded as in core/address_path.sql. For example, aws_instance.web[0] gives the
-- path of aws_instance.web. Raises: KL203 if the state has no current object there.
create or replace function kl_internal.current_config_paths(
    p_state   kl_internal.states,
    p_address text
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_path  text := kl_internal.find_path(p_state, p_address);
    v_paths text[] := array(
        select distinct b.config_path
        from kl_internal.open_objects(
            p_state.id, kl_internal.paths(kl_internal.range_below(v_path))
        ) as o
        cross join lateral kl_internal.block_of(o.state_id, o.block) as b
    );
begin
    if v_paths = '{}' then
        raise exception using
            errcode = 'KL203',
            message = format(
                'state "%s" no longer contains %s; see: kl state history', p_state.name,
                left(p_address, 400)
            ),
            detail = json_build_object('state', p_state.name, 'address', left(p_address, 4000));
    end if;
    return v_paths;
end;
$$;
