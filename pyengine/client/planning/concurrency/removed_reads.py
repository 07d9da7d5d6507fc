"""Keep a later key from making stale a plan that only removes a reader of its block.

The keys of a removed instance are no longer known, so it reads its dependencies whole. But it
cannot have read a key that was created after its removal was planned. So the slice reads only the
stored instances of such a block, and the keys that the plan's other objects read, even absent ones.

A block stays whole in two cases, in which a later key can change what must be removed:

- The `for_each` or `count` of a removed instance depends on it. The instance may have to stay.
- The plan removes about one reader for each of its keys, such as a person's grant on every
  repository. A later key would keep its reader.

That decides only whether the plan is stale. The server still locks a stored dependency whole.
"""

from collections import Counter
from dataclasses import replace

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.units import is_keyed, unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.planning.concurrency.key_reads import find_swept_units
from pyengine.client.planning.concurrency.locking import (
    MOST_INSTANCES,
    Reservation,
    has_plain_key,
)
from pyengine.client.planning.concurrency.module_reads import innermost_keyed_module
from pyengine.client.planning.keys.closure import KeyClosure
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round


def without_later_keys(
    root: RootModule, keys: KeyClosure, last: Round, reservation: Reservation
) -> Reservation:
    """Return a reservation that lists the instances of the blocks that only removals read whole."""
    assert last.cut is not None
    configuration, changes = root.configuration, last.plan.managed
    removed = {change.address for change in changes if change.is_removal}
    removed -= {change.address for change in changes if not change.is_removal}  # a deposed object
    if not (removed and last.plan.state.has_stored_values):
        return reservation

    # A removal still needs its provider, whose settings may read any key.
    providers = configuration.closure(node for node in last.cut.keep if node.kind == "provider")
    deciding = configuration.closure(
        item for node in set(map(node_of, removed)) for item in keys.loops.deciding_keys(node)
    )
    whole = reservation.reads - reservation.read_instances.keys() - providers - deciding
    swept = find_swept_units(keys.loops, last.plan)
    blocks = [
        node
        for node in sorted(whole)
        if _has_one_key(configuration, node) and unit_of(configuration, node) not in swept
    ]
    most_removed = max(Counter(map(node_of, removed)).values())
    others = set(reservation.written_addresses()) - removed
    by_others = _find_reads(configuration, keys, last, others, blocks)

    read_instances = dict(reservation.read_instances)
    room = MOST_INSTANCES - sum(map(len, read_instances.values()))
    for node, instances in by_others.items():
        stored = last.plan.state.stored_addresses(node)
        addresses = stored | instances
        if not stored or most_removed > max(1, len(stored) / 2):
            continue
        if len(addresses) <= room and all(map(has_plain_key, addresses)):
            read_instances[node] = addresses
            room -= len(addresses)
    return replace(reservation, read_instances=read_instances)


def _has_one_key(configuration: Configuration, node: Node) -> bool:
    """Return whether a block has keys, and is in no keyed module inside another."""
    module = innermost_keyed_module(configuration, node)
    return is_keyed(configuration, node) and module in (None, unit_of(configuration, node))


def _find_reads(
    configuration: Configuration,
    keys: KeyClosure,
    last: Round,
    written: set[str],
    blocks: list[Node],
) -> dict[Node, set[str]]:
    """Return the blocks that some written objects do not read whole, with the instances read."""
    assert last.cut is not None
    objects = {address for address in written if not is_root_output(node_of(address))}
    readers = [node for node in set(map(node_of, objects)) if node in configuration]
    direct = (dependency for node in readers for dependency, _ in configuration.edges(node))
    needed = configuration.closure(direct)
    units = {node: unit_of(configuration, node) for node in blocks if node in needed}
    needs = keys.find(objects, set(units.values()), last.cut.keep)

    found: dict[Node, set[str]] = {node: set() for node in blocks if node not in needed}
    for node, unit in units.items():
        if unit in needs.instances and needs.reasons.keys().isdisjoint([unit, node]):
            inner_address = show(node).removeprefix(show(unit))
            found[node] = {instance + inner_address for instance in needs.instances[unit]}
    return found
