"""`-recursive`: a loop around the one planner, for all root modules below a directory.

`finding` discovers and orders the root modules ("roots"), and `skipping` proves some unchanged.
`running` starts a process for each of the others. `reviewing` has the previews and the report.
"""
