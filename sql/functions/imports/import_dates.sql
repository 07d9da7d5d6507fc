-- Set created_at of the current version, which an import has just written, to p_written_at: the
-- time at which the state file was written in the old backend. The date is never moved forward.
-- Also flag the version as imported, with no run and an unknown actor.
-- If refreshes of the mirrored state have saved versions after that time, backdate them too,
-- because pruning and lookups by time need dates that never decrease. For example, Terraform writes
-- the file at 10:00, a refresh saves v5 at 10:05, and the import saves v6 at 10:10. Both versions
-- get 10:00. v5, which was based on an outdated file, keeps 10:05 in refreshed_at.
create or replace function kl_internal.date_import(p_state_id uuid, p_written_at timestamptz)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_import  constant kl_internal.state_versions := kl_internal.current_version(p_state_id);
    -- The latest earlier version that is not a refresh of the mirrored state, or 0.
    v_from_no constant bigint := kl_internal.compared_version(v_import);
    v_date    timestamptz := least(p_written_at, v_import.created_at);
    v_skipped constant int8range := int8range(v_from_no, v_import.version_no, '()');
begin
    -- A file that is no newer than the last import was restored from an old copy, so its date is
    -- meaningless. Use the date of the previous version.
    if exists (
        select
        from kl_internal.version_of(p_state_id, v_from_no) as earlier
        where earlier.created_at >= v_date
    ) then
        select previous.created_at into v_date
        from kl_internal.version_of(p_state_id, v_import.version_no - 1) as previous;
    end if;
    update kl_internal.state_versions as version
    set created_at = v_date, run_id = null, imported = true, actor = 'unknown'
    where version.state_id = p_state_id and version.version_no = v_import.version_no;

    update kl_internal.state_versions as version
    set refreshed_at = version.created_at, created_at = v_date
    where version.state_id = p_state_id and version.version_no > v_from_no
        and version.created_at > v_date;
    -- Queue the refreshes' versions for rebuilding in change_index, because dates have changed.
    if found then
        perform kl_internal.invalidate_versions(p_state_id, int8multirange(v_skipped));
    end if;
end;
$$;
