"""Find out whether the plan of a root module harms other states.

`find_links` queries the server once the plan is made. conflicts defines the terms.
"""

from collections.abc import Iterable

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.conflicts.search import search_other_states
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError


def read_moves(state: StateClient) -> list[Link]:
    """Return the state's pending moves: ARRIVED for those into it, and LEFT for those out of it."""
    try:
        rows = state.call("pending_moves", slice=state.slice_name)
    except KilolockError as exc:
        if exc.code not in ("unsupported_capability", "state_not_found"):
            raise
        return []
    return [
        Link(
            Relation.ARRIVED if row["has_arrived"] else Relation.LEFT,
            row["address"],
            row["other_state"],
            row["other_address"],
        )
        for row in rows
    ]


def settle_moves(state: StateClient, moves: Iterable[Link], version_no: int) -> bool:
    """Record that blocks have followed their objects. Return whether the server accepted that."""
    if addresses := [move.address for move in moves]:
        try:
            state.call(
                "settle_moves", addresses=addresses, version_no=version_no, slice=state.slice_name
            )
        except KilolockError:  # as with a read-only token; they stay pending, which is safe
            return False
    return True


def find_links(root: RootModule, plan: Plan, moves: Iterable[Link]) -> list[Link]:
    """Return the pending moves that a plan would undo, and the links of the objects it destroys."""
    links = _undone_moves(root, plan, moves)

    destroyed = []
    for change in plan.managed:
        if "delete" not in change.actions:
            continue
        if change.is_import:
            links.append(Link(Relation.REPLACES, change.address))
        elif not change.deposed:  # the plan that deposed an object has named its users
            destroyed.append(change.stored_address)

    if destroyed:
        only_deletes = all(change.actions == ("delete",) for change in plan.managed)
        links += _search(root, destroyed, may_be_destroy=only_deletes)
    return links


def _undone_moves(root: RootModule, plan: Plan, moves: Iterable[Link]) -> list[Link]:
    """Return the moves whose object the plan destroys in its new state, or adds to its old one."""
    deleted_addresses = set()
    added_blocks = set()
    for change in plan.managed:
        if change.actions == ("delete",) and not change.deposed:
            deleted_addresses.add(change.stored_address)
        if change.actions == ("create",) or change.is_import:
            added_blocks.add(change.node)

    undone = []
    for move in moves:
        if move.relation is Relation.ARRIVED:
            is_undone = move.address in deleted_addresses
        else:  # the block may have been renamed, or have other keys by now
            is_undone = not added_blocks.isdisjoint(root.statements.later([node_of(move.address)]))
        if is_undone:
            undone.append(move)
    return undone


def _search(root: RootModule, addresses: list[str], *, may_be_destroy: bool) -> list[Link]:
    """Return the links from destroyed objects to the objects of other root modules."""
    state = root.state
    try:
        users, unsearched = search_other_states(
            state.call, state.slice_name, addresses, may_be_destroy=may_be_destroy
        )
    except KilolockError as exc:
        if exc.code == "state_not_found":
            return []
        return [Link(Relation.UNKNOWN, exc.message)]

    destroyed = set(addresses)  # their blocks may have left the configuration
    links = []
    for user in users:
        is_own = user.state == state.name and (
            user.other_address in destroyed or node_of(user.other_address) in root.configuration
        )
        if not is_own:
            links.append(user)
    return links + unsearched
