-- Every page of the web UI counts kl.current_resource_drift, a small part of this table.
create index drift_current_idx on kl_internal.drift (state_id)
    where settled_at is null and left_no is null and kind in ('changed', 'deleted');

create index refresh_runs_to_no_idx on kl_internal.refresh_runs (state_id, to_no)
    where to_no is not null;
