"""Run the Terraform or OpenTofu binary, and read its files.

- `binary` runs it, `signals` forwards interrupts to it, and `flags` sorts its flags by command.
- `backend` reads the backend settings that `init` has recorded. `backend_sources` compares that
  record with the backend block and the [[root]] tables.
- `plan_file` reads a plan into the types of `plan` and `prior_state`, either directly or through
  `shown_plan`. `state_changes` tells whether its apply must write the state.
- `releases` lists the releases whose plan files and `init` kl knows.
- `state_blocks` reads the state documents for `prior_state`, and `refresh_results` compares their
  objects.
- `key_spellings` handles the instance keys that Terraform and the server print differently.
- `targeting` removes the warnings about -target from its output.
- `errors` parses the errors in its output, and `masking` removes known secrets from it.
- `own_commands` says what to run instead of the commands that kl lacks.
- `relay` serves large providers to Terraform, to shorten a plan.
"""
