"""Find out whether a plan harms other states, and word the warnings about that.

Terraform sees one state. It does not know that a subnet which it destroys is used by a server in
another state, or that another state manages the same subnet. The Kilolock server sees all states,
so `find_links` queries it once the plan is made. Each finding is a *link*.

- A *user* of an object has that object's identifier in one of its attributes.
- A *pending move* is an object that `kl state mv -to-state` has moved to another state. Until its
  block follows, the old root module would create the object again, and the new one would destroy
  it. A move is *settled* once a plan shows that the block has followed.

`warnings` turns links into notices, and `find_refusal` into the reason for which an apply without a
prompt stops. The relations IMPORTS and MAY_IMPORT need several plans, so
cli/roots/reviewing/imports.py and cli/policies/other_states.py make those.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import Any, Final

from cli.configuration.addresses import node_of
from cli.output import shorten
from cli.planning.root_module import RootModule
from cli.planning.state_client import StateClient
from cli.planning.summary import as_warning
from cli.terraform.plan import Plan
from pyengine.errors import KilolockError

# Calls a function of the schema `kl` for one state, as `StateClient.call` does.
StateCall = Callable[..., Any]

OVERRIDE: Final = "-ignore-other-states"
_MOST_WARNINGS: Final = 20
_UNSUPPORTED: Final = ("unsupported_capability", "server_too_old")
_KEEP: Final = "to keep them, add a removed block with destroy = false"


class Relation(Enum):
    """The kind of a link. Its value completes a message that starts with "the plan"."""

    # These stop an unattended apply.
    MANAGES = "destroys objects that {other} also manages: {objects}; " + _KEEP
    IMPORTS = "destroys objects that {other} imports: {objects}; " + _KEEP
    MAY_IMPORT = "destroys objects that {other} may import, but cannot plan: {objects}"
    REPLACES = "imports and then replaces objects, which other states may manage: {objects}"
    ARRIVED = "destroys objects that were moved here from {other}: {objects}; move their blocks"
    LEFT = "creates objects again that were moved to {other}: {objects}; move their blocks"
    UNKNOWN = "destroys objects, and the search for other states that manage them failed: {objects}"
    # These are only reported.
    USES = "destroys objects that {other} uses: {objects}"
    UNSEARCHED = "destroys objects, and the search for their users is incomplete: {objects}"


@dataclass(frozen=True)
class Link:
    """An object of a plan, and its counterpart in another state."""

    relation: Relation
    # The address of the plan's object. For UNKNOWN and UNSEARCHED, why the search is incomplete.
    address: str
    # The other state, and the address of the counterpart there, if they are known.
    state: str = ""
    other_address: str = ""
    # The attribute in which a user has the object's identifier.
    attribute: str | None = None

    @property
    def stops_apply(self) -> bool:
        """Return whether an unattended apply needs the override."""
        return self.relation not in (Relation.USES, Relation.UNSEARCHED)


def read_moves(state: StateClient) -> list[Link]:
    """Return the state's pending moves: ARRIVED for those into it, and LEFT for those out of it."""
    try:
        rows = state.call("pending_moves", slice=state.slice_name)
    except KilolockError as exc:
        if exc.code not in (*_UNSUPPORTED, "state_not_found"):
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


def search_other_states(
    call: StateCall, slice_name: str, destroyed: list[str], *, may_be_destroy: bool
) -> tuple[list[Link], list[Link]]:
    """Query the server for the objects that use or manage the objects at the `destroyed` addresses.

    Return two lists: the USES and MANAGES links, and the UNSEARCHED links for the states that the
    server could not search. `may_be_destroy` says that the plan may have been made with -destroy.

    For a slice, the first list also covers the same state, so the caller must leave out the objects
    of its own root module. The caller also decides what a KilolockError means.
    """
    if may_be_destroy:
        destroyed = _with_stored_addresses(call, slice_name, destroyed)
    # The other slices of a state belong to other root modules.
    rows = call("object_users", addresses=destroyed, same_state=bool(slice_name))
    users = [
        Link(
            Relation[row["relation"].upper()],
            address=row["used_address"],
            state=row["state_name"],
            other_address=row["address"],
            attribute=row["attribute"],
        )
        for row in rows
    ]

    unsearched = []
    for row in call("unsearched_states"):
        cause = f"{row['state_name']} ({row['reason']})" if row["state_name"] else row["reason"]
        unsearched.append(Link(Relation.UNSEARCHED, cause))
    return users, unsearched


