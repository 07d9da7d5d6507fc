"""Save or apply the plan of one root module, record that apply, and recover if it did not finish.

There are three ways in. The last two end in apply.py, which runs `terraform apply`:

- plan_and_save.py plans a request, and may save that plan.
- from_request.py plans a request, and applies that plan.
- from_file.py applies a saved plan.

Before Terraform starts:

- variable_files.py copies the variable files that can be read only once.
- saved_plan.py describes a plan in a manifest, and saves both in one file.
- guard_notices.py words the verdict of planning/guards/judging.py for an apply. For a plan,
  plan_and_save.py does that itself.
- turns.py tells the server which parents the apply rewrites, so that it waits for their turns.
- apply_run.py records the apply in kl.apply_runs, and then watches for an abort or a wait.
- policy_lock.py takes the lock ahead of Terraform, to check the mandatory policies under it.
  With run_identity.py, only the run's own Terraform can take that lock over.
- found_drift.py tells the server about the drift that the apply will store.

While it runs, and afterwards:

- terraform_output.py passes on its output, in which diagnosis.py finds the failed addresses.
- staleness.py names the runs that have made a plan stale.
- missing_version.py examines an apply that succeeded without saving a state.
- The package outputs computes the outputs that a scoped apply did not write.
- failures.py records why it did not succeed, and announces that.
- recovery.py implements `kl recover`.
"""
