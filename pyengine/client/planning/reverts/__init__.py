"""Notice that a plan would undo an apply from another branch.

Locks keep applies apart, but engineers who work at the same time lack one another's commits. A
planned change is a *revert* if its object was last changed by a run whose edits this checkout
lacks. SQL finds that run, and git looks for its edits. If git does not find them, the change is a
*suspect*, until a plan of the branch's base shows whether it is the branch's own.

- `source` describes the commit and the edits from which a plan is made. An apply records that.
- `last_runs` reads those records.
- `search` finds the suspects of a plan, with the evidence of `merges` and `stale_submodules`.
- `clean_plans` records that a commit without further edits agrees with the state. That is evidence
  where git has none, as for a branch that was amended before its merge.
- The package `base` plans the base.
- `values` decides which reverts -skip-reverts may leave out.
- `deletions` finds the destroyed objects whose block this checkout has deleted.
- `shared_values` hashes the source code that a plan relies on, to compare it with other runs'.
  `new_blocks` finds the blocks that rely on all keys of their loops.
- `state_moves` finds the plans that would undo a `state mv`, which needs no git.
- `messages` has the warnings and the objection, and `ways_out` the commands that end a stop.
"""
