-- The rule: terraform init -migrate-state may not replace a state with a copy that lacks the
-- state's own writes.
--
-- Example: a team moves a state from S3, and Ann applies a new queue in Kilolock. Bob pulls the new
-- backend block into a checkout that is initialized for S3. Terraform suggests -migrate-state, and
-- uploads the bucket's copy, which lacks the queue. That upload is refused.
--
-- Serials cannot show that a copy is old: a migration into an empty state restarts at 1 with a new
-- lineage, and the bucket may have advanced, too. So the rule has three steps:
--
-- 1. Find the last own write since the state departed (states/departed_states.sql). Imports,
--    refreshes and migrations are not own writes. Without one, nothing can be lost.
-- 2. Accept a document that is no copy. It replaces an unrelated state, as after a trial.
-- 3. Accept a copy that was taken after that write, as by terraform state pull.
--
-- Steps 2 and 3 compare objects. If encryption or pruning hides some, the upload is refused.

-- Check a document that a migration uploads to a state, or to its slice p_slice. p_paths has the
-- addresses that the upload replaces, and p_digests is null if the document is encrypted.
-- Raises: KL302.
create or replace function kl_internal.refuse_old_copy(
    p_state   kl_internal.states,
    p_slice   text,
    p_paths   kl_internal.paths,
    p_lineage text,
    p_digests uuid[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_head      record := kl_internal.slice_head(p_state.id, p_state.version_no, p_slice);
    v_write_no  bigint;
    v_is_opaque boolean;
begin
    -- A slice takes another lineage only while it is empty (check_document), and then loses
    -- nothing.
    if p_slice <> '' and v_head.lineage is distinct from p_lineage then
        return;
    end if;
    v_write_no := kl_internal.last_own_write(p_state.id, p_slice, p_paths);
    if v_write_no is null then
        return;
    end if;

    v_is_opaque := p_digests is null or exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state.id and (version.encrypted or version.pruned)
    );
    if not v_is_opaque then
        if p_slice = '' and not kl_internal.is_copy(p_state.id, p_lineage, p_digests) then
            return;
        elsif kl_internal.has_content_from(p_state.id, v_write_no, p_paths, p_digests) then
            return;
        end if;
    end if;

    raise exception using
        errcode = 'KL302',
        detail = json_build_object(
            'current_serial', v_head.serial, 'current_lineage', v_head.lineage
        ),
        message = format(
            'the state has changed in Kilolock (v%s), and this copy may lack that change. To use '
                'the state in Kilolock, run: terraform init -reconfigure. To replace it, use '
                'terraform state push -force',
            v_write_no
        );
end;
$$;

-- The number of the last own write that changed something within p_paths since the state or slice
-- last departed, or null. An encrypted or pruned version may have changed anything.
create or replace function kl_internal.last_own_write(
    p_state_id uuid,
    p_slice    text,
    p_paths    kl_internal.paths
)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_since constant timestamptz := coalesce(
        kl_internal.last_departure(p_state_id, p_slice), '-infinity'
    );
begin
    return (
        select version.version_no
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.created_at > v_since
            and not version.imported and version.source <> 'refresh'
            and version.operation is distinct from 'migration destination state'
            and (version.encrypted or version.pruned or exists (
                select
                from kl_internal.objects as object
                where object.state_id = p_state_id and p_paths @> object.path
                    and version.version_no in (object.opened_no, object.closed_no)
            ))
        order by version.version_no desc
        limit 1
    );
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
