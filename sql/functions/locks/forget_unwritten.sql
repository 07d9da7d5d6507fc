-- Delete the state if it has no version, and no reservation, slice or run uses it. Locking a state
-- that does not exist creates such an empty row.
create or replace function kl_internal.forget_unwritten(p_state kl_internal.states)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.states as s
    where s.id = p_state.id and s.version_no = 0
        and not exists (select from kl_internal.reservations as r where r.state_id = s.id)
        and not exists (select from kl_internal.slices as c where c.state_id = s.id)
        and not exists (select from kl_internal.apply_runs as a where a.state_id = s.id);
$$;
