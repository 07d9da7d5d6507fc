-- The rule: terraform init -migrate-state may not replace a state with a copy that lacks the
-- state's own writes.
--
-- Example: a team moves a state from S3, and Ann applies a new queue in Kilolock. Bob pulls the new
-- backend block into a checkout that is initialized for S3. Terraform suggests -migrate-state, and
-- uploads the bucket's copy, which lacks the queue. That upload is refused.
--
-- Serials cannot show that a copy is old: a migration into an empty state restarts at 1 with a new
-- lineage, and the bucket may have advanced, too. So the rule has four steps:
--
-- 1. Find the last own write. Imports, refreshes and migrations are not own writes. Without one,
--    nothing can be lost.
-- 2. Accept a document if the state has departed since (states/departed_states.sql), unless the
--    document is evidently older than that write. A departure may have failed or been declined.
-- 3. Accept a document that is no copy. It replaces an unrelated state, as after a trial.
-- 4. Accept a copy that was taken after that write, as by terraform state pull.
--
-- Steps 3 and 4 compare objects. If encryption or pruning hides some, they accept nothing.

-- Check a document that a migration uploads to a state, or to its slice p_slice. p_paths has the
-- addresses that the upload replaces, and p_digests is null if the document is encrypted.
-- Raises: KL302.
create or replace function kl_internal.refuse_old_copy(
    p_state   kl_internal.states,
    p_slice   text,
    p_paths   kl_internal.paths,
    p_head    kl_internal.document_head,
    p_digests uuid[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current   record := kl_internal.slice_head(p_state.id, p_state.version_no, p_slice);
    v_write     kl_internal.state_versions%rowtype;
    v_is_opaque boolean;
begin
    -- A slice takes another lineage only while it is empty (check_document), and then loses
    -- nothing.
    if p_slice <> '' and v_current.lineage is distinct from p_head.lineage then
        return;
    end if;
    v_write := kl_internal.last_own_write(p_state.id, p_paths);
    if v_write.version_no is null then
        return;
    end if;
    -- For a slice, check_document refuses an old serial.
    if kl_internal.last_departure(p_state.id, p_slice) > v_write.created_at
        and (p_slice <> '' or not kl_internal.precedes_write(v_write, p_head, p_digests))
    then
        return;
    end if;

    v_is_opaque := p_digests is null or exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state.id and (version.encrypted or version.pruned)
    );
    if not v_is_opaque then
        if p_slice = '' and not kl_internal.is_copy(p_state.id, p_head.lineage, p_digests) then
            return;
        elsif kl_internal.has_content_from(p_state.id, v_write.version_no, p_paths, p_digests) then
            return;
        end if;
    end if;

    raise exception using
        errcode = 'KL302',
        detail = json_build_object(
            'current_serial', v_current.serial, 'current_lineage', v_current.lineage
        ),
        message = format(
            'the state has changed in Kilolock (v%s), and this copy may lack that change. To use '
                'the state in Kilolock, run: terraform init -reconfigure. To replace it, use '
                'terraform state push -force',
            v_write.version_no
        );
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
            from kl_internal.objects as object
            where object.state_id = p_state_id and p_paths @> object.path
                and version.version_no in (object.opened_no, object.closed_no)
        ))
    order by version.version_no desc
    limit 1;
$$;

-- Whether a document of the whole state is evidently older than a write. A migration sends the
-- serial of its source plus one, so a state that left after the write returns with a higher serial.
-- The serials of two lineages are unrelated, so then only equal objects are evidence.
create or replace function kl_internal.precedes_write(
    p_write   kl_internal.state_versions,
    p_head    kl_internal.document_head,
    p_digests uuid[]
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_head.lineage = p_write.lineage then p_head.serial <= p_write.serial
        else exists (
            select
            from kl_internal.versions_with(p_write.state_id, p_digests) as version
            where version.version_no < p_write.version_no and version.digest <> p_write.digest
        )
    end;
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
