-- The rule: an object belongs to the permanent slice that covers its block, or else to "rest". A
-- permanent slice has its own configuration, whereas a temporary slice serves one scoped plan.
--
-- A slice covers the addresses that a user gave it (the column writes), and the blocks that it has
-- claimed, that is, gained automatically (the column made). An upload claims the blocks that it
-- creates. A claim ends when the block's last object is removed, so that another slice can import
-- the object. Because claims end, each closed (replaced or deleted) object records its slice in
-- former_slice.
--
-- A repair (state mv, undo or rollback) describes each object that it moves or restores as an
-- "arrival": its new address, its last slice, and the slice that should get it (wanted_slice).
-- finish_operation.sql claims the block for wanted_slice if free_blocks allows that, and warns of
-- each object that ends up in a different slice.
--
-- Example: the slice net has a.vpc, and "rest" has a.db[0].
--
--     repair                                  owner afterwards
--     mv a.vpc a.main, run on net             net, which claims a.main
--     mv a.vpc a.db[1], run on net            rest, with a warning: it has an object in that block
--     mv a.vpc a.main, run without a slice    rest, with a warning

-- Return each permanent slice with the addresses that it covers, as ranges of paths without
-- instance keys. Returns no rows if the state has no permanent slice.
create or replace function kl_internal.slice_owners(p_state_id uuid)
returns table (slice text, paths kl_internal.paths)
language plpgsql stable rows 3
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    with covered as materialized (
        select stored.name, kl_internal.paths_below(stored.writes || stored.made) as paths
        from kl_internal.slices as stored
        where stored.state_id = p_state_id and stored.permanent
    )
    select covered.name, covered.paths from covered where covered.name <> 'rest'
    union all
    select 'rest', kl_internal.all_paths()
        - coalesce(range_agg(covered.paths) filter (where covered.name <> 'rest'), '{}')
    from covered
    having count(*) > 0;
end;
$$;

