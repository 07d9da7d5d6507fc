"""The strategy of `-f` and `-target`: only the blocks that the user named may change.

`selection` turns the flags into a scope, `strategy` keeps the plan inside that scope, and `report`
has the messages. `written_files` finds the blocks that a plan affects through a file. `bystanders`
keeps the keys of other branches out of the plan.
"""
