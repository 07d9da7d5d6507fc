"""Plan a scope with the real Terraform or OpenTofu binary.

`entry.plan_request` takes a `root_module` and a `request`. `planner` runs the `rounds` for one of
the two strategies, `named` and `changed`.
"""
