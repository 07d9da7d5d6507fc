instance_class = "db.m7g.large"
backup_days    = 30
password       = "second-sample-password"
