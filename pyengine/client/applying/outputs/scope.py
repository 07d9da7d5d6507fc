"""Plan some root outputs from the objects in the state, without changing any of them.

The checkout may lack a colleague's edits, so Terraform would change the resources that the outputs
read. An update is pinned, as in any plan with -f. That does not work for an instance that the
colleague has added or removed. So a block with such instances is *taken as stored*: its only target
is a key that it does not have. Terraform then plans none of its instances, and evaluates a
reference to it with those in the state.
"""

from collections.abc import Iterable, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from pyengine.client.configuration.cutting.cut import Scope
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.units import unit_of
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.named.strategy import NamedScope
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.scoping.orphans import Orphans

_UNUSED_KEYS: Final = {"for_each": '["kl: no instance"]', "count": "[2147483647]"}


class OutputScope(NamedScope):
    """The `planner.Strategy` for outputs."""

    def __init__(
        self,
        root: RootModule,
        outputs: AbstractSet[Node],
        flags: Sequence[str],
        hidden: Sequence[str],
        as_stored: AbstractSet[Node],
    ) -> None:
        """`hidden` has the instances that -skip-reverts has hidden from the applied plan."""
        configuration = root.configuration
        declared = frozenset(output for output in outputs if output in configuration)
        scope = Scope(declared, frozenset(outputs - declared))
        still_hidden = [address for address in hidden if node_of(address) not in as_stored]
        super().__init__(root, Orphans(root), scope, Request("apply", flags), hidden=still_hidden)
        self._as_stored = configuration.closure(declared) & as_stored

    def targets(self, *, native: bool) -> list[str]:
        """Return all blocks that the outputs read, if one of them is taken as stored."""
        if not self._as_stored:
            return super().targets(native=native)
        repetition = self.root.configuration.repetition
        keys = {show(block): _UNUSED_KEYS[str(repetition(block))] for block in self._as_stored}
        return [target + keys.get(target, "") for target in super().targets(native=False)]


def can_take_as_stored(configuration: Configuration, blocks: Iterable[Node]) -> set[Node]:
    """Return the resources with keys of their own. No target spares the keys of a module."""
    return {
        block
        for block in blocks
        if block.kind == "resource" and block in configuration
        if configuration.repetition(block) in _UNUSED_KEYS
        and unit_of(configuration, block) == block
    }
