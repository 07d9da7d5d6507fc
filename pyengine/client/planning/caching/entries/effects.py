"""Find the entries that a plan changes, or that read a value which it changes."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.loops import Loops
from pyengine.client.configuration.graph.units import unit_instance
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.planning.caching.drift import find_drift
from pyengine.client.planning.caching.entries.inputs import AttributeRead, InstanceInputs, Loop
from pyengine.client.planning.keys.cells import has_unknown
from pyengine.client.planning.rounds.one_round import Round


class Effects:
    """The objects whose values in a plan are not the stored ones."""

    def __init__(self, loops: Loops, last: Round) -> None:
        self._loops = loops
        # The attributes by block and by instance of its unit. None stands for any instance.
        self._attributes: defaultdict[tuple[Node, str | None], set[str]] = defaultdict(set)
        self._instances: set[str] = set()
        # The units of which any instance may be affected, with all their dependents.
        self._whole = set(map(loops.reader_of, last.outdated))
        # The units with a data source that is read only during the apply.
        self._deferred: set[Node] = set()
        # One unknown value in such a unit makes `lookup` unknown for every key.
        self._unknown: set[Node] = set()

        plan = last.plan
        for change in plan.changes:
            unit = loops.reader_of(change.node)
            if change.node.kind == "data":
                self._deferred.add(unit)
            if change.moved_from or change.is_import:
                self._whole.update((unit, loops.reader_of(node_of(change.stored_address))))
            if has_unknown(change.after) or not plan.is_tested:
                self._unknown.add(unit)
            self._add(change.address, change.attributes)
        for address in last.options.hidden:
            self._add(address, [ALL])

        drift = find_drift(plan.state)
        self._whole.update(loops.reader_of(node) for node, _ in plan.state.lost_objects())
        for address in plan.instances if drift else ():
            if node_of(address) in drift and plan.state.has_drifted(address):
                self._add(address, drift[node_of(address)])

    def unaffected(self, loop: Loop) -> set[str]:
        """Return the entries of a loop that neither change nor read a changing value."""
        needed = self._loops.closure([loop.unit])
        looked_up = self._loops.describe(loop.unit).looked_up
        if needed & self._whole or (needed - {loop.unit}) & self._deferred:
            return set()
        if looked_up & self._unknown:
            return set()
        return {
            address
            for address, entry in loop.entries.items()
            if address not in self._instances and not any(map(self._changes, entry.reads))
        }

    def _add(self, address: str, attributes: Iterable[str]) -> None:
        block, instance = node_of(address), unit_instance(address)
        self._instances.add(instance)
        self._attributes[block, instance].update(attributes)
        self._attributes[block, None].update(attributes)

    def _changes(self, read: AttributeRead) -> bool:
        names = self._attributes.get((read.block, read.instance))
        return names is not None and (ALL in names or read.attribute in (ALL, *names))


def find_likely_affected(
    loops: Loops, cached: Mapping[str, InstanceInputs], edited: set[str]
) -> set[str]:
    """Return the entries that a change of some instances may well reach. This needs no plan.

    They read such an instance by key, or all attributes of its whole block. A reader of one
    attribute of a whole block is left out, since that is mostly an ID, which an update keeps.
    """
    found: set[str] = set()
    while edited:
        units = {loops.reader_of(node_of(address)) for address in edited}
        reached = set()
        for address in cached.keys() - found:
            for block, attribute, instance in cached[address].reads:
                reads_all = instance is None and attribute == ALL
                if instance in edited or (reads_all and loops.reader_of(block) in units):
                    reached.add(address)
        found |= reached
        edited = reached
    return found


def find_readers_of_new_keys(
    readers: Loops, loops: Collection[Loop], stored: Mapping[Node, list[str]]
) -> set[str]:
    """Return the entries that read a whole block which gains or loses a key. This needs no plan.

    `stored` has the addresses of the stored objects, by unit.
    """
    grown, shrunk = set(), set()
    for loop in loops:
        if loop.unit.key:  # an instance of a module may have no objects
            present = set(stored.get(loop.unit, ()))
            if loop.instances - present:
                grown.add(loop.unit)
            if present - loop.instances:
                shrunk.add(loop.unit)

    resized, found = grown | shrunk, set()
    for loop in loops:
        looks_up_new = bool(readers.describe(loop.unit).looked_up & grown)
        for address, entry in loop.entries.items():
            read_whole = (read.block for read in entry.reads if read.instance is None)
            if looks_up_new or not resized.isdisjoint(read_whole):
                found.add(address)
    return found
