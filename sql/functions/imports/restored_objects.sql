-- If an object was deleted in the cloud, a refresh removes it from Kilolock's copy of a mirrored
-- state. These functions let a later refresh restore the object without a new import.
--
-- An apply that recreates the object may leave the state file in the old backend unchanged, because
-- that file never lost the object. There is then nothing to import, so a refresh must notice the
-- repair:
--
-- 1. The refresh also reads the imported objects that earlier refreshes have removed.
-- 2. If one exists in the cloud again, it is restored, and compared with its imported values.

-- Step 1: the objects of the last import that a version lacks. There are none if the state is not
-- mirrored, or if that import is newer than the version.
create or replace function kl_internal.removed_imports(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      kl_internal.paths
)
returns setof kl_internal.objects
language plpgsql stable rows 10
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_import_no constant bigint := kl_internal.mirrored_version(p_state_id);
begin
    return query
    select imported.*
    from kl_internal.objects as imported
    where imported.state_id = p_state_id and imported.opened_no <= v_import_no
        and imported.closed_no > v_import_no and imported.closed_no <= p_version_no
        and p_paths @> imported.path and not exists (
            select
            from kl_internal.objects_at(
                p_state_id, p_version_no, kl_internal.exact_paths(array[imported.path])
            )
        );
end;
$$;

-- Step 2: add the removed objects that exist in the cloud again to staged_objects, from which the
-- next version is written. p_found has their row IDs in kl_internal.objects. Each gets its imported
-- values, unless the refresh has already staged values from the provider. Returns p_found without
-- the objects that another refresh has already restored.
create or replace function kl_internal.stage_reappeared(p_state_id uuid, p_found bigint[])
returns bigint[]
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with restored as materialized (
        select imported.*, flag.unmarked as lacks_marks
        from unnest(p_found) as given (id)
        cross join lateral kl_internal.object_of(p_state_id, given.id) as imported
        cross join lateral kl_internal.unmarked(
            p_state_id, imported.opened_no, imported.unmarked
        ) as flag
        where not exists (
            select
            from kl_internal.objects as stored
            where stored.state_id = p_state_id and stored.path = imported.path
                and stored.closed_no is null
            offset 0  -- forces an index lookup, whatever the row estimates
        )
    ),
    changed as (
        update kl_internal.staged_objects as staged
        set unmarked = restored.lacks_marks
        from restored
        where staged.xact = pg_current_xact_id()
            and restored.path = kl_internal.object_path(staged.address, staged.deposed)
        returning restored.id
    ),
    unchanged as (
        insert into kl_internal.staged_objects (
            digest, block, dependencies, address, index_key, deposed, provider, body, unmarked
        )
        select
            restored.digest, restored.block, restored.dependencies, restored.address,
            restored.index_key, restored.deposed, restored.provider, restored.body,
            restored.lacks_marks
        from restored
        where restored.id not in (select changed.id from changed)
    )
    select array(select restored.id from restored);
$$;

-- The version of the last import, or null if the state is not mirrored.
create or replace function kl_internal.mirrored_version(p_state_id uuid)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select latest.version_no
    from kl_internal.last_imports as latest
    where latest.state_id = p_state_id and kl_internal.is_mirrored(p_state_id);
$$;
