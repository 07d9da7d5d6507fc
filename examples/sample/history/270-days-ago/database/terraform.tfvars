instance_class = "db.t4g.medium"
backup_days    = 7
password       = "first-sample-password"
