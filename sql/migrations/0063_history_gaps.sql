-- Every history query checks for states that began in another backend, and for states that were
-- deleted and imported again (functions/inventory/state_periods.sql).
create index state_versions_first_idx on kl_internal.state_versions (state_id) where version_no = 1;
create index states_deleted_import_idx on kl_internal.states (id)
    where deleted_at is not null and origin is not null;
