"""What exists before the first round of a plan.

A `root_module` has a client for its state (`state_client`), and temporary files (`runs`).
`credentials` and `terragrunt` refuse unsafe setups.
"""