def _with_stored_addresses(call: StateCall, slice_name: str, deleted: list[str]) -> list[str]:
    """Add the addresses at which the state may have the objects that a plan deletes.

    With -destroy, Terraform applies pending moves without naming the previous addresses. So if the
    state lacks a deleted address, all stored objects of that type count as deleted.
    """
    list_resources = partial(call, "list_resources", slice=slice_name)
    try:
        if {row["address"] for row in list_resources(addresses=deleted)}.issuperset(deleted):
            return deleted
    except KilolockError as exc:
        if exc.code == "unsupported_capability":  # encrypted, which the search itself reports
            return deleted
        if exc.code != "address_not_found":
            raise

    stored = {row["address"] for row in list_resources()}
    types = {node_of(address).type for address in deleted if address not in stored}
    managed = (address for address in stored if node_of(address).kind == "resource")
    return sorted({*deleted, *(address for address in managed if node_of(address).type in types)})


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
        return [_failed_search(exc)]

    links = []
    for user in users:
        is_own = user.state == state.name and node_of(user.other_address) in root.configuration
        if not is_own:
            links.append(user)
    return links + unsearched


def _failed_search(exc: KilolockError) -> Link:
    """Return the link for a search that raised an error.

    It stops an unattended apply, unless no search can ever succeed with this server and token.
    """
    is_permanent = exc.code in (*_UNSUPPORTED, "forbidden", "unauthenticated")
    return Link(Relation.UNSEARCHED if is_permanent else Relation.UNKNOWN, exc.message)


def describe(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> list[str]:
    """Return a sentence for each relation and other state, first those that stop an apply.

    `roots` maps states to the names of their root modules, as far as those are known.
    """
    groups: dict[tuple[Relation, str], list[Link]] = defaultdict(list)
    for link in sorted(links, key=lambda link: (not link.stops_apply, link.state)):
        groups[link.relation, link.state].append(link)

    lines = []
    for (relation, state), group in groups.items():
        other = f"the state {state}"
        if roots and state in roots:
            other = f"{roots[state]} (state {state})"
        lines.append("the plan " + relation.value.format(other=other, objects=_name_objects(group)))
    if len(lines) > _MOST_WARNINGS:
        lines[_MOST_WARNINGS:] = ["more states are affected; see kl.resource_references"]
    return lines


def _name_objects(links: Iterable[Link]) -> str:
    """Name each pair of objects once, although a user may repeat an identifier in many places."""
    names: dict[tuple[str, str], str] = {}
    for link in sorted(links, key=lambda link: len(link.attribute or "")):
        name = link.address
        if link.attribute:
            name += f" (in {link.attribute} of {link.other_address})"
        elif link.other_address not in ("", link.address):
            name += f" (as {link.other_address})"
        names.setdefault((link.address, link.other_address), name)
    return shorten(sorted(names.values()))


def find_refusal(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> str | None:
    """Return why a plan must not be applied unattended."""
    reasons = describe((link for link in links if link.stops_apply), roots)
    return f"{'; '.join(reasons)}. To apply it anyway, add {OVERRIDE}" if reasons else None


def warnings(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> list[str]:
    """Return the notices that follow a plan.

    A state that could not be searched is no evidence of harm, so its notice is not a warning.
    """
    unsearched = []
    findings = []
    for link in links:
        if link.relation is Relation.UNSEARCHED:
            unsearched.append(link)
        else:
            findings.append(link)
    return [*map(as_warning, describe(findings, roots)), *describe(unsearched)]
