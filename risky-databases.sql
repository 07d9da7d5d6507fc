select state_name, address from types.aws_db_instance
where publicly_accessible or backup_retention_period < 7;
