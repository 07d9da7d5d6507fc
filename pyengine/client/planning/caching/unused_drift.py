"""Ignore the drift that can change no plan, such as an ETag that differs at every read.

Drift is *unused* if the block does not set the attribute, and no expression can read it. It then
affects no other block. If Terraform also plans no change for the object, that object counts as
confirmed by its provider, and an apply does not store it. The scheduled refresh does.

Otherwise one edit would refresh and lock every object of such a provider.
"""

from dataclasses import replace

from pyengine.client.configuration.values.attribute_reads import AttributeReads
from pyengine.client.planning.caching.drift import Drift, find_drift, find_refreshed
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round


class UnusedDrift:
    """Separates the unused drift in the rounds of one plan from the rest."""

    def __init__(self, root: RootModule, *, is_ignored: bool) -> None:
        """Without `is_ignored`, all drift counts as used."""
        self._reads = AttributeReads(root.dependents) if is_ignored else None

    def find_used(self, last: Round) -> Drift:
        """Return the refreshed attributes that may affect a plan."""
        refreshed = find_refreshed(last.plan.state)
        unused = self._select_unused(refreshed)
        used = {node: names - unused.get(node, set()) for node, names in refreshed.items()}
        return {node: names for node, names in used.items() if names}

    def hide(self, last: Round, probe: Round | None) -> Round:
        """Return a round in which the unchanged objects with only unused drift have none."""
        unused = self._select_unused(find_refreshed(last.plan.state))
        if not unused:
            return last
        # If only the probe changes an object, its drift has made the difference.
        changes = [*last.plan.managed, *(probe.plan.managed if probe else ())]
        state = last.plan.state.without_drift(unused, {change.address for change in changes})
        return replace(last, plan=replace(last.plan, state=state))

    def _select_unused(self, drift: Drift) -> Drift:
        if self._reads is None:
            return {}
        # Sorted, the blocks of one directory follow each other, so that it is parsed only once.
        unused = {node: self._reads.unused(node, drift[node]) for node in sorted(drift)}
        return {node: names for node, names in unused.items() if names}


def find_drifted(root: RootModule, last: Round) -> set[str]:
    """Return the addresses of a plan's objects that are gone, or have drift that may matter."""
    state = UnusedDrift(root, is_ignored=True).hide(last, None).plan.state
    drifted: set[str] = set()
    for node in find_drift(state):
        # `show -json` lists the drifted objects only in the plan.
        candidates = state.stored_addresses(node) or last.plan.instances
        drifted.update(filter(state.has_drifted, candidates))
    return drifted
