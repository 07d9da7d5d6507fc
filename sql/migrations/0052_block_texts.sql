-- Evidence that a saved plan is stale. See functions/plans/stale_causes.sql.
alter table kl_internal.apply_runs
    -- The hash of the text of each block that the run's plan changes, and of each module call
    -- around one, by address. No view shows them: a short secret could be guessed from its hash.
    add column block_texts jsonb,
    -- The dependencies that the run reads only in single instances of their modules.
    add column module_reads text[],
    -- Terraform applies a plan that was saved earlier.
    add column is_saved_plan boolean not null default false;
