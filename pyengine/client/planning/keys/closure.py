"""Ask the server which instances some objects depend on.

This module only lists the edges. sql/functions/scopes/dependency_closure.sql follows them.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import product
from typing import Any, Final

import msgspec

from pyengine.client.configuration.files.fingerprints import Fingerprints
from pyengine.client.configuration.graph.units import unit_instance
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.planning.keys.table import Table
from pyengine.client.planning.preparing.root_module import RootModule

# The server limits a request to 16 MiB.
_MAX_EDGE_BYTES: Final = 8 << 20


@dataclass
class Needs:
    """The keyed units that some objects depend on. A unit outside `instances` is needed whole."""

    # The units of which they need only some instances, or none.
    instances: dict[Node, set[str]] = field(default_factory=dict)
    # Why they need a unit, or one block of a module, whole.
    reasons: dict[Node, str] = field(default_factory=dict)
    # The edges from which the server has computed this.
    edges: list[dict[str, Any]] = field(default_factory=list)


class KeyClosure:
    """Finds the needs of the objects in the rounds of one plan."""

    def __init__(
        self, root: RootModule, table: Table, fingerprints: Fingerprints, *, for_locks: bool
    ) -> None:
        """A block in `depends_on` is needed whole `for_locks`, and not at all for a refresh."""
        self._root, self._table, self._fingerprints = root, table, fingerprints
        self.loops = table.loops
        self._by_key = partial(table.loops.by_key, for_locks=for_locks)
        self._whole = partial(table.loops.whole, for_locks=for_locks)

    def read_by_key(self, blocks: Iterable[Node]) -> set[Node]:
        """Return the units that some blocks and their dependencies refer to only by key."""
        readers = self.loops.closure(blocks)
        keyed = {unit for reader in readers for unit in self._by_key(reader)}
        return keyed - self._find_whole(readers).keys()

    def find(
        self,
        objects: Collection[str],
        wanted: Collection[Node],
        planned: Iterable[Node],
        removed: Collection[str] = (),
    ) -> Needs:
        """Return the needs of some objects or blocks, if keys can narrow a `wanted` unit.

        One run evaluates the keys of all `planned` items, so that later calls need none. The
        `removed` objects need their dependencies whole, since their keys are no longer known.
        """
        if not any(map(self.loops.repetition, wanted)):
            return Needs()
        readers = self.loops.closure(map(node_of, objects))
        needs = Needs(reasons=self._find_whole(readers))
        narrowable = self.read_by_key(readers).intersection(wanted)
        needs.reasons = self._find_former_needs(removed) | needs.reasons
        # Beside a removal, the keys of the other objects still tell whose plans become stale.
        others = map(node_of, set(objects).difference(removed))
        if narrowable <= needs.reasons.keys() and narrowable.isdisjoint(self.read_by_key(others)):
            return needs

        self._table.evaluate(
            readers | self.loops.closure(node for node in planned if node.is_object)
        )
        if self._fingerprints.users_of_written_files():
            needs.reasons |= dict.fromkeys(narrowable, "a file was written during the plan")
            return needs
        edges = self._list_edges(readers, objects, removed)
        if len(msgspec.json.encode(edges)) > _MAX_EDGE_BYTES:
            needs.reasons |= dict.fromkeys(narrowable, "there are too many keys")
            return needs

        needs.edges = edges
        by_name = {_name(reader): reader for reader in readers}
        for row in self._root.state.call(
            "dependency_closure", objects=sorted(objects), edges=edges
        ):
            unit = by_name.get(row["address"]) or node_of(row["address"])
            if row["instances"] is not None:
                needs.instances[unit] = set(row["instances"])
            elif self.loops.repetition(self.loops.reader_of(unit)):
                needs.reasons.setdefault(unit, self._explain(unit, row["needed_by"], by_name))
        return needs

    def find_readers(self, objects: Collection[str]) -> set[str]:
        """Return the instances that read some objects by key, and the blocks behind such values."""
        loops, dependents = self.loops, self._root.dependents
        blocks, instances = set(map(node_of, objects)), set(map(unit_instance, objects))
        units = set(filter(loops.repetition, map(loops.reader_of, blocks)))
        reached = set(map(loops.reader_of, dependents.reach(blocks))) if units else set()
        readers = [reader for reader in reached if not is_root_output(reader)]
        readers = [reader for reader in readers if not units.isdisjoint(self._by_key(reader))]
        self._table.evaluate(readers)

        found = set()
        for reader, unit in product(readers, units):
            reads = self._reads(reader, unit) or {}
            matching = {address for address in reads if reads[address] & instances}
            if reader.is_object:
                found |= matching
            elif matching:
                users = (node for node in dependents.reach([reader]) if node.is_object)
                found.update(show(loops.reader_of(node)) for node in users)
        return found

    def find_filtered_out(self, removed: Collection[str]) -> list[str]:
        """Return the removed objects that a stored value has dropped, although their key remains.

        That value is in the condition of a loop over a block, or in a `count` or `for_each` inside
        a keyed module. A refresh of what the key reads may bring the object back.
        """
        gone, found = set(map(unit_instance, removed)), []
        module_instances = cache(self._find_module_instances)
        for address in removed:
            node, instance = node_of(address), unit_instance(address)
            reader = self.loops.reader_of(node)
            if not self.loops.repetition(reader):
                continue
            if source := self.loops.describe(reader).loops_over:
                remains = show(source) + instance.removeprefix(show(reader)) not in gone
            else:
                remains = instance in module_instances(node)
            if remains:
                found.append(address)
        return found

    def _find_module_instances(self, block: Node) -> set[str]:
        """Return the instances of the module around a block, if objects decide the block's keys."""
        reader = self.loops.reader_of(block)
        deciding = self._root.configuration.closure(self.loops.deciding_keys(block))
        if not any(node.is_object for node in deciding):
            return set()
        self._table.evaluate([reader])
        return {
            instance
            for unit in self._by_key(reader)
            for instance in self._reads(reader, unit) or ()
        }

    def _reads(self, reader: Node, unit: Node) -> dict[str, set[str]] | None:
        return self._table.reads(reader, unit) if unit in self._by_key(reader) else None

    def _find_whole(self, readers: Iterable[Node]) -> dict[Node, str]:
        """Return the keyed units that any reader refers to in another way, with that reference."""
        found: dict[Node, str] = {}
        for reader in sorted(readers):
            found = self._whole(reader) | found
        return found

    def _find_former_needs(self, removed: Collection[str]) -> dict[Node, str]:
        """Return the keyed units that the blocks of removed objects refer to, with that reason."""
        examples = {self.loops.reader_of(node_of(address)): address for address in sorted(removed)}
        return {
            unit: f"the plan removes {address}, whose keys are no longer known"
            for reader, address in examples.items()
            if reader in self._root.configuration
            for unit in self.loops.keyed_needs(reader)
        }

    def _list_edges(
        self, readers: set[Node], objects: Collection[str], removed: Collection[str]
    ) -> list[dict[str, Any]]:
        """Return the edges in the form that kl.dependency_closure takes."""
        dependencies = set().union(*map(self.loops.needs, readers))
        starts, gone = set(map(unit_instance, objects)), set(map(unit_instance, removed))
        edges = []
        for reader in sorted(readers):
            for dependency in sorted(self.loops.needs(reader)):
                edge: dict[str, Any] = {"reader": _name(reader), "dependency": _name(dependency)}
                edges.append(edge)
                if self._by_key(reader).get(dependency) == set():  # the reader only waits for it
                    own = (each for each in starts if self.loops.reader_of(node_of(each)) == reader)
                    edge["keys"] = {address: [] for address in sorted({*own, _name(reader)})}
                    continue
                reads = self._reads(reader, dependency)
                if reads is None:
                    continue
                if not reader.is_object:
                    reads = {_name(reader): reads[show(reader)]}
                elif reader not in dependencies:  # no path leads to its other instances
                    reads = {address: reads[address] for address in starts & reads.keys()}
                edge["keys"] = {address: sorted(reads[address]) for address in reads.keys() - gone}
        return edges

    def _explain(self, unit: Node, needed_by: str | None, by_name: dict[str, Node]) -> str:
        """Return why the server has taken a unit whole, although every reference has a key."""
        if needed_by is None:
            return "the apply writes all of it, or of a block in it"
        reader = by_name.get(needed_by.partition("[")[0])
        if reader is None or unit not in self.loops.needs(reader):
            return f"{needed_by} depends on it in the state, but no longer in the configuration"
        if self._reads(reader, unit) is None:
            return f"the keys in {show(reader)} could not be evaluated"
        if self.loops.repetition(reader) and "[" not in needed_by:
            return f"all instances of {needed_by} are needed, and they refer to it"
        return f"{needed_by} has a key that is sensitive, is unknown or needs escaping"


def _name(reader: Node) -> str:
    """Name a reader. A call without keys must not pass for the objects in its module."""
    return show(reader) if reader.is_object else f"the value of {show(reader)}"
