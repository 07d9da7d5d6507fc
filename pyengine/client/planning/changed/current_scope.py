"""The scope of `-changed` between two rounds, with the view of the state on which it rests."""

from dataclasses import replace
from typing import Final

import msgspec

from pyengine.client.configuration.cutting.cut import Cut, Scope, cut
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.changed.causes import Causes
from pyengine.client.planning.changed.locked import LockedBlocks
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.probing import Phase, Probing
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.orphans import Orphans

# For a scope with more blocks than this, a cut pays only if it removes at least half of all blocks.
_LARGE_SCOPE: Final = 1000


class CurrentScope:
    """What the next round plans. It starts empty, and selection.py fills it."""

    def __init__(self, root: RootModule, request: Request, *, may_probe: bool) -> None:
        self.root = root
        # The blocks to plan, with the reason for each.
        self.causes = Causes()
        # The blocks that joined the scope only because their provider is not examined.
        self.unexamined: dict[Node, PlanCause] = {}
        self.outline = self.read_outline()
        self.orphans = Orphans(root)
        self.locked = LockedBlocks(root, request)
        self.probing = Probing(is_possible=may_probe)
        # Whether dependents join the scope before a round has shown that they are affected.
        self.takes_precautions = True

    def read_outline(self) -> Outline:
        """Return the outline of the state's latest version."""
        return msgspec.convert(self.root.state.read_outline(), Outline)

    @property
    def edited(self) -> set[Node]:
        """Return the blocks that are planned because their inputs have changed."""
        return self.causes.with_reason(Reason.INPUT)

    @property
    def is_too_large(self) -> bool:
        """Return whether a cut would cost more than it saves."""
        size = sum(node.is_object for node in self.causes)
        if self.probing.phase is Phase.PROBING:  # the full plan would refresh these, too
            size -= len(self.causes.with_reason(Reason.UNEXAMINED))
        return size > max(_LARGE_SCOPE, len(self.root.configuration.objects) // 2)

    def cut(self) -> Cut:
        """Cut to the scope, and to the objects that only the state has. Raises FallbackError."""
        configuration, orphans = self.root.configuration, self.orphans
        outputs = {Node("", address) for address in self.outline.outputs} - self.locked.created
        removed = orphans.all | outputs.difference(configuration.root("output"))
        # The former dependents of a deleted resource decide the order of its destruction.
        users = {node for node in orphans.dependents(orphans.deleted) if node in configuration}
        also = orphans.providers(removed) | users
        choice = self.probing.partial_choice
        scope = Scope(
            choice.scope() if choice else frozenset(self.causes),
            frozenset(removed),
            frozenset(also),
            sources=orphans.sources(removed),
        )
        chosen = cut(configuration, self.root.statements, scope)
        deferred = self.locked.outputs_to_defer(self.causes, chosen.keep)
        return replace(chosen, skipped_outputs=deferred)

    def omitted(self, last: Round) -> set[Node]:
        """Return the unedited blocks that are not planned, because another run holds them."""
        if last.cut is None:
            return set()
        return {*self.locked.left_out, *self.locked.new_orphans} - last.cut.keep
