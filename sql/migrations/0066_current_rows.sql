-- Without its last column, a search for the current objects of a block reads all that it ever had.
drop index kl_internal.objects_block_idx;
create index objects_block_idx on kl_internal.objects (state_id, block, (closed_no is null));

-- kl.drift selects these rows from kl.drift_history, which joins them by state_id.
create index drift_unsettled_idx on kl_internal.drift (state_id, path) where settled_at is null;
