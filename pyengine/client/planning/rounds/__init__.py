"""One round of planning: Terraform plans a cut or the real directory, and kl reads the result.

Start with `one_round`. It runs Terraform with `relaying` and `foreground`, and examines the result
with `plan_output`, `scratch_checks` and `outdated`.
"""
