"""Leave out of `-changed` the unedited blocks that a colleague's running apply holds.

That apply marks its blocks as not refreshed, and saves the state every 20 seconds. So they lose
their receipts, as do their dependents, and its new blocks look like deleted ones. Planning any of
them would wait for its lock, and then revert its change.

A block that this checkout has edited stays in the scope, and so does one that the edit affects,
unless a probe (instances.py) shows that it does not change.
"""

from collections.abc import Container, Iterable, Mapping
from functools import partial
from typing import Final

from pyengine._workflows.configuration.addresses import Node, is_root_output, node_of
from pyengine._workflows.configuration.units import is_keyed, unit_of
from pyengine._workflows.planning.caching.reasons import PlanCause, Reason
from pyengine._workflows.planning.caching.receipts import Receipts
from pyengine._workflows.planning.changed.causes import Causes
from pyengine._workflows.planning.changed.outline import Outline
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.request import Request
from pyengine._workflows.planning.scoping.orphans import Orphans

# With these reasons, a plan has found the block unchanged with the same inputs.
_UNEDITED: Final = (Reason.STATE, Reason.READS, Reason.UNREAD, Reason.SETTINGS, Reason.DATA)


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

    def filter(self, receipts: Receipts, causes: Mapping[Node, PlanCause]) -> dict[Node, PlanCause]:
        """Return the blocks that must be planned despite the locks, and remember the others."""
        waiting = {node: cause for node, cause in causes.items() if self._would_wait(node)}
        volatile = [node for node, cause in waiting.items() if cause.reason is Reason.VOLATILE]
        edits = receipts.find_edits(volatile)
        for node, cause in waiting.items():
            # An affected output can be computed after the apply, without a lock on what it reads.
            can_follow = is_root_output(node) and cause.reason is Reason.AFFECTED
            is_unaffected = node in self._unchanged and cause.reason is not Reason.AFFECTED
            edit = edits.get(node) if cause.reason is Reason.VOLATILE else cause
            has_known_inputs = edit is None or (
                edit.reason in _UNEDITED and not self._may_roll_back(node, edit)
            )
            if cause.reason is Reason.VOLATILE and self._needs_probe(receipts, node, edit):
                has_known_inputs = False
            if has_known_inputs or is_unaffected or can_follow:
                self.left_out[node] = cause
        return {node: cause for node, cause in causes.items() if node not in self.left_out}

    def remove_unchanged(self, causes: Causes, changing: Iterable[Node]) -> None:
        """Leave out the waiting blocks in whose unit a probe has found no change, even if edited.

        One data file often feeds both the colleague's block and the one that this plan changes.
        """
        unit = partial(unit_of, self._root.configuration)
        units = set(map(unit, changing))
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
        """Return the names of the unplanned outputs that read both the scope and a locked block."""
        if not (self._blocks or self._outputs):
            return []
        outputs = filter(is_root_output, self._root.dependents.reach(scope, through_resources=True))
        return sorted(node.name for node in outputs if node not in kept and self._would_wait(node))

    def _needs_probe(self, receipts: Receipts, node: Node, edit: PlanCause | None) -> bool:
        """Return whether the receipt of a volatile dependent of a locked block may hide an edit.

        That edit can be a rollback, or can arrive through a data source.
        """
        if node.kind != "resource" or node in self._blocks or not self._request.refreshes:
            return False
        reads = receipts.fingerprints.of(node).reads
        may_roll_back = edit is not None and edit.reason is Reason.STATE
        return may_roll_back or any(dependency.kind == "data" for dependency, _ in reads)

    def _may_roll_back(self, node: Node, cause: PlanCause) -> bool:
        """Return whether a block may have a receipt only because an edit restores old inputs.

        Only -skip-reverts can plan such a block without undoing what the running apply has saved.
        """
        if not (self._request.skip_reverts and cause.reason is Reason.STATE):
            return False
        # Neither the plan of a keyed block nor the probe before a refresh waits for a lock.
        is_dependent = node.kind == "resource" and node not in self._blocks
        return is_keyed(self._root.configuration, node) or (
            is_dependent and self._request.refreshes
        )

    def _would_wait(self, node: Node) -> bool:
        """Return whether the plan of a node includes something that another run may write."""
        if node in self._outputs:
            return True
        if not self._blocks:
            return False
        return not self._blocks.isdisjoint(self._root.configuration.closure([node], order=True))
