"""Decide what the apply of a plan with `-changed` locks, and when the plan waits for a lock."""

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.changed.cached_results import CachedResults
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.changed.probing import Phase
from pyengine.client.planning.changed.storing import (
    find_drift_to_store,
    find_refreshed_to_store,
)
from pyengine.client.planning.concurrency.key_reads import narrow_to_keys
from pyengine.client.planning.concurrency.locking import Locking, Reservation, find_reservation
from pyengine.client.planning.concurrency.removed_reads import without_later_keys
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round


class Reserving:
    """The locks of the plans of cuts, and of the apply that follows them."""

    def __init__(
        self, scope: CurrentScope, cache: CachedResults, request: Request, flags: list[str]
    ) -> None:
        self.root, self.scope, self._cache, self._request = scope.root, scope, cache, request
        self.locking = Locking(scope.root, flags)

    def must_wait(self, last: Round, reservation: Reservation) -> bool:
        """Return whether the plan needs a colleague's lock, and prepare the round that waits."""
        if not self.locking.must_wait(last, reservation, self._find_optional(last)):
            return False
        # A probe waits for the lock, so that a refresh is not repeated under it.
        if self.scope.probing.phase is Phase.UNDECIDED:
            # Only the refresh may have shown a colleague's unsaved change.
            self.locking.try_without_lock()
        self.scope.probing.start()
        return True

    def _find_optional(self, last: Round) -> set[Node]:
        """Return the blocks that a probe may have only to show that some are unedited.

        Those are the always planned blocks, and their dependencies outside the scope (locked.py).
        """
        if not (last.options.is_probe and self.scope.outline.applying):
            return set()
        probed = self.scope.causes.keys() & self._cache.receipts.always_planned.keys()
        dependencies = self.root.configuration.closure(probed, order=True)
        return probed | dependencies.difference(self.scope.causes)

    def find(self, last: Round, chosen: Cut) -> Reservation:
        """Return what an apply of the plan would lock."""
        if self._request.is_recursive and not last.needs_apply:
            return Reservation.whole(chosen)  # its result counts for all of the root module
        if last.options.is_probe or not self._request.refreshes:
            found = find_reservation(self.root, self.scope.orphans, last)
        else:
            shown = self._without_unused_drift(last)
            drifted, whole = find_refreshed_to_store(
                self._cache.receipts, shown, self.drift_to_store(last)
            )
            found = find_reservation(self.root, self.scope.orphans, last, drifted, whole)
        # Otherwise no lock depends on the keys, which take a run of Terraform.
        if self._request.will_apply or self._request.explain or self.scope.outline.applying:
            found = narrow_to_keys(self.root.configuration, self._cache.locked_keys, last, found)
            return without_later_keys(self.root, self._cache.locked_keys, last, found)
        return found

    def narrow(self, last: Round, chosen: Cut, reservation: Reservation) -> bool:
        """Let the apply lock only what it needs. Return False if the plan is stale."""
        if last.needs_apply or self.drift_to_store(last):
            return self.locking.narrow(last, reservation)
        return last.options.takes_lock or self.locking.narrow(last, Reservation.whole(chosen))

    def drift_to_store(self, last: Round) -> set[Node]:
        """Return the blocks that an apply stores although a cut's plan does not change them."""
        if not self._request.refreshes:
            return set()
        shown = self._without_unused_drift(last)
        return find_drift_to_store(self.root, shown, self.scope.edited)

    def _without_unused_drift(self, last: Round) -> Round:
        choice = self.scope.probing.choice
        return self._cache.unused_drift.hide(last, choice.probe if choice else None)
