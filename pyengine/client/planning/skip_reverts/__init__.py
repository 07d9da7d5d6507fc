"""-skip-reverts: plan everything except the reverts that the package `reverts` finds.

`selection` leaves them out of the planner's rounds. `objections` then decides whether the remaining
plan can be applied without them, `comparison` whether it relies on the same source code as their
runs, and `report` names them. `unrecorded` adds the destructions of objects that no commit is known
to have written.
"""
