-- The rule: terraform init -migrate-state may not replace a state with a copy that lacks the
-- state's own writes.
--
-- Example: a team moves a state from S3, and Ann applies a new queue in Kilolock. Bob pulls the new
-- backend block into a checkout that is initialized for S3. Terraform suggests -migrate-state, and
-- uploads the bucket's copy, which lacks the queue. That upload is refused.
--
-- A copy that is evidently older than the state is always refused (is_evidently_older). But a high
-- serial proves nothing: a migration into an empty state restarts at 1 with a new lineage, and the
-- bucket may have advanced, too. So any other document is accepted only in one of these cases:
--
-- 1. The state has had no own write, or has departed since the last one and not yet returned
--    (states/departed_states.sql). Imports, refreshes and migrations are not own writes.
-- 2. The document is no copy. It replaces an unrelated state, as after a trial, unless it is
--    another live state's document (refuse_other_state.sql).
-- 3. The copy was taken after the last own write, as by terraform state pull.
--
-- Cases 2 and 3 compare objects. If encryption or pruning hides some, they do not apply.

-- Check a document that a migration uploads to a state, or to its slice p_slice. p_paths has the
-- addresses that the upload replaces, and p_digests is null if the document is encrypted.
-- p_differs: the document has other objects than the state. Raises: KL302.
create or replace function kl_internal.refuse_old_copy(
    p_state   kl_internal.states,
    p_slice   text,
    p_paths   kl_internal.paths,
    p_head    kl_internal.document_head,
    p_digests uuid[],
    p_differs boolean
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current kl_internal.state_versions%rowtype := kl_internal.current_version(p_state.id);
    v_seen    record := kl_internal.slice_head(p_state.id, p_state.version_no, p_slice);
begin
    -- An encrypted version keeps the objects of the version before it, so only its other fields,
    -- which have a hash of the document, show whether it differs.
    if p_digests is null or v_current.encrypted then
        p_differs := p_head.rest::text is distinct from v_current.rest::text;
    end if;
    if p_state.version_no = 0 or not p_differs then
        return;
    end if;
    -- check_document refuses a slice's old serial. It accepts another lineage only while the slice
    -- is empty, which then loses nothing.
    if p_slice <> '' and v_seen.lineage is distinct from p_head.lineage then
        return;
    end if;

    if p_slice = '' then
        perform kl_internal.refuse_other_state(p_state.id, p_head.lineage, p_digests);
    end if;
    if (p_slice = '' and kl_internal.is_evidently_older(p_state.id, p_head, p_digests))
        or kl_internal.may_lack_own_write(p_state.id, p_slice, p_paths, p_head.lineage, p_digests)
    then
        raise exception using
            errcode = 'KL302',
            detail = json_build_object(
                'current_serial', v_seen.serial, 'current_lineage', v_seen.lineage
            ),
            message = 'this copy may lack changes that the state in Kilolock has. To use that '
                'state, run: terraform init -reconfigure. To replace it, use terraform state push '
                '-force';
    end if;
end;
$$;

-- Whether a document of the whole state is evidently older than the state's last write other than a
-- refresh. This does not depend on a departure, which may have failed or been declined.
create or replace function kl_internal.is_evidently_older(
    p_state_id uuid,
    p_head     kl_internal.document_head,
    p_digests  uuid[]
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The numbers of the versions that have exactly the document's objects.
    v_equal constant bigint[] := array(
        select version.version_no from kl_internal.versions_with(p_state_id, p_digests) as version
    );
    v_last  constant kl_internal.state_versions := kl_internal.last_write(p_state_id);
begin
    return case
        when v_last.version_no = any (v_equal) then false
        -- A migration sends its source's serial plus one.
        when p_head.lineage = v_last.lineage then p_head.serial <= v_last.serial
        -- The serials of two lineages are unrelated.
        else v_last.version_no > any (v_equal)
    end;
end;
$$;

-- Whether none of the three cases at the top of this file applies.
create or replace function kl_internal.may_lack_own_write(
    p_state_id uuid,
    p_slice    text,
    p_paths    kl_internal.paths,
    p_lineage  text,
    p_digests  uuid[]
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_write       constant kl_internal.state_versions
        := kl_internal.last_own_write(p_state_id, p_paths);
    v_departed_at constant timestamptz := kl_internal.last_departure(p_state_id, p_slice);
begin
    if v_write.version_no is null then
        return false;
    elsif v_departed_at > v_write.created_at and not exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.created_at > v_departed_at
            and version.operation = 'migration destination state' and p_slice = ''
    ) then
        return false;
    elsif p_digests is null or exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and (version.encrypted or version.pruned)
    ) then
        return true;
    elsif p_slice = '' and not kl_internal.is_copy(p_state_id, p_lineage, p_digests) then
        return false;
    end if;
    return not kl_internal.has_content_from(p_state_id, v_write.version_no, p_paths, p_digests);
end;
$$;

-- The last own write that changed something within p_paths, or a row of nulls. An encrypted or
-- pruned version may have changed anything.
create or replace function kl_internal.last_own_write(p_state_id uuid, p_paths kl_internal.paths)
returns kl_internal.state_versions
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select version.*
    from kl_internal.state_versions as version
    where version.state_id = p_state_id
        and not version.imported and version.source <> 'refresh'
        and version.operation is distinct from 'migration destination state'
        and (version.encrypted or version.pruned or exists (
            select
            from (
                select opened.path
                from kl_internal.objects as opened
                where opened.state_id = p_state_id and opened.opened_no = version.version_no
                union all
                select closed.path
                from kl_internal.objects as closed
                where closed.state_id = p_state_id and closed.closed_no = version.version_no
                offset 0  -- forces index lookups, instead of a scan of all objects of the state
            ) as changed
            where p_paths @> changed.path
        ))
    order by version.version_no desc
    limit 1;
$$;

-- Whether a document shares a lineage or a managed object with any version of a state. Unrelated
-- states can have equal outputs and data sources.
create or replace function kl_internal.is_copy(p_state_id uuid, p_lineage text, p_digests uuid[])
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.lineage = p_lineage
    ) or exists (
        select
        from kl_internal.objects as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where object.state_id = p_state_id and block.mode = 'managed'
            -- IS TRUE keeps this a hashed subplan; a join may become a nested loop.
            and (object.digest in (select unnest(p_digests))) is true
    );
$$;

-- Whether a document has a managed object within p_paths whose attributes first appeared in version
-- p_version_no. A new digest would not prove that: another release of Terraform writes an unchanged
-- object in another form, both in an apply and in a migration.
create or replace function kl_internal.has_content_from(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      kl_internal.paths,
    p_digests    uuid[]
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.objects as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where object.state_id = p_state_id and object.opened_no = p_version_no
            and p_paths @> object.path and block.mode = 'managed'
            -- IS TRUE keeps this a hashed subplan; a join may become a nested loop.
            and (object.digest in (select unnest(p_digests))) is true
            and not exists (
                select
                from kl_internal.objects_ever_at(p_state_id, array[object.path]) as earlier
                where earlier.opened_no < p_version_no
                    and kl_internal.projected(earlier.body) -> 'attributes'
                        is not distinct from kl_internal.projected(object.body) -> 'attributes'
            )
    );
$$;
