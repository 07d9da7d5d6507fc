alter table kl_internal.slices
    -- The configuration paths of the dependencies that the slice of a plan locks only by key.
    add column keyed_blocks text[] not null default '{}',
    -- What its written instances read directly: {INSTANCE: {DEPENDENCY: [ADDRESS]}}.
    add column key_reads jsonb,
    -- The objects that the plan replaces or destroys. Null: all that it writes in those blocks.
    add column destroyed_objects text[],
    -- The version at which the plan has seen their dependents. Null: base_no.
    add column dependents_no bigint;

alter table kl_internal.apply_runs
    -- A copy of slices.key_reads, which outlasts the slice.
    add column key_reads jsonb;

-- For a state that the statistics lack, PostgreSQL can prefer this index to the primary key, and
-- then reads all of the state's receipts in each lookup.
drop index kl_internal.receipts_expires_at_idx;
