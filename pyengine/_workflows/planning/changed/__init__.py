"""The strategy of `-changed`: plan the blocks without a receipt, and those that they affect.

Start with `strategy`, which chooses the scope and gives each block one of the `reasons`. It reads
the `receipts` and the state's `outline`, adds cheap dependents from `downstream`, and follows the
`drift` that a refresh finds. `locked` leaves out the blocks of a colleague's running apply.
`narrowing` shrinks the locks of the apply, and `report` has the messages.
"""
