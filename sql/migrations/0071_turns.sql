-- Applies that rewrite one parent take turns. See functions/locks/turns.sql.

-- The turns that the holder has, or waits for. They conflict only with other turns.
alter table kl_internal.reservations add column turns kl_internal.paths not null default '{}';

-- The request is queued, and only turns have blocked it.
alter table kl_internal.reservations add column waits_for_turn boolean not null default false;

-- The turns that an apply of the slice's plan needs. Null: the client has not said.
alter table kl_internal.slices add column turns kl_internal.paths;

-- The blocks that refer to one that the plan updates: {BLOCK: [UPDATED BLOCK]}. See
-- functions/plans/changed_children.sql.
alter table kl_internal.slices add column referrers jsonb;
