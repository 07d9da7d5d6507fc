-- Whom a lock is shown under, and when its run counts as killed.

-- The name in the caller's identity, under which the history shows its writes. Null without one.
alter table kl_internal.reservations add column person text;

-- Set when the run's lock is released. See functions/locks/overdue_runs.sql.
alter table kl_internal.apply_runs add column overdue_at timestamptz;
