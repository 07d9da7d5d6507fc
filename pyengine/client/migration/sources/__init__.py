"""The places from which kl imports states, and to which it exports them.

- `store` is their interface, and maps the paths of files to state names.
- `kinds` is the table of their URL schemes and backends, and `opening` opens a location.
- `bucket` (S3), `gcs`, `azure_container` and `directory` have files. `bucket_listing` lists S3,
  `bucket_keys` maps its keys to state names, and `aws_clients` gives the AWS SDK our proxy rules.
- `tfe` and `gitlab` are *services*, which keep states behind an API. `service` sends their
  requests, `tfe_api` describes the workspaces of HCP Terraform, and `service_locations` finds the
  state that a block names.
"""
