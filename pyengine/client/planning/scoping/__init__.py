"""What the strategies share.

`dependents` finds the blocks that a plan affects, and `orphans` the resources without a block.
`verification` compares a scoped plan with the full one. `hints` and `lock_access` have messages.
"""
