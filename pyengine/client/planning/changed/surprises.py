"""Check a plan of some instances against its probe (instances.py).

The probe has shown that no other instance changes, but only for the stored values. If the refresh
finds other ones, and something outside the targets reads them, that proof is void.
"""

from collections import defaultdict
from collections.abc import Mapping

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.units import unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, show
from pyengine.client.planning.caching.drift import Drift
from pyengine.client.planning.changed.instances import InstanceChoice
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.dependents import find_impacts
from pyengine.client.terraform.plan import Plan, PlannedChange


def find_surprise(
    root: RootModule, choice: InstanceChoice, last: Round, refreshed: Drift
) -> str | None:
    """Return why whole blocks must be planned after all. `refreshed` has the drift that counts."""
    assert last.cut is not None
    probed, plan = choice.probe.plan, last.plan
    final_outputs = {change.node: change for change in plan.changes if is_root_output(change.node)}
    for change in probed.changes:
        if is_root_output(change.node):
            final = final_outputs.get(change.node)
            if final is None or final.after != change.after:
                return f"the plan of some instances has another result for {show(change.node)}"

    by_unit: defaultdict[Node, dict[Node, set[str]]] = defaultdict(dict)
    for node, attributes in _find_new_values(choice, last, refreshed).items():
        by_unit[unit_of(root.configuration, node)][node] = attributes
    for unit, values in by_unit.items():
        for node in find_impacts(root.dependents, [], (), values):
            if not _is_planned(root, choice, last, node, unit):
                return f"the refresh changes what {show(node)} reads"
    return None


def _is_planned(
    root: RootModule, choice: InstanceChoice, last: Round, node: Node, source: Node
) -> bool:
    """Return whether a plan has all instances of a node that may read a value of a unit."""
    assert last.cut is not None
    if is_root_output(node):
        return node in last.plan.evaluated
    if node.kind != "resource":
        return True  # the search continues to its dependents
    # Inside one instance of a module, a reference never leads to another instance.
    is_covered = not choice.is_partial(node) or unit_of(root.configuration, node) == source
    return is_covered and node in last.plan.evaluated


def _find_new_values(
    choice: InstanceChoice, last: Round, refreshed: Drift
) -> Mapping[Node, set[str]]:
    """Return the attributes whose refreshed or planned values differ from those in the probe."""
    assert last.cut is not None
    probed, plan = choice.probe.plan, last.plan
    values = defaultdict(set, {node: set(names) for node, names in refreshed.items()})
    for node in last.cut.keep:
        is_read = node.kind == "data" and plan.state.has(node) and not choice.is_partial(node)
        if is_read and node in last.cut.writes and _differs(plan, probed, node):
            values[node].add(ALL)

    earlier = {(change.address, change.deposed): change for change in probed.managed}
    for change in plan.managed:
        if not _is_same(change, earlier.get((change.address, change.deposed))):
            values[change.node] |= change.attributes
    return values


def _differs(plan: Plan, probed: Plan, data_source: Node) -> bool:
    return plan.state.digest(data_source, ALL) != probed.state.digest(data_source, ALL)


def _is_same(change: PlannedChange, probed: PlannedChange | None) -> bool:
    """Return whether two plans set the same values. The refresh may have changed other ones."""
    if probed is None or (change.actions, change.updated) != (probed.actions, probed.updated):
        return False
    if change.actions == ("update",):
        return all(change.after.get(name) == probed.after.get(name) for name in change.updated)
    return change.actions == ("delete",) or bool(change.after == probed.after)
