-- A killed client reports no result, and its run is stored as expired only when another client
-- locks the state. The views must not call it running until then, so they compute its expiry.
-- A client that is still alive can finish such a run as usual.

-- Record that the locks p_lock_ids were released. After Terraform's own unlock, kl needs a moment
-- to report the result. After a forced one, the run cannot save anything more.
create or replace function kl_internal.expect_results(
    p_state_id  uuid,
    p_lock_ids  text[],
    p_is_forced boolean
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.apply_runs as run
    set overdue_at = clock_timestamp() + case when p_is_forced then interval '0' else '1 min' end
    where run.state_id = p_state_id and run.awaits_finish and run.lock_id = any (p_lock_ids);
$$;

-- The runs that are stored as running, although their client has been silent for too long.
create or replace view kl_internal.overdue_runs as
select run.state_id, run.id, deadline.at as expired_at
from kl_internal.apply_runs as run
left join lateral (
    select held.expires_at, held.waits
    from kl_internal.reservations as held
    where held.state_id = run.state_id and held.holder = coalesce(run.lock_id, run.id::text)
    offset 0  -- forces an index lookup, whatever the row estimates
) as held on true
cross join lateral (
    select case
        -- A lease ends by itself. Terraform's lock has none.
        when not held.waits then held.expires_at
        when held.expires_at > now() then null
        -- A kl apply that never got a lock has the same time as in kl_internal.claim_lock.
        when run.awaits_finish then coalesce(
            run.overdue_at,
            run.started_at + case when run.who is null then interval '1 day' else '10 min' end
        )
    end
) as deadline (at)
where run.status = 'running' and deadline.at <= clock_timestamp();
