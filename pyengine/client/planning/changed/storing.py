"""Find what the apply of a plan with `-changed` stores besides its changes, and so must lock.

The server drops the refreshed values of objects that an apply has not locked for writing. Storing
drift is therefore not free: colleagues may need the same objects at the same time.
"""

from collections.abc import Collection

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.planning.caching.drift import find_drift, find_refreshed
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round


def find_drift_to_store(root: RootModule, last: Round, edited: Collection[Node]) -> set[Node]:
    """Return the blocks that an apply stores although a refreshing plan has no change for them.

    After a plan of a cut, those are only the `edited` blocks that no change depends on.
    """
    state = last.plan.state
    drifted = set(find_drift(state))
    if last.cut is None:
        return drifted
    changing = [change.node for change in last.plan.changes if change.node in root.configuration]
    lost = {node for node, _ in state.lost_objects()}
    return lost | (drifted.intersection(edited) - root.configuration.closure(changing))


def find_refreshed_to_store(
    receipts: Receipts, last: Round, drift_to_store: set[Node]
) -> tuple[list[str], set[Node]]:
    """Return the unchanged instances that an apply stores, and the blocks that it stores whole."""
    state = last.plan.state
    changing = {change.node for change in last.plan.changes}
    refreshed = find_refreshed(state)
    # A dependency is written, too, if a change uses one of its refreshed values.
    used = receipts.find_read_drift(changing, refreshed)
    drifted = (changing | drift_to_store) & refreshed.keys()

    instances = []
    for address in last.plan.instances if used or drifted else ():
        node = node_of(address)
        is_used = node in used and state.unrefreshed_values(address) is not None
        if is_used or (node in drifted and state.has_drifted(address)):
            instances.append(address)
    return instances, (used | drift_to_store) - set(map(node_of, instances))
