"""Search the stored states for the objects that use or manage the objects to be destroyed."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.conflicts.links import Link, Relation
from pyengine.errors import KilolockError

# Calls a function of the schema `kl` for one state, as `StateClient.call` does.
StateCall = Callable[..., Any]

# The reason in kl.unsearched_states that stands for all states outside the token's limits.
_HIDDEN: Final = "not visible to this caller"
# The reason that stands for the states of a database that is down or not connected.
_UNREACHABLE: Final = "in a database that cannot be reached"
_UNSEARCHED_HIDDEN: Final = "a state hidden from you could not be searched"


def search_other_states(
    call: StateCall, slice_name: str, destroyed: list[str], *, may_be_destroy: bool
) -> tuple[list[Link], list[Link]]:
    """Query the server for the objects that use or manage the objects at the `destroyed` addresses.

    Return two lists: the links that were found, and the links for the states that the server could
    not search. Those are UNKNOWN if a later search could succeed, and otherwise UNSEARCHED. A link
    to a state that the token may not view has only the plan's own address. `may_be_destroy` says
    that the plan may have been made with -destroy.

    For a slice, the first list also covers the same state, so the caller must leave out the objects
    of its own root module. A KilolockError means that the search has failed.
    """
    if may_be_destroy:
        destroyed = _with_stored_addresses(call, slice_name, destroyed)
    try:
        # The other slices of a state belong to other root modules.
        rows = call("object_users", addresses=destroyed, same_state=bool(slice_name))
    except KilolockError as exc:
        if exc.code != "forbidden" or not slice_name:
            raise
        # A slice's token may view no state. The other slices of its own state stay unsearched.
        rows = call("hidden_object_users", addresses=destroyed, slice=slice_name)
        hidden_users, _ = _hidden_links(rows)
        return hidden_users, [Link(Relation.UNSEARCHED, exc.message)]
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

    users += [
        Link(Relation.NAMESAKE, row["address"], row["other_state_name"], row["other_address"])
        for row in call("namesakes", addresses=destroyed)
    ]

    unsearched = []
    for row in call("unsearched_states"):
        if row["reason"] == _HIDDEN:
            hidden_users, is_complete = _hidden_links(
                call("hidden_object_users", addresses=destroyed)
            )
            users += hidden_users
            if not is_complete:
                unsearched.append(Link(Relation.UNSEARCHED, _UNSEARCHED_HIDDEN))
        elif row["reason"] == _UNREACHABLE:
            unsearched.append(Link(Relation.UNKNOWN, "a database cannot be reached"))
        elif row["state_name"]:
            unsearched.append(Link(Relation.UNSEARCHED, f"{row['state_name']} ({row['reason']})"))
        else:
            unsearched.append(Link(Relation.UNSEARCHED, row["reason"]))
    return users, unsearched


def _hidden_links(rows: list[dict[str, Any]]) -> tuple[list[Link], bool]:
    """Return the links to the states that the token may not view, and whether those are all."""
    found = [row for row in rows if row["relation"] != "unsearched"]
    links = [Link(Relation[row["relation"].upper()], row["used_address"]) for row in found]
    return links, len(found) == len(rows)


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
