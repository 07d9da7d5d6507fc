-- A data source takes the marks of its state's resources of the same type. The type is the last
-- step but one of a configuration path.
create index sensitive_marks_type_idx
    on kl_internal.sensitive_marks (state_id, split_part(config_path, E'\x02', -2));
