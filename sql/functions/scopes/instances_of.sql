-- Find objects by the addresses in requests and in dependency lists. An object's row is open while
-- it belongs to the current version, and is closed by the version that replaces or deletes it.
--
-- Example: a request for module.m["a"] means the objects below that address (objects_below). The
-- dependency module.m.x.y has no keys, so it means x.y in every instance of module.m
-- (instances_of).

-- The open objects at each address and below it. name: the address that matched. Inlined.
create or replace function kl_internal.objects_below(p_state_id uuid, p_addresses text[])
returns table (
    name text, id bigint, path text, address text, deposed text, block uuid, dependencies uuid
)
language sql stable
as $$
    select
        given.name, object.id, object.path, object.address, object.deposed, object.block,
        object.dependencies
    from (
        select given.name, kl_internal.address_path(given.name) as path
        from unnest(p_addresses) as given (name)
        offset 0
    ) as given
    cross join lateral (
        select object.*
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.closed_no is null
            and object.path >= given.path and object.path < given.path || kl_internal.path_end()
        offset 0  -- forces an index scan for each address, whatever the row estimates
    ) as object;
$$;

-- Return the resources that the dependency list p_digest in dependency_sets names. config_path is
-- the resource's address in its indexed form, without keys. path is the exact instance, if OpenTofu
-- recorded it in depends_on. If path is null, the dependency is on all instances.
create or replace function kl_internal.list_needs(p_state_id uuid, p_digest uuid)
returns table (config_path text, path text)
language sql stable
as $$
    select needed.config_path, instance.path
    from kl_internal.dependency_sets as list
    cross join lateral unnest(list.config_paths) as needed (config_path)
    left join lateral (
        select kl_internal.address_path(exact.address) as path
        from json_array_elements_text(list.depends_on) as exact (address)
        where kl_internal.config_path(exact.address) = needed.config_path
    ) as instance on true
    where list.state_id = p_state_id and list.digest = p_digest
    offset 0;  -- forces an index lookup for each list, whatever the row estimates
$$;

-- The open objects of the resource p_config_path (a path without keys), in all module instances.
-- p_since: also return the objects that were closed after this version number.
create or replace function kl_internal.instances_of(
    p_state_id    uuid,
    p_config_path text,
    p_since       bigint default null
)
returns table (
    id bigint, path text, address text, deposed text, dependencies uuid, mode text, module text,
    resource text
)
language sql stable
as $$
    select
        object.id, object.path, object.address, object.deposed, object.dependencies, block.mode,
        block.module, block.resource
    from (
        select
            block.digest, block.mode, block.module,
            kl_internal.block_address(block.module, block.mode, block.type, block.name) as resource
        from kl_internal.blocks as block
        where block.state_id = p_state_id and block.config_path = p_config_path
        offset 0  -- forces an index lookup for each path, whatever the row estimates
    ) as block
    cross join lateral (select kl_internal.address_path(block.resource)) as resource (path)
    cross join lateral (
        select object.*
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.closed_no is null
            and object.block = block.digest
            and object.path >= resource.path
            and object.path < resource.path || kl_internal.path_end()
        union all
        select object.*
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.closed_no > p_since
            and object.block = block.digest
            and object.path >= resource.path
            and object.path < resource.path || kl_internal.path_end()
        offset 0
    ) as object;
$$;
