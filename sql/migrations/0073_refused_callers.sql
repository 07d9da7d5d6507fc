-- terraform force-unlock sends no ID. See functions/locks/unlock_state.sql.

-- Digests of the callers whose request for a lock was rejected with this lock's description.
alter table kl_internal.reservations add column refused_callers uuid[] not null default '{}';
