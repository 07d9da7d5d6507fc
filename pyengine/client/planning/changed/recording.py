"""Store what the final plan of `-changed` has shown, so that later plans can do less.

That is a receipt for each unchanged block, and a reading (readings.py) for each unchanged instance.
If the plan has targeted only some instances of a block, that block's receipt comes from the probe,
and claims no refresh.
"""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.syntax.addresses import Node, addresses, node_of
from pyengine.client.configuration.values.block_arguments import configured_arguments
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.drift import find_drift
from pyengine.client.planning.caching.entries.probe import Entries
from pyengine.client.planning.caching.provider_settings import ProviderSettings, Refreshed
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.caching.unused_drift import UnusedDrift
from pyengine.client.planning.changed.affected import find_affected
from pyengine.client.planning.changed.instances import InstanceChoice
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.readings import Readings
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.rounds.scratch_checks import find_other_provider


@dataclass(frozen=True)
class Recorder:
    """Records the plans of one command."""

    root: RootModule
    variables: Variables
    receipts: Receipts
    settings: ProviderSettings
    unused_drift: UnusedDrift
    refreshes: bool

    def record(
        self,
        last: Round,
        outline: Outline,
        seen_no: int,
        edited: Collection[Node] = (),
        choice: InstanceChoice | None = None,
    ) -> None:
        """Record a plan that began at version `seen_no`. `outline` is from after it.

        `edited` has the blocks that had no receipt for their inputs.
        """
        if not (outline.may_write and outline.version_no):
            return
        # Receipts note all drift, because a plan without a refresh may use them, too.
        shown = self.unused_drift.hide(last, choice.probe if choice else None)
        pending = self._require_refresh_of_drift(shown, choice)
        reason = self._find_doubt(last)
        if reason is None:
            with bookkeeping(self.root.reporter, "cache the results of this plan"):
                if seen_no == outline.version_no:
                    self._record_receipts(last, outline, pending, choice)
                else:
                    reason = "the state changed during the plan"
                # These come last, because a receipt with drift voids the readings of its block.
                self._record_readings(shown, outline, seen_no, pending, edited, choice)
        if reason:
            self.root.reporter.notice(f"no results were cached, because {reason}")

    def record_entries(self, entries: Entries, last: Round, outline: Outline) -> None:
        """Record the unchanged entries of a round during which the state has not changed."""
        if not (outline.may_write and outline.version_no):
            return
        with bookkeeping(self.root.reporter, "cache the results of this plan"):
            receipts = entries.describe_receipts(self.unused_drift.hide(last, None))
            if receipts and not self._find_doubt(last):
                self.receipts.store(receipts, outline.version_no, refreshed=False)

    def _find_doubt(self, last: Round) -> str | None:
        """Return why the plan may not be that of the inputs that kl has hashed."""
        configuration = self.root.configuration
        directories = {configuration.module(module) for module in configuration.modules}
        if self.variables.was_edited() or any(directory.was_edited() for directory in directories):
            return "a file changed during the plan"
        objects = [] if last.cut else configuration.objects  # `plan_cut` has checked a cut
        return find_other_provider(configuration, last.plan, objects)

    def _record_receipts(
        self, last: Round, outline: Outline, pending: set[str], choice: InstanceChoice | None
    ) -> None:
        """Store receipts for the planned blocks that neither change nor read a changing value."""
        if last.options.skips_reverts:
            return  # the blocks have not seen the state as it is
        may_change = self._may_change(last) | set(map(node_of, [*pending, *outline.applying]))
        planned = self._planned(last)
        if choice:
            probe = choice.probe
            may_change |= self._may_change(probe)
            probed = self._planned(probe) - may_change
            self.receipts.record(probed, probe.plan.state, outline.version_no)
            evaluated = (node for node in last.plan.evaluated if node.kind == "resource")
            planned = {node for node in evaluated if not choice.is_partial(node)}
        if last.is_minimal and find_drift(last.plan.state):
            return  # such a plan stands neither for one with a refresh, nor for one without
        has_read = self.refreshes and not last.is_minimal
        self.receipts.record(
            planned - may_change, last.plan.state, outline.version_no, refreshed=has_read
        )

    def _planned(self, last: Round) -> set[Node]:
        return last.cut.keep if last.cut else {*self.receipts.digests, *self.receipts.volatile}

    def _may_change(self, last: Round) -> set[Node]:
        configuration = self.root.configuration
        found = self.root.statements.connected(change.node for change in last.plan.changes)
        found.update(find_affected(self.root, self.receipts, last), last.outdated)
        # An edit of a data source shows only in the changes of its dependents.
        if self.receipts.volatile:
            needed = configuration.closure(node for node in found if node in configuration)
            found |= needed.intersection(self.receipts.volatile)
        return found

    def _record_readings(
        self,
        last: Round,
        outline: Outline,
        seen_no: int,
        pending: set[str],
        edited: Collection[Node],
        choice: InstanceChoice | None,
    ) -> None:
        # A plan of some instances may lack what the providers of the other blocks read.
        widest = choice.probe if choice else last
        readings = Readings(self.root, self.receipts, widest.plan.state)
        frozen = last.options.frozen
        changing = {change.node for change in last.plan.managed}
        planned = self._planned(last).union(edited if choice else ()) - frozen
        if not self.refreshes or last.is_minimal:
            readings.mark(planned - changing, (), outline.version_no)
            return

        readings.mark(planned, planned, outline.version_no)
        state = last.plan.state
        drift = find_drift(state)
        doubtful = frozen | {node_of(address) for address in pending if "[" not in address}

        def is_confirmed(address: str) -> bool:
            # Another checkout with the same text may have a change for a drifted instance.
            node = node_of(address)
            return node not in doubtful and not (node in drift and state.has_drifted(address))

        unchanged = last.plan.instances - {change.address for change in last.plan.changes}
        readings.record(filter(is_confirmed, unchanged), seen_no)

        refreshed = self._describe_refresh(last, seen_no, pending, choice)
        self.settings.record(widest.plan.state, refreshed, outline.version_no)

    def _describe_refresh(
        self, last: Round, seen_no: int, pending: set[str], choice: InstanceChoice | None
    ) -> Refreshed:
        configuration, frozen = self.root.configuration, last.options.frozen
        differing = set(map(node_of, pending))
        for node, names in find_drift(last.plan.state).items():
            # An edit may have adopted such drift, so that the plan has no change for it.
            if node in configuration and names & {ALL, *configured_arguments(configuration, node)}:
                differing.add(node)

        changes: dict[Node, set[str]] = defaultdict(set)
        for change in last.plan.managed:
            changes[change.node] |= change.attributes
        whole = {node for node in self._planned(last) if not (choice and choice.is_partial(node))}
        return Refreshed(
            version_no=seen_no,
            blocks=whole - frozen,
            instances={each for each in last.plan.instances if node_of(each) not in frozen},
            differing=differing,
            changes=changes,
        )

    def _require_refresh_of_drift(self, last: Round, choice: InstanceChoice | None) -> set[str]:
        """Make the next plan refresh the drift that a change depends on, and return its addresses.

        Otherwise earlier receipts and readings would hide that change from the next plan.
        """
        state = last.plan.state
        drift = find_drift(state) if self.refreshes else {}
        if not drift:
            return set()
        # Drift can also cancel a change of the probe, if an edit has adopted a manual change.
        probed = choice.probe.plan.changes if choice else ()
        changing = {change.node for change in (*last.plan.changes, *probed)}
        blocks = self.receipts.find_read_drift(changing, drift) | (changing & drift.keys())
        pending = {
            address
            for address in last.plan.instances
            if node_of(address) in blocks and state.has_drifted(address)
        }
        # An object that is gone, and no longer configured, has no address in the plan.
        pending.update(addresses(blocks - set(map(node_of, pending))))
        if pending:
            with bookkeeping(self.root.reporter, "record the drift that this plan has found"):
                self.root.state.call("forget_readings", blocks=sorted(pending))
        return pending
