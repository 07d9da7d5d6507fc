"""`-recursive`: a loop around the one planner, for all root modules below a directory.

`discovery` finds the roots and `order` sorts them. `run` starts one process for each (`jobs`),
which initializes it and plans, previews or applies it (`work`), unless `skipping` proves that
nothing changed. `report` prints the outcome.
"""
