-- The rule: an error while updating the planner's statistics (refresh_statistics) or the drift
-- findings (settle_drift) must not reject an upload or a commit, because the infrastructure has
-- already changed. write_version rolls back only the failed step.
--
-- Outdated statistics only slow queries down. Outdated drift can be wrong, so that failure is
-- recorded (drift/drift_failures.sql).

-- Whether a write continues after an error in one of those steps. A cancellation never gets here,
-- because "when others" does not catch it.
create or replace function kl_internal.may_skip_step(p_source text, p_sqlstate text)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select
        -- A move, removal, rollback or edit changes only the state, so rejecting it loses nothing.
        p_source in ('http_backend', 'import', 'apply', 'refresh')
        -- After a deadlock, a serialization failure or a lock timeout, the caller tries again.
        and p_sqlstate not in ('40P01', '40001', '55P03');
$$;
