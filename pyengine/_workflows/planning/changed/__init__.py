"""The strategy of `-changed`: plan the blocks without a receipt, and those that they affect.

Start with `strategy`, which chooses the scope (`causes`). It reads the receipts (../caching) and
the state's `outline`, adds cheap dependents from `downstream` and the `affected` ones, and follows
the drift that a refresh finds, except `unused_drift`. `locked` leaves out the blocks of a
colleague's running apply.

In large blocks, the rounds pass through the phases of `probing`. `instances` chooses what to
refresh from a probe and from earlier `readings`, and `surprises` checks the result. At the end,
`storing` finds the drift that the apply saves, `recording` caches the results, and `report` has the
messages. In huge loops, ../caching/entries lets the probe skip the unedited instances.
"""
