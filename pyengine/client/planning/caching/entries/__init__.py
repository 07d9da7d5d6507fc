"""Leave out of a huge probe the instances that an earlier plan has found unchanged.

Any edit of a data file voids the receipts of the blocks that loop over it. So each entry of such a
loop gets a receipt of its own, for the same entry, other inputs, stored objects and values read.

`inputs` describes those receipts. `probe` targets the entries without one, and stores new ones.
`effects` finds the entries that a plan's changes may reach. In any doubt, the full probe runs.
`computed_files` watches the files that only Terraform can name.
`costs` finds the loops that Terraform probes faster as a whole.
"""
