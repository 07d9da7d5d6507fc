-- The actions of a run's plan, which decide the history. See functions/history/planned_actions.sql.
alter table kl_internal.apply_runs
    -- The objects whose place the plan gives to new ones. Null if its actions are unknown.
    add column replaced_ids bigint[];

alter table kl_internal.run_objects
    -- The plan creates an object at this path, perhaps to replace one.
    add column is_created boolean not null default false,
    -- The digest of the path from which the plan moves an object to this one.
    add column moved_from uuid;
