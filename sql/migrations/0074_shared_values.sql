-- Evidence that a plan is stale. See functions/plans/changed_source.sql.
alter table kl_internal.apply_runs
    -- The keyed hashes of the values that the run's changed instances read, and of the inputs that
    -- their loops combine. No view shows them. Null if the client has sent none.
    add column shared_values jsonb;
