"""Find the objects elsewhere that use, manage or import what a plan of `kl check` destroys."""

from collections.abc import Sequence
from functools import partial

import click
import msgspec

from cli.client import call
from cli.planning.links import Link, Relation, search_other_states
from cli.policies.given_plans import GivenPlan, stored_objects
from cli.policies.plan_json import ResourceChange
from cli.roots.effects import Identity
from pyengine.errors import KilolockError


def find_users(ctx: click.Context, given: GivenPlan, plans: Sequence[GivenPlan]) -> list[Link]:
    """Return the objects that use or manage what a plan destroys, unless `plans` remove them."""
    resources = given.plan.resource_changes
    links = [
        Link(Relation.REPLACES, resource.address)
        for resource in resources
        if resource.change.importing is not None and "delete" in resource.change.actions
    ]
    destroyed = given.addresses_with("delete")
    if not destroyed:
        return links

    links += _find_arrived(ctx, given)
    for importer in plans:
        links += _find_imports(ctx, given, importer)

    call_for_state = partial(call, ctx, state=given.state)
    only_deletes = all(resource.change.actions == ("delete",) for resource in resources)
    try:
        users, unsearched = search_other_states(
            call_for_state, given.slice_name, destroyed, may_be_destroy=only_deletes
        )
    except KilolockError as exc:
        if exc.code not in ("forbidden", "unsupported_capability"):
            raise
        return [*links, Link(Relation.UNSEARCHED, exc.message)]
    return [*links, *_remaining_users(users, given, plans), *unsearched]


def _remaining_users(users: list[Link], given: GivenPlan, plans: Sequence[GivenPlan]) -> list[Link]:
    """Leave out the users that are objects of `given` itself, and those that `plans` remove."""
    own = {
        (given.state, resource.previous_address or resource.address)
        for resource in stored_objects(given.plan)
    }
    deleted = _objects_with("delete", plans)
    forgotten = _objects_with("forget", plans)

    remaining = []
    for link in users:
        user = (link.state, link.other_address)
        # A forgotten object is no longer managed, but it still exists and uses what it did.
        is_released = link.relation is Relation.MANAGES and user in forgotten
        if not (user in own or user in deleted or is_released):
            remaining.append(link)
    return remaining


def _objects_with(action: str, plans: Sequence[GivenPlan]) -> set[tuple[str, str]]:
    """Return the state and the stored address of each object for which a plan has this action."""
    objects: set[tuple[str, str]] = set()
    for plan in plans:
        objects.update((plan.state, address) for address in plan.addresses_with(action))
    return objects


def _find_arrived(ctx: click.Context, given: GivenPlan) -> list[Link]:
    """Return the objects that `kl state mv` has moved here, and that the plan removes."""
    removed = set(given.addresses_with("delete")) - set(given.addresses_with("create"))
    try:
        moves = call(ctx, "pending_moves", state=given.state, slice=given.slice_name)
    except KilolockError as exc:
        if exc.code != "unsupported_capability":
            raise
        return []
    return [
        Link(Relation.ARRIVED, move["address"], move["other_state"], move["other_address"])
        for move in moves
        if move["has_arrived"] and move["address"] in removed
    ]


def _find_imports(ctx: click.Context, given: GivenPlan, other: GivenPlan) -> list[Link]:
    """Return the objects that one plan destroys and another, or the same one, imports."""
    imported = [each for each in other.plan.resource_changes if each.change.importing is not None]
    if not imported:
        return []
    deleted = [each for each in stored_objects(given.plan) if "delete" in each.change.actions]
    pairs = call(
        ctx,
        "same_objects",
        state=given.state,
        slice=given.slice_name,
        objects=list(map(_identity_of, deleted)),
        others=list(map(_identity_of, imported)),
    )
    links = []
    for pair in pairs:
        own, theirs = deleted[pair["object_no"] - 1], imported[pair["other_no"] - 1]
        links.append(Link(Relation.IMPORTS, own.address, other.state, theirs.address))
    return links


def _identity_of(resource: ResourceChange) -> dict[str, object]:
    before = msgspec.json.decode(resource.change.before)
    identity = Identity.of(resource.address, before if isinstance(before, dict) else None)
    return {"type": resource.type, "attributes": identity.values}
