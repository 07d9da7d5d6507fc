-- kl apply can take its lock before Terraform starts, to check the policies under it
-- (policies/policy_basis.sql). It calls kl.lock_state with the ID of its run as the lock's ID.
-- Terraform then requests its own lock, and gets that reservation under its own ID. So the lock is
-- never released in between, and no other apply can overtake the check.
--
-- Without a temporary slice, only the name in the request ties a Terraform to the run, and a
-- wrapper may start it in a container with another host name. So any apply of the same principal
-- gets the lock. With another name, the run gives up its claim to the lock and the writes under it.
-- If that was a stranger's Terraform, the run's own finds the state locked, or its plan stale.

-- If p_info is the LockInfo of such a Terraform, give it its run's reservation.
-- The caller holds the row lock of the state.
create or replace function kl_internal.pass_lock(p_state_id uuid, p_slice text, p_info json)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with run as (
        select begun.id, begun.lane = 'native-slice' or begun.who = p_info ->> 'Who' as is_own
        from kl_internal.apply_runs as begun
        where begun.state_id = p_state_id and begun.slice = p_slice and begun.awaits_finish
    ),
    passed as (
        update kl_internal.reservations as held
        set holder = p_info ->> 'ID',
            info = case
                when run.is_own
                then (p_info::jsonb || jsonb_build_object('Info', held.info ->> 'Info'))::json
                else p_info
            end
        from run
        where held.state_id = p_state_id and held.holder = run.id::text and not held.waits
            and p_info ->> 'Operation' = 'OperationTypeApply'
            and (run.is_own or held.principal = (kl_internal.caller()).principal)
            -- The request is neither from another kl apply, nor from a Terraform that is queued.
            and not exists (
                select
                from kl_internal.apply_runs as other
                where other.state_id = p_state_id
                    and other.id = kl_internal.uuid_or_null(p_info ->> 'ID')
            )
            and not exists (
                select
                from kl_internal.reservations as queued
                where queued.state_id = p_state_id and queued.holder = p_info ->> 'ID'
            )
        returning run.id, run.is_own
    )
    update kl_internal.apply_runs as run
    set lock_id = case when passed.is_own then p_info ->> 'ID' end
    from passed
    where run.state_id = p_state_id and run.id = passed.id;
$$;
