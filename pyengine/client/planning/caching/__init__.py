"""Receipts: the server's records that Terraform has found nothing to do for the same inputs.

`receipts` looks up and stores those of blocks, and `reasons` says why a block has none. A receipt
notes the `drift` that its plan has seen, except `unused_drift`. It counts for a plan with a refresh
only with confirmed `provider_settings`. In huge loops, the package `entries` has a receipt for each
instance. The strategy of -changed uses all of this, and so does the plan of a branch's base.

configuration/files hashes the files and the input variables. `receipts` lists the other
inputs, such as environment variables and the binary's release, also for whole root modules.
"""
