-- Find the write that last changed an object, for kl.last_runs. changes_since_review.sql defines
-- when a version has changed an object. A path is an address in sortable form
-- (core/address_path.sql).
--
-- A run's update of an object is nobody's work if it has changed only the values of default tags
-- that the caller lists in p_unbound_tags, such as a deployer's name. The search passes over it.

-- Return the last change of each object in p_objects or p_blocks (both as for kl.last_runs),
-- skipping the runs p_ignored. paths: the object's path and, if it moves, its old path. run_id:
-- null if no kl run made the change. is_certain: false if an encrypted or pruned version may hide a
-- later change.
create or replace function kl_internal.last_object_changes(
    p_state_id     uuid,
    p_slice        text,
    p_objects      json,
    p_blocks       text[],
    p_ignored      uuid[],
    p_unbound_tags text[] default '{}'
)
returns table (address text, paths text[], version_no bigint, run_id uuid, is_certain boolean)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_slice     constant kl_internal.slice_paths := kl_internal.find_slice(p_state_id, p_slice);
    v_visible   constant kl_internal.paths := v_slice.writes + v_slice.reads + v_slice.seen;
    v_hidden_no constant bigint := kl_internal.last_hidden_write(p_state_id);
begin
    return query
    with given as (
        select object.address, object.deposed, object.moved_from
        from json_to_recordset(p_objects) as object (address text, deposed text, moved_from text)
        union
        select object.address, object.deposed, null
        from kl_internal.open_objects(
            p_state_id, kl_internal.instance_paths(p_state_id, p_blocks)
        ) as object
    )
    select
        given.address, named.paths, change.version_no, change.run_id,
        -- is_certain: the change is newer than every version whose changes are unknown, or the
        -- object's current row has not been rewritten since the change.
        change.version_no > v_hidden_no or exists (
            select
            from unnest(named.paths) as spelled (path)
            cross join lateral kl_internal.open_object(p_state_id, spelled.path) as object
            where object.opened_no <= change.version_no
        )
    from given
    cross join lateral (
        select
            array_agg(kl_internal.object_path(spelled.address, given.deposed)) as paths,
            array_agg(kl_internal.path_address(kl_internal.config_path(spelled.address))) as blocks
        from (values (given.address), (given.moved_from)) as spelled (address)
        where spelled.address is not null and (
            v_visible @> kl_internal.object_path(spelled.address, given.deposed)
            or kl_internal.was_removed_from_slice(
                p_state_id, p_slice, kl_internal.object_path(spelled.address, given.deposed)
            )
        )
    ) as named
    cross join lateral kl_internal.last_change(
        p_state_id, named.paths, named.blocks, p_ignored, p_unbound_tags
    ) as change;
end;
$$;

