-- The run that holds the conflicting reservation. Null for a lock of plain Terraform.
alter type kl_internal.conflict add attribute apply_id uuid;
