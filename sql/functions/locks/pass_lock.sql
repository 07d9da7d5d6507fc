-- kl apply can take its lock before Terraform starts, to check the policies under it
-- (policies/policy_basis.sql). It calls kl.lock_state with the ID of its run as the lock's ID.
-- Terraform then requests its own lock, and gets that reservation under its own ID. So the lock is
-- never released in between, and no other apply can overtake the check.

-- If p_info is the LockInfo of such a Terraform, give it its run's reservation.
-- The caller holds the row lock of the state.
create or replace function kl_internal.pass_lock(p_state_id uuid, p_slice text, p_info json)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with passed as (
        update kl_internal.reservations as held
        set holder = p_info ->> 'ID',
            info = (p_info::jsonb || jsonb_build_object('Info', held.info ->> 'Info'))::json
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.slice = p_slice and run.awaits_finish
            and held.state_id = p_state_id and held.holder = run.id::text and not held.waits
            and p_info ->> 'Operation' = 'OperationTypeApply'
            -- Without a slice of its own, only the name ties a Terraform to the run.
            and (run.lane = 'native-slice' or run.who = p_info ->> 'Who')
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
        returning run.id
    )
    update kl_internal.apply_runs as run
    set lock_id = p_info ->> 'ID'
    from passed
    where run.state_id = p_state_id and run.id = passed.id;
$$;
