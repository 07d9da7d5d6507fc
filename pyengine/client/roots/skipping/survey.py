"""Compare all root modules with their receipts, to find those that `-changed` need not plan.

This file surveys all roots before the run: it computes their current digests, and looks them up in
batches. The result is provisional: running/skips.py compares a root again if a root before it has
run.

A root can have several digests that allow a skip, one for each `SkipRule`. The rule EXACT covers
all inputs. The others rely on `assume_unchanged` or `skip_unedited` in .kl.toml, with which the
user accepts inputs that kl cannot compare, such as data sources.
"""

from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.request import FULL_BY_CHOICE
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.skipping.inputs import Inputs, read_inputs
from pyengine.client.roots.skipping.receipts import (
    REASONS,
    Digests,
    SkipRule,
    digests_of,
    find_unusable_state,
)
from pyengine.client.terraform.binary import find_binary
from pyengine.errors import KilolockError

# Why a matching receipt does not count, in a run with a refresh and in a run without one.
_UNREAD: Final = (
    "no refresh has read some of its objects since they were last written, or with the current"
    " settings of their provider"
)
_DRIFTED: Final = "it was found unchanged only after a refresh that was not stored"


class ReceiptComparison:
    """Says for each root why it must be planned, or under which rule it can be skipped."""

    def __init__(
        self, repository: Repository, order: Order, *, changed: bool, refreshes: bool = False
    ) -> None:
        """Compare the roots if `changed` is set. Otherwise every root must be planned.

        If the run `refreshes`, a receipt counts only if providers have read all objects of the root
        since they were last written.
        """
        self._repository, self._refreshes = repository, refreshes
        # Why a root is never planned: an error of the order, or an unreadable input.
        self.errors = dict(order.errors)
        # The states that the roots read, as they were last seen.
        self.upstream = dict(repository.upstream)
        # The local inputs of each root that is compared.
        self.inputs: dict[DiscoveredRoot, Inputs] = {}
        # Why each root must be planned, or None if it can be skipped.
        self.reasons: dict[DiscoveredRoot, str | None] = dict.fromkeys(
            repository.roots, FULL_BY_CHOICE
        )
        # For each root that can be skipped, the rule of the receipt that matched.
        self._rules: dict[DiscoveredRoot, SkipRule] = {}

        candidates = order.roots if changed else []
        for root in candidates:
            if root.checkout and root not in self.errors:
                try:
                    self.inputs[root] = self._read_inputs(root, root.checkout)
                except (KilolockError, OSError) as exc:
                    self.errors[root] = str(exc)
        self._compare(list(self.inputs))

    def setting_of(self, root: DiscoveredRoot) -> str | None:
        """Return the setting that a root's skip relies on."""
        return self._rules.get(root, SkipRule.EXACT).setting

    def has_data_sources(self, root: DiscoveredRoot) -> bool:
        """Return whether a root's skip relies on the values of data sources."""
        return self._rules.get(root, SkipRule.EXACT).has_data_sources

    def compare_again(self, root: DiscoveredRoot) -> None:
        """Decide again with the outputs and files that earlier roots may have written."""
        if root in self.inputs:
            try:
                self.inputs[root] = self._read_inputs(root, self._repository.read_again(root))
            except (KilolockError, OSError) as exc:
                self.inputs[root] = Inputs(never_skip_reason=str(exc))
            self.upstream.update(self._repository.read_upstream([root]))
            self._compare([root])

    def hash_inputs(self, root: DiscoveredRoot) -> Inputs | None:
        """Return a root's inputs for a review, or None if no run may skip that root."""
        inputs = self.inputs.get(root)
        if inputs is None:
            try:
                inputs = self._read_inputs(root, self._repository.read_again(root))
            except (KilolockError, OSError):
                return None  # its plan reports the error
        return None if inputs.never_skip_reason else inputs

    def _read_inputs(self, root: DiscoveredRoot, checkout: Checkout) -> Inputs:
        settings = self._repository.servers.settings(root)
        is_tofu = self._repository.heads[root].is_tofu
        binary = find_binary(root.directory, root.directory, settings, has_tofu_state=is_tofu)
        return read_inputs(root, checkout, checkout.variables, binary, settings)

    def _compare(self, roots: Sequence[DiscoveredRoot]) -> None:
        """Set the reason to plan, or the rule for the skip, of each of these roots."""
        repository = self._repository
        digests = {}
        for root in roots:
            inputs = self.inputs[root]
            self._rules.pop(root, None)
            reason = inputs.find_reason(repository.servers.settings(root))
            head = repository.heads[root]
            self.reasons[root] = reason or find_unusable_state(root, head, self.upstream)
            if not self.reasons[root]:
                digests[root] = digests_of(root, repository, inputs, head, self.upstream)

        accepted = {root: own.accepted(refreshes=self._refreshes) for root, own in digests.items()}
        skips = {root: list(rules) for root, rules in accepted.items()}
        matched = repository.servers.match(skips, refresh=self._refreshes)
        unmatched = {}
        for root, own in digests.items():
            rules = [rule for digest, rule in accepted[root].items() if (root, digest) in matched]
            if rules:
                self._rules[root] = rules[0]
            else:
                unmatched[root] = own
        self._explain(unmatched)

    def _explain(self, digests: Mapping[DiscoveredRoot, Digests]) -> None:
        """Find out why these roots have no receipt that counts."""
        # `refresh=None` also matches the receipts that do not count for this kind of run.
        skips = {root: own.accepted(refreshes=False) for root, own in digests.items()}
        matched = self._repository.servers.match(
            {root: [*own.steps, *skips[root]] for root, own in digests.items()}, refresh=None
        )
        for root, own in digests.items():
            if any((root, digest) in matched for digest in skips[root]):
                self.reasons[root] = _UNREAD if self._refreshes else _DRIFTED
            else:
                # The steps add the files, the state and the outputs in turn, so the first step
                # without a receipt shows which of them has changed.
                has_receipt = [(root, step) in matched for step in own.steps]
                unchanged_steps = len(list(takewhile(bool, has_receipt)))
                self.reasons[root] = REASONS[unchanged_steps]
