"""Plan a root module, or a scope of it, with the real Terraform or OpenTofu binary.

Start with `entry.plan_request`, which takes a `root_module` and a `request`. It chooses one of the
strategies `plain`, `named` and `changed`, and `planner` runs `rounds` of `terraform plan` until
that strategy accepts the result. A *round* is one such plan. An *orphan* is a resource that is in
the state, but has no block.

- A root module has a client for its state (`state_client`), and temporary files (`runs`).
- Before a plan, `credentials` and `terragrunt` refuse unsafe setups.
- A round runs Terraform with `relaying` and `foreground`. It examines the result with
  `plan_output`, `scratch_checks` and `outdated`.
- The strategies use `dependents`, `orphans`, `verification`, `lock_access` and `hints`.
- `keys` finds the instances that an instance reads.
- `concurrency` shrinks their locks, and finds the changes that would undo another run.
  `skip_reverts` leaves those out of a plan.
- After a plan, `moves` and `affected_states` relate it to other states. `state_reads` (with
  `planned_reads`), `inventory` and `destroyed` update the server's records. `reverted_drift` warns
  of undone manual changes, and `summary` renders Markdown.
- The package `guards` then judges the plan.
- `provider_blocks` uses a plan to evaluate provider blocks for refreshes, and `drifted_blocks` one
  to see what an apply would do about drift. Both can run in a `mirrored_module`.
"""