-- Return an arrival for each object of p_ids that a state mv moves to p_addresses, or null if the
-- state p_to has no permanent slice. Call it before the move is recorded.
-- p_slice: the slice that the command was run on, or '' for the whole state.
create or replace function kl_internal.moved_arrivals(
    p_from      kl_internal.states,
    p_to        kl_internal.states,
    p_ids       bigint[],
    p_addresses text[],
    p_slice     text
)
returns kl_internal.arrival[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array_agg(kl_internal.new_arrival(
        p_address => move.address,
        p_last_slice => owner.slice,
        p_wanted_slice => case
            when owner.slice = p_slice then p_slice
            else kl_internal.slice_before_move(p_from, object.address, p_to.id, move.address)
        end,
        p_container => kl_internal.entered_container(object.address, move.address)
    ))
    from unnest(p_ids, p_addresses) as move (id, address)
    cross join lateral kl_internal.object_of(p_from.id, move.id) as object
    left join kl_internal.slice_owners(p_to.id) as owner
        on p_from.id = p_to.id and owner.paths @> kl_internal.config_path(object.address)
    where exists (select from kl_internal.slice_owners(p_to.id));
$$;

-- If this move reverses an earlier state mv, return the slice that had the object before the
-- earlier move. For any other move, return null.
create or replace function kl_internal.slice_before_move(
    p_from        kl_internal.states,
    p_source      text,
    p_to_id       uuid,
    p_destination text
)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select departed.former_slice
    from kl_internal.moves_from(p_to_id, p_destination) as earlier
    join kl_internal.objects_ever_at(p_to_id, array[kl_internal.address_path(p_destination)])
        as departed on departed.closed_no = earlier.version_no
    where case
        when p_from.id = p_to_id
            then kl_internal.path_after_moves(earlier) = kl_internal.address_path(p_source)
        else earlier.other_state = kl_internal.short_name(p_from) and earlier.to_address = p_source
    end
    order by earlier.version_no desc
    limit 1;
$$;

-- Return the "container" of a move: the module or block in which other slices must have no object,
-- if a slice is to claim the destination (free_blocks). It is the first of these that exists, as a
-- path without instance keys:
--
-- - the outermost module that contains the destination but not the source,
-- - the destination's innermost module,
-- - the destination's block.
--
-- Example: a move from a.x to module.m.module.n.a.x gives module.m.
create or replace function kl_internal.entered_container(p_source text, p_destination text)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_block     constant text := kl_internal.config_path(p_destination);
    v_names     constant text[] := string_to_array(v_block, kl_internal.path_dot());
    v_container text := v_block;
begin
    for v_length in 2 .. cardinality(v_names) - 2 by 2 loop
        exit when v_names[v_length - 1] <> 'module';
        v_container := array_to_string(v_names[:v_length], kl_internal.path_dot());
        exit when not kl_internal.range_below(v_container) @> kl_internal.config_path(p_source);
    end loop;
    return v_container;
end;
$$;

-- The arrivals of an undo or a rollback that restores the old object rows p_ids. The wanted slice
-- of each is the one that last had the object at the restored address. If that is not recorded, as
-- before the state's first slice, it is the object's last slice at any address.
create or replace function kl_internal.restored_arrivals(p_state_id uuid, p_ids bigint[])
returns kl_internal.arrival[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with owners as materialized (
        select owner.* from kl_internal.slice_owners(p_state_id) as owner
    ),
    -- For each restored object, list the slices that it has belonged to, newest first: at any
    -- address (slices), and at the restored address (slices_here).
    histories as (
        select
            old.address, array_agg(known.slice order by later.version_no desc) as slices,
            array_agg(known.slice order by later.version_no desc)
                filter (where later.address = old.address) as slices_here
        from kl_internal.reappearances(p_state_id, p_ids) as seen
        cross join lateral kl_internal.object_of(p_state_id, seen.old_id) as old
        cross join lateral kl_internal.later_contents(p_state_id, seen.id) as later
        cross join lateral kl_internal.object_of(p_state_id, later.id) as content
        left join owners as owner
            on later.closed_no is null and owner.paths @> kl_internal.config_path(later.address)
        cross join lateral coalesce(owner.slice, content.former_slice) as known (slice)
        where exists (select from owners)
        group by old.id, old.address
    )
    select array_agg(kl_internal.new_arrival(
        p_address => history.address,
        p_last_slice => history.slices[1],
        p_wanted_slice => coalesce(history.slices_here[1], history.slices[1]),
        p_container => kl_internal.config_path(history.address)
    ))
    from histories as history;
$$;

-- The blocks that each slice can claim for its arrivals. A block is free if it belongs to "rest",
-- and the arrival's container (a module or the block) has no object outside the claiming slice.
create or replace function kl_internal.free_blocks(
    p_state_id uuid,
    p_arrivals kl_internal.arrival[]
)
returns table (slice text, blocks text[])
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    with owners as materialized (
        select owner.* from kl_internal.slice_owners(p_state_id) as owner
    ),
    wanted as materialized (
        select
            kl_internal.config_path(arrival.address) as block, min(arrival.wanted_slice) as slice,
            min(arrival.container collate "C") as container  -- the outermost sorts first
        from unnest(p_arrivals) as arrival
        group by 1
        -- Skip a block whose arrivals want different slices, because a block has only one owner.
        having count(distinct coalesce(arrival.wanted_slice, '')) = 1
    ),
    uncovered as materialized (
        select wanted.slice, wanted.container, array_agg(wanted.block) as blocks
        from wanted
        join owners as rest on rest.slice = 'rest' and rest.paths @> wanted.block
        where wanted.slice <> 'rest'
        group by wanted.slice, wanted.container
    ),
    free as materialized (
        select uncovered.slice, uncovered.blocks
        from uncovered
        join owners as claimant on claimant.slice = uncovered.slice
        where not exists (
            select
            from kl_internal.open_objects(
                p_state_id, kl_internal.config_instances(p_state_id, array[uncovered.container])
            ) as occupant
            where not claimant.paths @> kl_internal.config_path(occupant.address)
        )
    )
    select free.slice, array_agg(kl_internal.path_address(block.path) order by block.path)
    from free
    cross join lateral unnest(free.blocks) as block (path)
    group by free.slice;
$$;

-- Add the blocks that free_blocks returns to their slices. Returns all writable paths of the slices
-- that have grown. The caller must refuse the repair if those paths are locked, because the next
-- save of a running apply would drop the new objects.
create or replace function kl_internal.claim_for_arrivals(
    p_state_id uuid,
    p_arrivals kl_internal.arrival[]
)
returns kl_internal.paths
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_claim record;
    v_grown kl_internal.paths := '{}';
begin
    for v_claim in select * from kl_internal.free_blocks(p_state_id, p_arrivals) loop
        perform kl_internal.store_serials(p_state_id, array[v_claim.slice, 'rest']);
        update kl_internal.slices as slice
        set made = slice.made || v_claim.blocks
        where slice.state_id = p_state_id and slice.name = v_claim.slice;
        v_grown := v_grown + (kl_internal.find_slice(p_state_id, v_claim.slice)).writes;
    end loop;
    return v_grown;
end;
$$;

-- Remove from each slice's claimed blocks (made) those that a repair has left without objects.
-- p_closed: the IDs of the objects that the repair has replaced or deleted.
create or replace function kl_internal.release_emptied(p_state_id uuid, p_closed bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_slice   record;
    v_emptied text[];
begin
    for v_slice in
        select slice.name, array(
            select unnest(slice.made)
            intersect
            select kl_internal.path_address(kl_internal.config_path(object.address))
            from unnest(p_closed) as closed (id)
            cross join lateral kl_internal.object_of(p_state_id, closed.id) as object
        ) as touched
        from kl_internal.slices as slice
        where slice.state_id = p_state_id and slice.permanent and slice.made <> '{}'
    loop
        v_emptied := array(
            select unnest(v_slice.touched)
            except
            select unnest(kl_internal.occupied_blocks(p_state_id, v_slice.touched))
        );
        continue when v_emptied = '{}';
        perform kl_internal.store_serials(p_state_id, array[v_slice.name, 'rest']);
        update kl_internal.slices as slice
        set made = array(select unnest(slice.made) except select unnest(v_emptied) order by 1)
        where slice.state_id = p_state_id and slice.name = v_slice.name;
    end loop;
end;
$$;

-- Add the blocks that an upload creates to its slice, so that the slice's next plan does not create
-- their objects again. The first permanent slice to write a new address gets it, regardless of
-- other slices' locks. A temporary slice is refused if another client has reserved the address.
-- p_holder: the ID of the upload's lock, or null. Raises: KL301, KL303.
create or replace function kl_internal.claim_for_upload(
    p_state_id uuid,
    p_slice    text,
    p_holder   text,
    p_blocks   text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths constant kl_internal.paths := kl_internal.paths_below(p_blocks);
begin
    if not (kl_internal.require_slice(p_state_id, p_slice)).permanent then
        perform kl_internal.require_free(p_state_id, v_paths, coalesce(p_holder, ''), p_slice);
    end if;
    -- Add the blocks to the upload's lock, and remove them from all other locks on slices.
    update kl_internal.reservations as held
    set writes = case
        when held.holder = p_holder then held.writes + v_paths
        else held.writes - v_paths
    end
    where held.state_id = p_state_id and held.slice <> '' and v_paths <> '{}';
    update kl_internal.slices as slice
    set made = kl_internal.occupied_blocks(p_state_id, slice.made || p_blocks)
    where slice.state_id = p_state_id and slice.name = p_slice and slice.made || p_blocks <> '{}';
end;
$$;

-- The blocks of p_blocks that have at least one current object.
create or replace function kl_internal.occupied_blocks(p_state_id uuid, p_blocks text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct block.address
        from unnest(p_blocks) as block (address)
        where exists (
            select
            from kl_internal.open_objects(
                p_state_id, kl_internal.instance_paths(p_state_id, array[block.address])
            )
        )
    );
$$;

-- Construct an arrival: an object that a repair moves or restores to p_address. Inlined.
create or replace function kl_internal.new_arrival(
    p_address      text,
    p_last_slice   text,
    p_wanted_slice text,
    p_container    text
)
returns kl_internal.arrival
language sql immutable parallel safe
as $$
    select (p_address, p_last_slice, p_wanted_slice, p_container)::kl_internal.arrival;
$$;
