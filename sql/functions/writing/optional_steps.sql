-- The rule: an error while updating the planner's statistics (refresh_statistics) or the drift
-- findings (settle_drift) must not reject an upload or a commit, because the infrastructure has
-- already changed. write_version rolls back only the failed step.
--
-- Outdated statistics only slow queries down, so their failure only raises a warning. Outdated
-- drift findings can be wrong, so their failure is recorded (drift/drift_failures.sql).

-- Whether a write continues after the error p_sqlstate in refresh_statistics or settle_drift.
-- p_source: the kind of write. A query cancellation always fails the write, because the caller's
-- "when others" does not catch it.
create or replace function kl_internal.may_skip_step(p_source text, p_sqlstate text)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select
        -- Continue only for these kinds of write. A move, removal, rollback or edit changes no
        -- infrastructure, so rejecting it loses nothing.
        p_source in ('http_backend', 'import', 'apply', 'refresh')
        -- Fail on a deadlock, a serialization failure or a lock timeout: the caller retries those.
        and p_sqlstate not in ('40P01', '40001', '55P03');
$$;
