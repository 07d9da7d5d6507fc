"""Search the stored states for the objects that use or manage the objects to be destroyed."""

from collections.abc import Callable
from functools import partial
from typing import Any

from pyengine._workflows.configuration.addresses import node_of
from pyengine._workflows.conflicts.links import Link, Relation
from pyengine.errors import KilolockError

# Calls a function of the schema `kl` for one state, as `StateClient.call` does.
StateCall = Callable[..., Any]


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
