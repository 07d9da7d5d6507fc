-- The rule: if a write was stored although the update of its drift failed, the state's drift is
-- unknown until a complete refresh. That is one that begins after the write, and reads all objects
-- of the whole state. kl.last_refreshes and kl.health_checks report the failure meanwhile.

-- Record that the drift could not be updated for p_version, and log a warning. The warning has only
-- the error's SQLSTATE, because its message could contain a secret.
create or replace function kl_internal.record_drift_failure(
    p_version  kl_internal.state_versions,
    p_sqlstate text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    update kl_internal.states as state
    set drift_failed_no = p_version.version_no
    where state.id = p_version.state_id;
    raise warning
        'could not update the drift of state %: SQLSTATE %', p_version.state_id, p_sqlstate;
end;
$$;

-- Clear states.drift_failed_no after a complete refresh. Also end the findings of objects that have
-- left the state: the failed update should have ended them, and no refresh reads those objects.
-- Findings of the kind "deleted" stay open. So do a moved object's findings, at its old address,
-- because the drift may still exist.
create or replace function kl_internal.clear_drift_failure(p_origin kl_internal.reading_origin)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := p_origin.state_id;
begin
    perform kl_internal.end_findings(p_origin, array(
        select finding.id
        from kl_internal.drift as finding
        where finding.watched_state = v_state_id and finding.kind <> 'deleted'
            and not exists (select from kl_internal.open_object(v_state_id, finding.path))
            and finding.path not in (
                select earlier.path
                from kl_internal.predecessors as link
                cross join lateral kl_internal.object_of(v_state_id, link.previous_id) as earlier
                cross join lateral kl_internal.object_of(v_state_id, link.id) as later
                where link.state_id = v_state_id and link.relation in ('moved', 'bookkeeping')
                    and earlier.path <> later.path
            )
    ), 'refresh');
    update kl_internal.states as state set drift_failed_no = null where state.id = v_state_id;
end;
$$;
