-- kl apply can take its lock before Terraform starts, to check the policies under it
-- (policies/policy_basis.sql). It calls kl.lock_state with the ID of its run as the lock's ID.
-- Terraform then requests its own lock, and gets that reservation under its own ID. So the lock is
-- never released in between, and no other apply can overtake the check.
--
-- Only a Terraform that presents the run's ID gets the lock, and kl gives that ID only to the
-- process that it starts (applying/run_identity.py). A user name, a host or a token would prove
-- nothing, because the jobs of one runner share them.

-- Give the reservation of the run p_apply_id, if it has one, to the Terraform with the LockInfo
-- p_info. Return whether it had one. The caller holds the row lock of the state.
create or replace function kl_internal.pass_lock(
    p_state_id uuid,
    p_slice    text,
    p_info     json,
    p_apply_id uuid
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    update kl_internal.reservations as held
    set holder = p_info ->> 'ID',
        info = (p_info::jsonb || jsonb_build_object('Info', held.info ->> 'Info'))::json
    where held.state_id = p_state_id and held.holder = p_apply_id::text and held.slice = p_slice
        and not held.waits;
    if not found then
        return false;
    end if;
    update kl_internal.apply_runs as run
    set lock_id = p_info ->> 'ID'
    where run.state_id = p_state_id and run.id = p_apply_id;
    return true;
end;
$$;
