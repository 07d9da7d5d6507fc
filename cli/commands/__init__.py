"""The Click commands of kl. Each parses its options, calls a workflow, and prints the result.

`TASKS` in cli/main.py names the module of each top-level command, and finds the command in that
module's `COMMANDS`. A command's docstring is its help text, and an integer that it returns is the
exit status. Imports inside functions keep start-up fast for the commands that do not need them.

- Planning and applying: `plan.py`, `apply.py` and `check.py`. `recursive.py` implements -recursive,
  with `recursive_report.py`. `env.py` has -root, and `terraform_options.py` Terraform's flags.
- Drift: `refresh.py` with `refresh_report.py`, `drift.py` with `drift_age.py`, `unmanaged.py`,
  and `provider.py`.
- Inspecting: `states.py`, `outputs.py`, `find.py`, `graph.py`, `query.py` and `history.py`.
- Changing a state: `resources.py`, `documents.py`, `edit.py` with `editor.py`, `slices.py`,
  `locks.py`, `deletion.py` and `retention.py`.
- Moving states in and out: `mirror.py`, `migrate.py` and `migrate_*.py`.
- The client itself: `login.py` and `version.py`.
"""
