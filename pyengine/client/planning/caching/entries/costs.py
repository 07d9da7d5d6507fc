"""Find the loops for which skipping entries would make the probe slower.

For each instance that refers to a block, Terraform builds the value of that whole block, even if
the reference has a key. It keeps the decoded values of the instances that it has planned, but it
decodes a skipped one from the state for every such reader. A module's outputs have no such cost.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from pyengine.client.configuration.graph.dependencies import ORDER
from pyengine.client.configuration.graph.loops import Loops
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.planning.preparing.root_module import RootModule

# Rough microseconds of CPU time for `terraform_data` in Terraform 1.15. Only their ratios matter.
_PLAN_INSTANCE: Final = 1000
_REPEAT_ENTRY: Final = 1  # each instance evaluates all entries of its `for_each` again
_READ_PLANNED: Final = 10
_DECODE_SKIPPED: Final = 100  # in addition to _READ_PLANNED


class ProbeCosts:
    """Estimates Terraform's work in one probe."""

    def __init__(
        self, root: RootModule, loops: Loops, items: Iterable[Node], sizes: Mapping[Node, int]
    ) -> None:
        """`items` are those of the probe. `sizes` has the instances of the evaluated loops."""
        self._root, self._loops, self._sizes = root, loops, sizes
        # The items that refer directly to each resource, and the resources that each item reads.
        self._readers: defaultdict[Node, set[Node]] = defaultdict(set)
        self._sources: defaultdict[Node, set[Node]] = defaultdict(set)
        for item in items:
            for source, use in root.configuration.edges(item, guesses=False):
                if use != ORDER and source.kind == "resource" and source != item:
                    self._readers[source].add(item)
                    self._sources[item].add(source)

    def find_costly(self, targeted: Mapping[Node, int]) -> dict[Node, int]:
        """Return the units that cost less as a whole, each with the number of its readers.

        `targeted` has the units with skipped entries, each with the number of its other entries.
        """
        # Terraform evaluates a module call's arguments for all its keys, whatever the targets are.
        partial = {unit: count for unit, count in targeted.items() if unit.key}
        costly: dict[Node, int] = {}
        while True:
            found = {}
            for unit in partial:
                readers = sum(partial.get(item, self._size(item)) for item in self._readers[unit])
                if readers * _DECODE_SKIPPED > self._cost_of_instance(unit):
                    found[unit] = readers
            if not found:
                return costly
            # All instances of these units now read their own sources, which may become costly, too.
            costly |= found
            partial = {unit: count for unit, count in partial.items() if unit not in found}

    def _cost_of_instance(self, unit: Node) -> int:
        """Return what the probe saves with each instance of a resource that it skips."""
        read = sum(map(self._size, self._sources[unit]))
        return _PLAN_INSTANCE + self._size(unit) * _REPEAT_ENTRY + read * _READ_PLANNED

    def _size(self, item: Node) -> int:
        """Return how often a probe without targets evaluates an item."""
        unit = self._loops.reader_of(item)
        if unit in self._sizes:
            return self._sizes[unit]
        stored = self._root.state.block_sizes
        return max((stored.get(show(node), 1) for node in self._loops.members(unit)), default=1)
