"""The strategy of `-changed`: plan the blocks without a receipt, and those that they affect.

Start with `strategy`, which runs the rounds. `selection` fills the `current_scope` (`causes`). It
reads the `cached_results` (../caching) and the state's `outline`, adds cheap dependents from
`downstream` and the `affected` ones, and follows the drift that a refresh finds, except
unused drift. `locked` leaves out the blocks of a colleague's running apply.

In large blocks, the rounds pass through the phases of `probing`. `instances` chooses what to
refresh from a probe and from earlier `readings`, and `surprises` checks the result. In huge loops,
../caching/entries lets the probe skip the unedited instances.

At the end, `storing` finds the drift that the apply saves, and `reserving` what it locks.
`recording` caches the results, `objections` can stop the apply, and `report` has the messages.
Any plan that caches no results passes its drift on through `seen_drift`.
"""
