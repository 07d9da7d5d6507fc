"""Reduce the read locks of an apply with `-changed` to the keys that its objects read.

The keys are those of the new configuration. An object that leaves one parent for another also
changes the former, so that one is locked too (sql/functions/plans/changed_children.sql).
"""

from collections import Counter
from dataclasses import replace
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.loops import Loops
from pyengine.client.configuration.graph.units import is_keyed, unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.planning.concurrency.locking import Reservation, has_plain_key
from pyengine.client.planning.concurrency.module_reads import innermost_keyed_module
from pyengine.client.planning.keys.closure import KeyClosure
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.state_changes import list_strings

_IDENTIFIERS: Final = ("id", "arn", "name")


def narrow_to_keys(
    configuration: Configuration, keys: KeyClosure, last: Round, reservation: Reservation
) -> Reservation:
    """Return a reservation with fewer read locks, and the reason for each that stays whole."""
    assert last.cut is not None
    whole = reservation.reads - reservation.read_instances.keys()
    units = {node: unit_of(configuration, node) for node in whole if is_keyed(configuration, node)}
    written = [
        each for each in reservation.written_addresses() if not is_root_output(node_of(each))
    ]
    removed = [change.address for change in last.plan.managed if change.is_removal]
    # The server also locks stored dependencies that supply no value, such as the rest of a module.
    blocks = (node for node in reservation.writes if node.is_object)
    needs = keys.find(
        written, keys.read_by_key(blocks).union(units.values()), last.cut.keep, removed
    )
    needs.reasons |= find_swept_units(keys.loops, last.plan)

    dropped = _find_dropped_strings(last.plan)
    narrowed: dict[Node, set[str]] = {}
    reasons: dict[Node, str] = {}
    for node, unit in units.items():
        if reason := needs.reasons.get(unit):
            reasons[unit] = reason
        elif reason := needs.reasons.get(node):
            reasons[node] = reason
        elif (inner := innermost_keyed_module(configuration, node)) and inner != unit:
            reasons[inner] = "it has count or for_each inside another such module"
        elif unit in needs.instances:
            inner_address = show(node).removeprefix(show(unit))
            read = {instance + inner_address for instance in needs.instances[unit]}
            former_parents = _find_named(last.plan, node, dropped)
            if all(map(has_plain_key, former_parents)):
                narrowed[node] = read | former_parents
            else:
                reasons[node] = "an object leaves an instance whose key needs escaping"
    return replace(
        reservation,
        read_instances=reservation.read_instances | narrowed,
        edges=needs.edges,
        reasons=reasons,
    )


def find_swept_units(loops: Loops, plan: Plan) -> dict[Node, str]:
    """Return the units over which a block loops that is new, or whose instances all change.

    Such a plan is meant for every key. If a colleague added or changed another key meanwhile, it
    would miss that one, so it reads the unit whole. Each unit comes with that reason.
    """
    changed = Counter(change.node for change in plan.managed if change.actions != ("create",))
    found = {}
    for node in {change.node for change in plan.managed}:
        stored = len(plan.state.stored_addresses(node))
        is_swept = stored == 0 or (stored > 1 and changed[node] >= stored)
        reader = loops.reader_of(node)
        if is_swept and loops.repetition(reader) and (unit := loops.describe(reader).loops_over):
            found[unit] = f"all instances of {show(node)}, which loops over it, change"
    return found


def _find_dropped_strings(plan: Plan) -> set[str]:
    """Return the strings that an updated or replaced object holds only before its change."""
    dropped: set[str] = set()
    for change in plan.managed:
        if change.actions != ("create",) and not change.is_removal:
            dropped |= set(list_strings(change.before)).difference(list_strings(change.after))
    return dropped - {""}


def _find_named(plan: Plan, node: Node, strings: set[str]) -> set[str]:
    """Return the instances of a resource whose ID, ARN or name is among some strings."""
    if not strings or node.kind != "resource":
        return set()
    return {
        address
        for address, values in plan.state.stored_objects(node)
        if not strings.isdisjoint(list_strings([values.get(name) for name in _IDENTIFIERS]))
    }
