-- The rule: a move changes addresses, and never attributes. An object's digest covers its address
-- and its dependency lists, so each moved object and each dependent needs a new row. This file
-- stages the new rows: it inserts them into staged_objects, staged_blocks and staged_lists. The
-- caller (move_resources.sql) then has write_version replace the old rows with them.
--
-- An object has up to two lists. dependencies names resources, without keys. OpenTofu's depends_on
-- names instances. Example: web depends on a.old[0], which moves to a.new[0].
--
--     web's list    before    after
--     depends_on    a.old[0]  a.new[0]
--     dependencies  a.old     a.new; and also a.old, if a.old[1] stays there

-- p_ids, p_addresses: the objects to move, and the new address of each.
-- p_dependents: the other objects whose dependency lists name a moved one.
create or replace function kl_internal.stage_moved(
    p_state_id   uuid,
    p_ids        bigint[],
    p_addresses  text[],
    p_dependents bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- a generic plan assumes ten elements in each array
as $$
begin
    -- Step 1: the new address and resource block of each moved object.
    with moved as materialized (
        select
            object.id, object.address as old_address, block.config_path as old_path, move.address,
            target.*, block.provider, block.extra,
            kl_internal.path_address(kl_internal.config_path(move.address)) as config_address,
            kl_internal.block_digest(
                target.mode, target.type, target.name, target.module, block.provider, block.extra
            ) as block
        from unnest(p_ids, p_addresses) as move (id, address)
        join kl_internal.objects as object on object.state_id = p_state_id and object.id = move.id
        join kl_internal.blocks as block
            on block.state_id = p_state_id and block.digest = object.block
        cross join lateral kl_internal.parse_address(move.address) as target
    ),

    -- Step 2: map each old address in a dependency list to its replacements. A resource is replaced
    -- by all resources that receive its instances. It also stays listed if it keeps some instances.
    successors as materialized (
        select distinct moved.old_path, moved.config_address from moved
        union
        select source.old_path, kl_internal.path_address(source.old_path)
        from (select distinct moved.old_path from moved) as source
        where exists (
            select
            from kl_internal.instances_of(p_state_id, source.old_path) as instance
            where instance.id not in (select unnest(p_ids))
        )
    ),
    -- Build the two mappings as JSON objects. A join would scan all moved objects for each list.
    new_resources (map) as materialized (
        select jsonb_object_agg(resource.old_path, resource.addresses)
        from (
            select successors.old_path, jsonb_agg(successors.config_address) as addresses
            from successors
            group by successors.old_path
        ) as resource
    ),
    new_instances (map) as materialized (
        select jsonb_object_agg(moved.old_address, moved.address) from moved
    ),

    -- Step 3: rewrite each distinct list of the moved objects and their dependents.
    affected as materialized (
        select
            object.*,
            coalesce(moved.address, object.address) as new_address,
            coalesce(moved.block, object.block) as new_block,
            case when moved.id is null then object.index_key else moved.index_key end as new_key
        from kl_internal.objects as object
        left join moved on moved.id = object.id
        where object.state_id = p_state_id and object.id = any (p_ids || p_dependents)
    ),
    new_lists as materialized (
        select
            stored.digest as old_digest, rewritten.dependencies, rewritten.depends_on,
            kl_internal.lists_digest(rewritten.dependencies, rewritten.depends_on) as digest
        from (select distinct affected.dependencies as digest from affected) as used
        join kl_internal.dependency_sets as stored
            on stored.state_id = p_state_id and stored.digest = used.digest
        cross join lateral (
            select
                (
                    select kl_internal.address_list(
                        array_agg(coalesce(successor.address, entry.address))
                    )
                    from json_array_elements_text(stored.dependencies) as entry (address)
                    left join lateral jsonb_array_elements_text(
                        (table new_resources) -> kl_internal.config_path(entry.address)
                    ) as successor (address) on true
                ) as dependencies,
                (
                    select kl_internal.address_list(
                        array_agg(coalesce((table new_instances) ->> entry.address, entry.address))
                    )
                    from json_array_elements_text(stored.depends_on) as entry (address)
                ) as depends_on
            offset 0  -- compute each list once
        ) as rewritten
    ),

    -- Step 4: stage the rows that the new objects share.
    stage_lists as (
        insert into kl_internal.staged_lists (digest, list, depends_on)
        select distinct on (list.digest) list.digest, list.dependencies, list.depends_on
        from new_lists as list
    ),
    -- Keep the attributes that the provider's schema declares sensitive masked, by staging
    -- sensitive marks for the new address. The schema alone is not enough: state_schemas caches it
    -- for this state, and the destination may be another state.
    stage_marks as (
        insert into kl_internal.staged_lists (digest, config_address, list)
        select
            kl_internal.text_digest(target.config_address || E'\n' || cached.marks),
            target.config_address, cached.marks
        from (select distinct moved.type, moved.config_address from moved) as target
        join kl_internal.state_schemas as cached
            on cached.state_id = p_state_id and cached.type = target.type and cached.marks <> '[]'
    ),
    stage_blocks as (
        insert into kl_internal.staged_blocks (
            digest, mode, type, name, module, provider, extra, config_address
        )
        select distinct on (moved.block)
            moved.block, moved.mode, moved.type, moved.name, moved.module, moved.provider,
            moved.extra, moved.config_address
        from moved
    )

    -- Step 5: stage the objects. Each keeps its flag unmarked, which says that its sensitive marks
    -- may be incomplete.
    insert into kl_internal.staged_objects (
        digest, block, dependencies, address, index_key, deposed, provider, body, unmarked
    )
    select
        kl_internal.object_digest(
            object.new_address, object.new_block, object.deposed, object.provider, list.digest,
            object.body
        ),
        object.new_block, list.digest, object.new_address, object.new_key, object.deposed,
        object.provider, object.body, flag.unmarked
    from affected as object
    cross join lateral kl_internal.unmarked(
        object.state_id, object.opened_no, object.unmarked
    ) as flag
    left join new_lists as list on list.old_digest = object.dependencies;
end;
$$;

-- A JSON array of addresses as Terraform writes it: sorted, distinct, and with &, < and > escaped.
create or replace function kl_internal.address_list(p_addresses text[])
returns json
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select ('[' || string_agg(
        replace(replace(replace(
            to_json(entry.address)::text, '&', '\u0026'), '<', '\u003c'), '>', '\u003e'
        ),
        ',' order by entry.address collate "C"
    ) || ']')::json
    from (select distinct unnest(p_addresses)) as entry (address)
    where entry.address is not null;
$$;
