"""Decide at a root module's turn whether `-changed` can still skip it.

Before the run, kl has compared each root with its receipts. Since then, the earlier roots may have
changed outputs, files, or objects that a data source looks up.
"""

from collections.abc import Iterable

from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.reviewing.lookup_matching import has_lookups
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.client.roots.running.work import PreviewSource
from pyengine.client.roots.skipping.survey import ReceiptComparison


class Skips:
    """The skips of one run. `outcomes` grows as its roots end."""

    def __init__(
        self,
        comparison: ReceiptComparison,
        order: Order,
        outcomes: Outcomes,
        review: Review | None,
        *,
        is_apply: bool,
    ) -> None:
        self._comparison = comparison
        self._order = order
        self._outcomes = outcomes
        self._review = review
        self._is_apply = is_apply
        self._compared_again: set[DiscoveredRoot] = set()

    def find_reason_to_plan(
        self, root: DiscoveredRoot, sources: Iterable[PreviewSource]
    ) -> str | None:
        """Return why a root must be planned, or None if it can be skipped.

        `sources` has the states whose outputs the root may read, and earlier plans will change.
        """
        writers = []
        for source in sources:
            if source.is_certain:
                writers += source.writers
        if writers:
            return f"it reads planned outputs of {name_roots(writers)}"

        self._update_comparison(root)
        reviewed = self._review and self._review.by_name.get(root.name)
        if reviewed and reviewed.changes:
            return self._comparison.reasons[root] or "its review has changes"
        return self._find_changed_lookup(root) or self._comparison.reasons[root]

    def outcome_of(self, root: DiscoveredRoot) -> RootOutcome:
        """Return the outcome of a skipped root."""
        outcome = RootOutcome(Status.SKIPPED)
        if root.checkout and self._comparison.has_data_sources(root):
            outcome.has_lookups = has_lookups(root.checkout)
        return outcome

    def _update_comparison(self, root: DiscoveredRoot) -> None:
        """Compare a root with its receipts again if a root before it has run.

        Even an empty plan takes time, in which a colleague may have applied that root.
        """
        before = [*self._order.follows[root], *self._order.cycles[root]]
        if self._comparison.has_data_sources(root):
            before += self._order.reaching(root)

        ended = map(self._outcomes.get, before)
        has_run = any(outcome and outcome.status is not Status.SKIPPED for outcome in ended)
        # An apply can also write the files of a root that follows it through a skipped one.
        follows_an_apply = self._is_apply and not self._compared_again.isdisjoint(before)
        if has_run or follows_an_apply:
            self._compared_again.add(root)
            self._comparison.compare_again(root)

    def _find_changed_lookup(self, root: DiscoveredRoot) -> str | None:
        """Say which changes may reach the data sources that a root's skip relies on."""
        if not self._comparison.has_data_sources(root):
            return None

        # Even a new output ends the skip during the apply, so the review must plan the root.
        upstream = self._order.reaching(root) & self._outcomes.keys()
        if names := name_roots(other for other in upstream if self._outcomes[other].changes):
            return f"its data sources may see the changes of {names}"

        others = (other for other in self._order.cycles[root] if other is not root)
        if names := name_roots(other for other in others if self._comparison.reasons[other]):
            return f"its data sources may see changes of {names} in its cycle"
        return None
