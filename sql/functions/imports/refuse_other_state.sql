-- The rule: terraform init -migrate-state may not replace a state that is in use with the document
-- of another live state.
--
-- Example: one directory serves staging and prod through -backend-config. When a user switches to
-- prod, Terraform suggests -migrate-state, and uploads staging's document. That upload is refused.
--
-- A state is in use if it has managed objects and own writes. A copy of the state is left to
-- refuse_old_copy.sql, which defines both terms, so a state can move to another name and back. That
-- holds even if every object has changed there, because the other state began as a copy.

-- Check a document that a migration uploads to a whole state. Raises: KL302.
create or replace function kl_internal.refuse_other_state(
    p_state_id uuid,
    p_lineage  text,
    p_digests  uuid[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current constant kl_internal.state_versions := kl_internal.current_version(p_state_id);
    v_is_live boolean;
begin
    if kl_internal.is_copy(p_state_id, p_lineage, p_digests)
        or kl_internal.has_moved_to(p_state_id, p_lineage)
        or (kl_internal.last_own_write(p_state_id, kl_internal.all_paths())).version_no is null
        or not v_current.encrypted and not exists (
            select
            from kl_internal.open_objects(p_state_id, kl_internal.all_paths()) as object
            cross join lateral kl_internal.block_of(p_state_id, object.block) as block
            where block.mode = 'managed'
        )
    then
        return;
    end if;
    v_is_live := kl_internal.is_live_lineage(p_lineage);
    if v_is_live is not false then
        raise exception using
            errcode = 'KL302',
            detail = json_build_object(
                'current_serial', v_current.serial, 'current_lineage', v_current.lineage
            ),
            message = case
                when v_is_live then 'this document belongs to another state in Kilolock. '
                else 'this document may belong to a state in another database. '
            end || 'To switch to this state, run: terraform init -reconfigure. To replace it, use '
                'terraform state push -force';
    end if;
end;
$$;

-- Whether the state has left after its last own write, and a state of this database with p_lineage
-- has begun as that migration.
create or replace function kl_internal.has_moved_to(p_state_id uuid, p_lineage text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.last_departure(p_state_id, '') as departure (left_at)
        cross join kl_internal.last_own_write(p_state_id, kl_internal.all_paths()) as written
        cross join kl_internal.states as other
        cross join lateral kl_internal.version_of(other.id, 1) as first
        where other.deleted_at is null and first.lineage = p_lineage
            and first.operation = 'migration destination state'
            and written.created_at < departure.left_at and departure.left_at < first.created_at
            and kl_internal.is_copy(p_state_id, p_lineage, array(
                select object.digest
                from kl_internal.objects_at(other.id, 1, kl_internal.all_paths()) as object
            ))
    );
$$;

-- Whether p_lineage is the current lineage of an undeleted state, visible to the caller or not.
-- Null if that is unknown: another database is missing, or this is not the main database, which
-- alone can read the others.
create or replace function kl_internal.is_live_lineage(p_lineage text)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_local      constant text := coalesce(current_setting('kl.local', true), '');
    v_sent       constant text := kl_internal.view_all_states();
    v_is_partial constant boolean := kl_internal.skip_unreachable_databases()
        or exists (select from kl_internal.environments as environment where environment.is_guest);
    v_is_found   boolean;
begin
    -- EXECUTE plans the query for each call. A cached plan would ignore the setting kl.local.
    execute 'select exists (select from kl_internal.secured_states as s where s.lineage = $1)'
    into v_is_found using p_lineage;
    perform set_config('kl.caller', v_sent, true), set_config('kl.local', v_local, true);
    return case when v_is_found then true when not v_is_partial then false end;
end;
$$;