-- Whether p_path has no object now, and its last one belonged to the permanent slice p_slice. The
-- slice may no longer cover that path, because a claimed block leaves it with its last object
-- (slices/membership.sql). A plan of the slice that creates the object again is still a revert.
create or replace function kl_internal.was_removed_from_slice(
    p_state_id uuid,
    p_slice    text,
    p_path     text
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce((
        select object.closed_no is not null and object.former_slice = p_slice
        from kl_internal.objects_ever_at(p_state_id, array[p_path]) as object
        order by object.opened_no desc
        limit 1
    ), false);
$$;

-- Return the version and run that last changed the object which is, or was, at one of p_paths, or
-- no row if none is found. p_blocks: the addresses of its resource block before and after a move.
-- p_ignored: the runs to skip.
--
-- A run that succeeded (status committed) has changed exactly the objects of its plan, so no values
-- need to be compared. But the server may have withheld a planned output, so that needs a write.
-- Any other write counts as a change only if the stored versions of the object differ.
create or replace function kl_internal.last_change(
    p_state_id     uuid,
    p_paths        text[],
    p_blocks       text[],
    p_ignored      uuid[],
    p_unbound_tags text[] default '{}'
)
returns table (version_no bigint, run_id uuid)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan
as $$
declare
    v_planned_by constant uuid[] := array(
        select planned.run_id
        from unnest(p_paths) as spelled (path)
        join kl_internal.run_objects as planned
            on planned.state_id = p_state_id
            and planned.path_digest = kl_internal.text_digest(spelled.path)
        where planned.run_id <> all (p_ignored)
            and (planned.retagged <@ p_unbound_tags) is not true
    );
    v_is_output  constant boolean := kl_internal.paths_below('{output}') @> p_paths[1];
    v_write      record;
begin
    select saved.version_no, run.id into version_no, run_id
    from unnest(v_planned_by) as planned (run_id)
    cross join lateral kl_internal.run_of(p_state_id, planned.run_id) as run
    cross join lateral kl_internal.last_version_of(p_state_id, run.id) as saved
    where run.status = 'committed' and (not v_is_output or exists (
        select
        from kl_internal.objects_ever_at(p_state_id, p_paths) as object
        join kl_internal.state_versions as version
            on version.state_id = p_state_id
            and version.version_no in (object.opened_no, object.closed_no)
        where version.run_id = run.id::text
    ))
    order by saved.version_no desc
    limit 1;

    -- Look for a change after that of the last committed run. Comparing values is slow, so start
    -- with the newest write, and stop at the first one that changed the object.
    for v_write in
        select write.version_no, write.run_id
        from kl_internal.possible_changes(p_state_id, p_paths, p_blocks, v_planned_by) as write
        where write.version_no > coalesce(last_change.version_no, 0)
        order by write.version_no desc
    loop
        if kl_internal.changes_object(p_state_id, v_write.version_no, p_paths) then
            version_no := v_write.version_no;
            run_id := v_write.run_id;
            exit;
        end if;
    end loop;

    if version_no is not null then
        return next;
    end if;
end;
$$;

-- Return the versions that wrote the object at p_paths and may have changed it on purpose. This
-- leaves out refreshes, stored drift and runs whose plans lack the object. If the objects of a
-- version's plan were not recorded, the version is returned only if it can be compared with the
-- previous one. p_planned_by: the runs whose recorded plans change the object. Inlined.
create or replace function kl_internal.possible_changes(
    p_state_id   uuid,
    p_paths      text[],
    p_blocks     text[],
    p_planned_by uuid[]
)
returns table (version_no bigint, run_id uuid)
language sql stable
as $$
    select version.version_no, run.id
    from kl_internal.state_versions as version
    left join lateral kl_internal.run_of(
        p_state_id, kl_internal.uuid_or_null(version.run_id)
    ) as run on true
    where version.state_id = p_state_id
        and version.version_no = any (array(
            select unnest(array[object.opened_no, object.closed_no])
            from kl_internal.objects_ever_at(p_state_id, p_paths) as object
        ))
        and case
            when kl_internal.is_refresh(version) then false
            when run.has_objects then run.id = any (p_planned_by)
            -- Some stored runs have only the blocks of their plans. Skip the version if the
            -- object's block is not among them.
            when kl_internal.has_blocks(run) and not run.blocks && p_blocks then false
            -- Skip a version that stored a change of the object made outside Terraform.
            when exists (
                select
                from kl_internal.drift as drift
                where drift.state_id = p_state_id and drift.found_no = version.version_no
                    and drift.path = any (p_paths) and drift.is_stored
            ) then false
            else kl_internal.can_compare(
                p_state_id, version.version_no - 1, version.version_no, '{}'
            )
        end;
$$;

-- Return the last version whose changes are unknown, or 0 if there is none. That version may have
-- changed any object. A version's changes are unknown if it or the previous version is pruned or
-- encrypted, unless it is a refresh or its run recorded the objects of its plan.
create or replace function kl_internal.last_hidden_write(p_state_id uuid)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(max(version.version_no), 0)
    from kl_internal.state_versions as unreadable
    join kl_internal.state_versions as version
        on version.state_id = p_state_id
        and version.version_no in (unreadable.version_no, unreadable.version_no + 1)
    left join lateral kl_internal.run_of(
        p_state_id, kl_internal.uuid_or_null(version.run_id)
    ) as run on true
    where unreadable.state_id = p_state_id and (unreadable.pruned or unreadable.encrypted)
        and not kl_internal.is_refresh(version) and run.has_objects is not true;
$$;

-- The last run that planned to change each block and saved a version. kl.last_runs calls this
-- instead of last_object_changes for an encrypted state, whose objects cannot be read, so
-- is_certain is always false.
create or replace function kl_internal.last_block_changes(p_state_id uuid, p_blocks text[])
returns table (address text, paths text[], version_no bigint, run_id uuid, is_certain boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select distinct on (block.address)
        block.address, array[kl_internal.address_path(block.address)], saved.version_no, run.id,
        false
    from kl_internal.apply_runs as run
    cross join lateral unnest(run.blocks) as block (address)
    cross join lateral kl_internal.last_version_of(p_state_id, run.id) as saved
    where run.state_id = p_state_id and block.address in (select unnest(p_blocks))
    order by block.address, saved.version_no desc;
$$;

-- Look up one apply run. "offset 0" forces an index lookup, whatever the row estimates. Inlined.
create or replace function kl_internal.run_of(p_state_id uuid, p_run_id uuid)
returns setof kl_internal.apply_runs
language sql stable rows 1
as $$
    select run.*
    from kl_internal.apply_runs as run
    where run.state_id = p_state_id and run.id = p_run_id
    offset 0;
$$;

-- The last version that a run has saved, if any. Inlined.
create or replace function kl_internal.last_version_of(p_state_id uuid, p_run_id uuid)
returns table (version_no bigint)
language sql stable rows 1
as $$
    select saved.version_no
    from (
        select version.version_no
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.run_id = p_run_id::text
        -- Force a lookup in the index on run_id, instead of a backward scan of all versions.
        offset 0
    ) as saved
    order by saved.version_no desc
    limit 1;
$$;
