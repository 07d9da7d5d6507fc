-- A scoped kl apply is an apply run whose locks and writes are Terraform's own.
-- lane: null for a client of the protocol. slice, who: how Terraform's lock will look; who is null
-- if it takes none. lock_id: that lock. blocks: the configuration addresses that the plan changes.
-- slice is null again once kl has finished the run.
alter table kl_internal.apply_runs
    add column lane text,
    add column slice text,
    add column who text,
    add column lock_id text,
    add column git_commit text,
    add column blocks text[],
    add constraint apply_runs_lane_check check (lane in ('native-slice', 'full-trunk-fallback'));

create index apply_runs_unfinished_idx on kl_internal.apply_runs (state_id, slice)
    where slice is not null;
