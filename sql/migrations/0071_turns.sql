-- Applies that rewrite one parent take turns. See functions/locks/turns.sql.

-- The turns that the holder has, or waits for. They conflict only with other turns.
alter table kl_internal.reservations add column turns kl_internal.paths not null default '{}';

-- The turns that an apply of the slice's plan needs. Null: the client has not said.
alter table kl_internal.slices add column turns kl_internal.paths;
