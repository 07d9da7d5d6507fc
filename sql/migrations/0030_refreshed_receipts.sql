-- Record whether a receipt rests on a provider's reading of its objects.

-- The version of the state at which a plan refreshed the block and found no change.
alter table kl_internal.receipts add column refreshed_no bigint;

-- That refresh found other values than the stored ones, so the receipt says nothing about a plan
-- without a refresh.
alter table kl_internal.receipts add column has_drift boolean not null default false;

-- The paths whose objects a refresh has stored or confirmed. Null if it wrote no version.
alter table kl_internal.refresh_runs add column confirmed kl_internal.paths;
