"""Notice that a plan would undo an apply from another branch.

Locks keep applies apart, but engineers who work at the same time lack one another's commits. A
planned change is a *revert* if its object was last changed by a run whose edits this checkout
lacks. SQL finds that run (sql/functions/plans/last_runs.sql), and git looks for its edits.

- `source` describes the commit and the edits from which a plan is made. An apply records that.
- `search` finds the reverts of a plan.
- `clean_plans` records that a commit without further edits agrees with the state. That is the
  evidence where git has none, as for a branch that was amended before its merge.
- `values` decides which reverts -skip-reverts may leave out.
- `messages` has the warning, the guard's objection, and the advice that replaces a hint.
"""
