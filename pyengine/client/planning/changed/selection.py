"""Choose the blocks and instances that `-changed` plans, at first and after each round."""

from collections.abc import Collection, Iterable
from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.syntax.addresses import (
    Node,
    is_root_output,
    node_of,
    parse_target,
)
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.changed import downstream
from pyengine.client.planning.changed.affected import find_affected
from pyengine.client.planning.changed.cached_results import CachedResults
from pyengine.client.planning.changed.causes import PRECAUTION, Causes
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.changed.instances import InstanceChoice, needs_large_block
from pyengine.client.planning.changed.probing import Phase
from pyengine.client.planning.changed.readings import Readings
from pyengine.client.planning.changed.restored import find_restored
from pyengine.client.planning.changed.surprises import find_surprise
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.client.terraform import flags as terraform_flags

# These data sources often package source code, so their values change with every edit of it.
_READ_CODE: Final = ("data.archive_file.", "data.external.")
# After this many rounds, a plan with a refresh adds all dependents, whatever they cost.
_FRUGAL_ROUNDS: Final = 3


class Selection:
    """Fills a scope with the blocks for which the cached results do not hold."""

    def __init__(self, scope: CurrentScope, cache: CachedResults, request: Request) -> None:
        self.scope, self.cache, self._request = scope, cache, request
        self.root, self._receipts = scope.root, cache.receipts
        # The blocks with a restored object (restored.py) whose dependents were considered.
        self._restored: set[Node] = set()

    def choose(self) -> bool:
        """Fill the scope for the first round. Return False to plan everything without a cut."""
        scope, receipts = self.scope, self._receipts
        missing = self.cache.find_missing(scope.outline) if scope.outline.version_no else None
        if missing is None:
            return False
        if missing and not (scope.outline.has_receipts or self._request.skip_reverts):
            return False  # -skip-reverts needs a cut, even one of all blocks

        # An edit stays the cause of an incomplete block, because it may be meant to undo drift.
        volatile = {
            node: PlanCause(Reason.VOLATILE, why)
            for node, why in receipts.always_planned.items()
            if node not in receipts.unexamined and missing.get(node) != PlanCause(Reason.INPUT)
        }
        scope.locked.update(scope.outline, scope.orphans)
        scope.causes.add(scope.locked.filter(receipts, missing | volatile))
        for address in terraform_flags.values(self._request.plan_flags, "-replace"):
            self._add([parse_target(address, "-replace").node], PlanCause(Reason.REPLACE))
        self._add(map(node_of, self._request.reviewed), PlanCause(Reason.REVIEWED))
        self._add_unexamined()
        self._probe_if_worthwhile()

        # Most data sources return the same values again, for which their dependents have receipts.
        likely_to_change = [
            node
            for node in scope.causes
            if node in missing or node.kind != "data" or node.key.startswith(_READ_CODE)
            if scope.causes[node].reason not in (Reason.REVIEWED, Reason.UNEXAMINED)
        ]
        self._add_precautions(self._cheap_dependents(likely_to_change))
        return True

    def _add_unexamined(self) -> None:
        """Add the blocks of unexamined providers, which a plan with a refresh only probes."""
        scope, sources = self.scope, self._receipts.unexamined
        blocks = sources.keys() - scope.causes.keys() - scope.locked.left_out.keys()
        causes = {node: PlanCause(Reason.UNEXAMINED, sources[node]) for node in blocks}
        scope.unexamined = scope.locked.filter(self._receipts, causes)
        scope.causes.add(scope.unexamined)
        if scope.unexamined:
            scope.probing.start()

    def _probe_if_worthwhile(self) -> None:
        """Find the changes first, if a refresh of the scope would be costly or meet a lock."""
        scope = self.scope
        if scope.probing.phase is Phase.UNDECIDED:
            blocks = scope.causes.keys() & self._receipts.digests
            has_large = needs_large_block(
                self.root, scope.outline, self.cache.refreshed_keys, blocks
            )
            if has_large or scope.locked.has_waiting(scope.causes):
                scope.probing.start()

    def may_skip_probe(self) -> bool:
        """Return whether a refresh of the scope would be final, and concern no colleague."""
        scope, request = self.scope, self._request
        if scope.outline.applying or scope.unexamined or request.reviewed or request.skip_reverts:
            return False
        resources = (node for node in scope.causes if node.kind == "resource")
        dependents = self.root.dependents.reach(resources, through_resources=True)
        return all(
            node in scope.causes for node in dependents if node.is_object or is_root_output(node)
        )

    def _cheap_dependents(self, start: Collection[Node]) -> list[Node]:
        """Return the dependents that cost less to plan now than a further round would."""
        scope = self.scope
        if scope.probing.phase is Phase.PROBING or not self._request.refreshes:
            return downstream.cheap_to_plan(self.root, scope.outline, start)
        if self._request.reviewed:
            return []  # refreshing further blocks could bring drift that nobody has reviewed
        return downstream.cheap_to_refresh(self.root, scope.outline, start, scope.causes)

    def widen(self, last: Round, chosen: Cut, *, rounds: int, state_changed: bool) -> bool:
        """Add the blocks that read a value which this plan changes. Return whether the scope grew.

        Drift, a data source with new values, or a colleague's write can widen the scope, too.
        """
        scope = self.scope
        known_orphans = scope.orphans.all
        if state_changed:
            scope.orphans = Orphans(self.root)
        required = self._find_required(last, state_changed=state_changed)

        # -skip-reverts removes the outputs that it computes after the apply.
        planned = chosen.keep.union(scope.causes) if last.options.skips_reverts else chosen.keep
        added = [node for node in required if node not in planned]
        if not (last.options.is_probe or scope.causes.samples):
            # A block that was planned as a dependency can stay one, unless the final plan lacks
            # what may have brought it: the precautions of a probe, or the samples.
            for dependency in planned.difference(scope.causes):
                required.pop(dependency, None)
        scope.causes.add(required)
        if added:
            self._probe_if_worthwhile()

        # If the changes keep spreading, taking all dependents is cheaper than further rounds.
        if self._request.refreshes and rounds < _FRUGAL_ROUNDS:
            self._add_precautions(self._cheap_dependents(added))
        else:
            self._add_precautions(self.root.dependents.reach(added, through_resources=True))
        return bool(added or scope.orphans.all - known_orphans)

    def _find_required(self, last: Round, *, state_changed: bool) -> dict[Node, PlanCause]:
        """Return the blocks whose receipts do not hold after a round, and that no lock excuses."""
        scope, receipts = self.scope, self._receipts
        left_out = scope.locked.update(scope.outline, scope.orphans)
        has_refreshed = self._request.refreshes and not last.options.is_probe
        refreshed = self.cache.unused_drift.find_used(last) if has_refreshed else {}

        required = Causes()
        # This cause comes first, since an affected block is planned despite a colleague's lock.
        required.add(find_affected(self.root, receipts, last, refreshed))
        if state_changed:
            required.add(self.cache.find_missing(scope.outline))
        required.add(left_out)
        if scope.outline.version_no:
            with_new_data = receipts.missing_for_data(last.plan.state)
            required.add(dict.fromkeys(with_new_data, PlanCause(Reason.DATA)))
            if self._request.refreshes:
                self.cache.settings.check_data(last.plan.state)
            required.add(self.cache.settings.causes)
        return scope.locked.filter(receipts, required, last)

    def choose_instances(self, probe: Round) -> None:
        """End the probes, and choose what the final plan refreshes."""
        scope = self.scope
        scope.causes.remove_precautions()
        changing = {change.node for change in probe.plan.changes}
        scope.causes.remove(scope.causes.with_reason(Reason.UNEXAMINED) - changing)
        self._add(changing - scope.causes.keys(), PlanCause(Reason.NEEDED))
        readings = Readings(self.root, self._receipts, probe.plan.state)
        scope.locked.remove_unchanged(scope.causes, changing, readings)
        choice = InstanceChoice(
            self.root,
            self._receipts,
            scope.outline,
            self.cache.refreshed_keys,
            probe,
            scope.causes,
            self._request.reviewed,
            self.cache.settings,
        )
        scope.probing.choose(choice)

    def revise_choice(self, choice: InstanceChoice, last: Round) -> bool:
        """Check a plan of some instances. Return whether more of them must be planned."""
        refreshed = self.cache.unused_drift.find_used(last)
        if surprise := find_surprise(self.root, choice, last, refreshed):
            choice.give_up(surprise)
            affected = find_affected(self.root, self._receipts, last, refreshed)
            self.scope.causes.add(self.scope.locked.filter(self._receipts, affected))
            return True
        return choice.revise(last)

    def find_skipped(self, last: Round) -> set[Node]:
        """Return the resources with objects that a cut's plan has not read, and no apply holds."""
        assert last.cut is not None
        is_partial = last.is_minimal or bool(last.options.targets)
        blocks = self._receipts.digests.keys() - (set() if is_partial else last.cut.keep)
        blocks -= set(map(node_of, self.scope.outline.applying))
        return {node for node in blocks if node.kind == "resource"}

    def add_providers_of(self, witnesses: Iterable[Node], skipped: set[Node]) -> bool:
        """Refresh the skipped blocks of some blocks' providers. Return whether there are any."""
        configuration = self.root.configuration
        provider_of = configuration.providers.of
        lost = {provider_of(node) for node in witnesses if node in configuration}
        blocks = [node for node in skipped if provider_of(node) in lost] if lost else []
        return self._refresh_whole(blocks, PlanCause(Reason.PLACE))

    def add_dependents_of_restored(self, last: Round) -> bool:
        """Refresh the skipped blocks that wait for a restored object. Return if there are any."""
        dependents = self.root.dependents
        restored = {change.node for change in find_restored(self.root, last.plan)} - self._restored
        self._restored |= restored
        parents = list(filter(dependents.is_waited_for, restored))
        if not parents:
            return False
        exposed = dependents.reach(parents, through_resources=True, order=True)
        blocks = self.find_skipped(last).intersection(exposed)
        return self._refresh_whole(blocks, PlanCause(Reason.RESTORED))

    def _refresh_whole(self, blocks: Collection[Node], cause: PlanCause) -> bool:
        """Add blocks that only a refresh can judge. Return whether there are any."""
        if blocks:
            self.scope.probing.stop()
            self._add(self.scope.locked.without_waiting(blocks), cause)
        return bool(blocks)

    def _add_precautions(self, dependents: Iterable[Node]) -> None:
        if self.scope.takes_precautions:
            self._add(self.scope.locked.without_waiting(dependents), PRECAUTION)

    def _add(self, nodes: Iterable[Node], cause: PlanCause) -> None:
        """Add the nodes that can have a receipt, or are volatile, to the scope."""
        receipts = self._receipts
        blocks = (each for each in nodes if each in receipts.digests or each in receipts.volatile)
        self.scope.causes.add(dict.fromkeys(blocks, cause))
