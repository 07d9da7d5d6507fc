-- The turns that each resource type of a plan has caused, as {TYPE: paths}. A wait names the types
-- whose turns conflict. See functions/locks/turns.sql.
alter table kl_internal.slices add column turns_by_type jsonb;
