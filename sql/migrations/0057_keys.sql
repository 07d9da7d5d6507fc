alter table kl_internal.slices
    -- The other keys of the blocks that the plan over this slice reads only by key.
    add column unread_keys kl_internal.paths,
    -- What its written instances read directly: {INSTANCE: {DEPENDENCY: [ADDRESS]}}.
    add column key_reads jsonb,
    -- The objects that the plan replaces or destroys. Null: all that it writes in those blocks.
    add column destroyed_objects text[],
    -- The instances and blocks that already read a replaced key in the configuration of the plan.
    add column known_readers text[],
    -- The version at which the plan has seen their dependents. Null: base_no.
    add column dependents_no bigint;

alter table kl_internal.apply_runs
    -- Copies of the slice's columns, which outlast the slice.
    add column unread_keys kl_internal.paths,
    add column key_reads jsonb;

-- For a state that the statistics lack, PostgreSQL can prefer this index to the primary key, and
-- then reads all of the state's receipts in each lookup.
drop index kl_internal.receipts_expires_at_idx;
