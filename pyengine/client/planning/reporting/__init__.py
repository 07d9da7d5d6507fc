"""Describe a plan. Nothing here stops one: that is the job of the guards.

`change_records` lists and counts its changes, and `summary` renders them as Markdown.
`affected_states` names the readers of changed outputs, `reverted_drift` the manual changes that the
plan undoes, and `unfinished_runs` the runs that still hold locks.
"""
