"""Plan a root module, or a scope of it, with the real Terraform or OpenTofu binary.

`entry.plan_request` takes a `root_module` and a `request`. `planner` runs the `rounds` for one of
the strategies `plain`, `named` and `changed`.
"""
