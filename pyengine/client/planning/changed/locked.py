"""Leave out of `-changed` the unedited blocks that a colleague's running apply holds.

That apply marks its blocks as not refreshed, and saves the state every 20 seconds. So they lose
their receipts, as do their dependents, and its new blocks look like deleted ones. Planning any of
them would wait for its lock, and then revert its change.

A block that this checkout has edited stays in the scope, and so does one that the edit affects,
unless a probe (instances.py) shows that it does not change. A rollback is an edit, too, although
its inputs have a receipt. sql/functions/plans/running_applies.sql explains how kl recognizes one.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from pyengine.client.configuration.graph.units import unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.changed.causes import Causes
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.readings import Readings
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS, Request
from pyengine.client.planning.reverts.search import find_missing_runs
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.orphans import Orphans

# With these reasons, a plan has found the block unchanged with the same inputs.
_UNEDITED: Final = (
    *(Reason.STATE, Reason.READS, Reason.UNREAD, Reason.SETTINGS, Reason.DATA),
    Reason.UNEXAMINED,
)
# These data sources read local files that their receipts do not cover.
_READ_FILES: Final = ("data.archive_file.", "data.external.", "data.local_")


class LockedBlocks:
    """The blocks that running applies hold, and those that a plan therefore leaves out."""

    def __init__(self, root: RootModule, request: Request) -> None:
        """Start without any. With -recursive, a plan must cover its root, and leaves out none."""
        self._root, self._request = root, request
        # The resources and data sources that they may write.
        self._blocks: set[Node] = set()
        self._outputs: set[Node] = set()
        # The blocks and outputs that they are adding to the state.
        self.created: set[Node] = set()
        # Those blocks that the state already has, and this configuration lacks.
        self.new_orphans: set[Node] = set()
        # The blocks that a plan without a refresh has just found unchanged.
        self._unchanged: set[Node] = set()
        # The outputs that are left out, although this checkout may roll them back.
        self._doubtful_outputs: set[Node] = set()
        # The blocks of the configuration that are left out, with the reason for planning each.
        self.left_out: dict[Node, PlanCause] = {}

    def update(self, outline: Outline, orphans: Orphans) -> dict[Node, PlanCause]:
        """Take the locks of a new outline, and leave the new blocks out of the orphans.

        Return the blocks that were left out so far, which must be judged again.
        """
        if not self._request.is_recursive:
            held = set(map(node_of, outline.applying))
            self._outputs = set(filter(is_root_output, held))
            self._blocks = held - self._outputs
            self.created = set(map(node_of, outline.creating))
            self.new_orphans |= orphans.leave_out(self.created)
        earlier, self.left_out = self.left_out, {}
        return earlier

    def filter(
        self, receipts: Receipts, causes: Mapping[Node, PlanCause], last: Round | None = None
    ) -> dict[Node, PlanCause]:
        """Return the blocks that must be planned despite the locks, and remember the others.

        `last` is the latest round, which has the current values of its data sources.
        """
        waiting = {node: cause for node, cause in causes.items() if self._would_wait(node)}
        edited = self._find_edited(receipts, waiting)
        rollbacks = self._find_rollbacks(receipts, waiting.keys() - edited, last)
        self._doubtful_outputs.update(filter(is_root_output, rollbacks))
        edited |= rollbacks - self._doubtful_outputs
        for node, cause in waiting.items():
            # An affected output can be computed after the apply, without a lock on what it reads.
            can_follow = is_root_output(node) and cause.reason is Reason.AFFECTED
            is_unaffected = node in self._unchanged and cause.reason is not Reason.AFFECTED
            if node not in edited or is_unaffected or can_follow:
                self.left_out[node] = cause
        return {node: cause for node, cause in causes.items() if node not in self.left_out}

    def remove_unchanged(
        self, causes: Causes, changing: Iterable[Node], readings: Readings
    ) -> None:
        """Leave out the waiting blocks in whose unit a probe has found no change, even if edited.

        One data file often feeds both the colleague's block and the one that this plan changes.
        But an edit of a block's own text may be meant to undo drift, which a probe cannot see.
        """
        unit = partial(unit_of, self._root.configuration)
        rewritten = readings.with_new_text(
            filter(self._would_wait, causes.with_reason(Reason.INPUT))
        )
        units = set(map(unit, rewritten.union(changing)))
        for node, cause in causes.items():
            if unit(node) not in units and self._would_wait(node):
                self._unchanged.add(node)
                self.left_out[node] = cause
        causes.remove(causes.keys() & self.left_out.keys())

    def has_waiting(self, nodes: Iterable[Node]) -> bool:
        """Return whether any of the nodes needs a locked block."""
        return any(map(self._would_wait, nodes))

    def without_waiting(self, nodes: Iterable[Node]) -> list[Node]:
        """Return the nodes that need no locked block. Saving a round is not worth a conflict."""
        return [node for node in nodes if not self._would_wait(node)]

    def outputs_to_defer(self, scope: Iterable[Node], kept: Container[Node]) -> list[str]:
        """Return the names of the unplanned outputs that need a locked block, and may change."""
        if not (self._blocks or self._outputs):
            return []
        readers = self._root.dependents.reach(scope, through_resources=True)
        outputs = self._doubtful_outputs.union(filter(is_root_output, readers))
        return sorted(node.name for node in outputs if node not in kept and self._would_wait(node))

    def _find_edited(self, receipts: Receipts, waiting: Mapping[Node, PlanCause]) -> set[Node]:
        """Return the blocks for which no receipt shows that their inputs are known."""
        volatile = [node for node, cause in waiting.items() if cause.reason is Reason.VOLATILE]
        causes = {node: waiting[node] for node in waiting.keys() - volatile}
        causes |= receipts.find_edits(volatile)
        edited = {node for node, cause in causes.items() if cause.reason not in _UNEDITED}
        return edited | {node for node in volatile if self._may_hide_edit(receipts, node)}

    def _may_hide_edit(self, receipts: Receipts, node: Node) -> bool:
        """Return whether a volatile block has inputs that its receipt does not cover."""
        if node.kind != "resource":
            return node.key.startswith(_READ_FILES)
        reads = set(receipts.fingerprints.of(node).reads)
        if node in self._blocks or not self._request.refreshes:
            # Its plan would probably wait, and a provider's settings rarely bring an edit.
            reads.difference_update(receipts.fingerprints.settings_reads(node))
        return any(dependency.kind == "data" for dependency, _ in reads)

    def _find_rollbacks(
        self, receipts: Receipts, nodes: set[Node], last: Round | None
    ) -> set[Node]:
        """Return the blocks whose receipts no running or unpulled apply can have ended.

        That includes a block for which a planned data source has new values.
        """
        found = _find_unexplained(receipts, nodes, [], last)
        if found and (missing_runs := self._find_unpulled(found)):
            return _find_unexplained(receipts, found, missing_runs, last)
        return found

    def _find_unpulled(self, blocks: set[Node]) -> list[str]:
        """Return the runs that last changed some blocks, and that this plan must not revert."""
        root = self._root
        if ALLOW_REVERTS in root.invocation.overrides:
            return []
        variables = Variables(root.directory, self._request.flags)
        reverts = find_missing_runs(root, variables, blocks=blocks)
        return [revert.run.run_id for revert in reverts if revert.stops_apply]

    def _would_wait(self, node: Node) -> bool:
        """Return whether the plan of a node includes something that another run may write."""
        if node in self._outputs:
            return True
        if not self._blocks:
            return False
        return not self._blocks.isdisjoint(self._root.configuration.closure([node], order=True))


def _find_unexplained(
    receipts: Receipts, nodes: set[Node], missing_runs: Sequence[str], last: Round | None
) -> set[Node]:
    """Apply `Receipts.find_rollbacks` to the first receipts, and to those with planned data."""
    found = receipts.find_rollbacks(nodes, missing_runs)
    if last and last.cut:
        planned = {node for node in last.cut.keep if node.kind == "data"}
        readers = [
            node
            for node in nodes
            if any(dependency in planned for dependency, _ in receipts.fingerprints.of(node).reads)
        ]
        if readers:
            found |= receipts.find_rollbacks(readers, missing_runs, last.plan.state)
    return found
