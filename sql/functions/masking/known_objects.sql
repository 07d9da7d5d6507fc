-- An object is *known* if it comes from a configuration that kl has read. kl has then recorded
-- which outputs of other states the object can have used (used_outputs.sql).
--
-- If a known object contains a secret of an upstream's sensitive output, but the object's state
-- does not use that output, that is a coincidence, and the string is not marked. An object that is
-- not known may have copied any output, so a match in it is marked.

-- Record which of a version's new objects, whose row IDs are p_opened, are known. They are known
-- if:
-- - kl applied them after it recorded the outputs that the configuration uses; or
-- - a move, a refresh or a rollback derived them from known objects.
-- p_is_native is true if the database built the objects itself, and false if a client sent them.
create or replace function kl_internal.record_known_objects(
    p_version   kl_internal.state_versions,
    p_opened    bigint[],
    p_is_native boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- Record nothing for a state without upstreams, because it has no outputs to copy.
    if not exists (
        select from kl_internal.upstreams as upstream where upstream.state_id = p_version.state_id
    ) then
        return;
    elsif p_is_native and p_version.source in ('move', 'refresh') then
        -- A new row (side 1) is known if all the rows that it replaces (side -1) are. Match the
        -- rows by what stays the same: the body in a move, and the path in a refresh.
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, unnest(array_agg(written.id) filter (where written.side > 0))
        from kl_internal.written_objects(p_version.state_id, p_version.version_no) as written
        group by case p_version.source when 'move' then written.body::text else written.path end
        having kl_internal.are_known(
            p_version.state_id, array_agg(written.id) filter (where written.side < 0)
        );
    elsif p_is_native and p_version.source = 'rollback' then
        -- A restored object is known if a known one had the same path and content.
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, restored.id
        from unnest(p_opened) as opened (id)
        cross join lateral kl_internal.object_of(p_version.state_id, opened.id) as restored
        where (restored.path, restored.digest) in (
            select earlier.path, earlier.digest
            from kl_internal.known_objects as known
            cross join lateral kl_internal.object_of(known.state_id, known.id) as earlier
            where known.state_id = p_version.state_id
        );
    elsif (kl_internal.writing_run(p_version)).has_reads then
        -- All new objects are known, because kl recorded the outputs that this run uses before the
        -- run wrote anything.
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, unnest(p_opened);
    end if;
end;
$$;

-- The run of kl apply that wrote a version, or null. A run counts only if it took a lock or has its
-- own slice. If it has neither, another Terraform process may have written the version.
create or replace function kl_internal.writing_run(p_version kl_internal.state_versions)
returns kl_internal.apply_runs
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select run.*
    from kl_internal.apply_runs as run
    where run.state_id = p_version.state_id and run.awaits_finish
        and run.id::text = p_version.run_id
        and (run.lane = 'native-slice' or run.who is not null);
$$;

-- After a write by a client other than kl apply, remove the objects in p_scopes (the paths that the
-- client could write) from known_objects. That client may use any output in any of these objects,
-- even in an unchanged one. Returns the IDs that were removed, or null.
create or replace function kl_internal.forget_known_objects(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_ids bigint[];
begin
    if not exists (
        select from kl_internal.known_objects as known where known.state_id = p_version.state_id
    ) or (
        -- Remove nothing if kl recorded the outputs that the writing run uses (has_reads), or made
        -- that run's plan (resources_planned).
        select run.has_reads or run.resources_planned is not null
        from kl_internal.writing_run(p_version) as run
    ) then
        return null;
    end if;
    with forgotten as (
        delete from kl_internal.known_objects as known
        where known.state_id = p_version.state_id and known.id = any (array(
            select object.id from kl_internal.open_objects(p_version.state_id, p_scopes) as object
        ))
        returning known.id
    )
    select array_agg(forgotten.id) into v_ids from forgotten;
    return v_ids;
end;
$$;

-- Whether all objects with the row IDs p_ids are known. The result is null if p_ids is empty.
create or replace function kl_internal.are_known(p_state_id uuid, p_ids bigint[])
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    select bool_and(exists (
        select
        from kl_internal.known_objects as known
        where known.state_id = p_state_id and known.id = given.id
        offset 0
    ))
    from unnest(p_ids) as given (id);
$$;
