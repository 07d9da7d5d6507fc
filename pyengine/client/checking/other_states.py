"""For `kl check`, find the objects elsewhere that use, manage or import an object to be destroyed.

`kl check` has a plan's JSON but no configuration, and may be given the plans of several states.
This module describes them to conflicts, which also serves kl's own plans.
"""

from collections.abc import Iterator, Sequence
from functools import partial

import msgspec

from pyengine.client.checking.given_plans import GivenPlan, stored_objects
from pyengine.client.conflicts.decision import UserChange, decide_conflicts
from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.conflicts.search import StateCall, search_other_states
from pyengine.client.connections import Call
from pyengine.client.policies.plan_json import ResourceChange
from pyengine.errors import KilolockError


def find_users(call: Call, given: GivenPlan, plans: Sequence[GivenPlan]) -> list[Link]:
    """Return the links of the objects that `given` destroys.

    `plans` has all plans of the check, including `given`.
    """
    resources = given.plan.resource_changes
    links = [
        Link(Relation.REPLACES, resource.address)
        for resource in resources
        if resource.change.importing is not None and "delete" in resource.change.actions
    ]
    if not given.addresses_with("delete"):
        return links

    links += _find_arrived(call, given)
    call_for_state = partial(call, state=given.state)
    users, unsearched = _search(call_for_state, given)
    imported = list(_imports(plans))
    deleted = (
        resource for resource in stored_objects(given.plan) if "delete" in resource.change.actions
    )
    links += decide_conflicts(
        call_for_state,
        given.slice_name,
        users=users,
        changes=_removals(plans),
        destroyed=list(map(_excerpt_of, deleted)) if imported else [],
        imported=imported,
    )
    return links + unsearched


def _search(call_for_state: StateCall, given: GivenPlan) -> tuple[list[Link], list[Link]]:
    """Return the result of `search_other_states`, without the plan's own objects."""
    # Such a plan may come from -destroy, which omits the previous addresses of moved objects. The
    # search must then find out where the state has them.
    resources = given.plan.resource_changes
    only_deletes = all(resource.change.actions == ("delete",) for resource in resources)
    destroyed = given.addresses_with("delete")
    try:
        users, unsearched = search_other_states(
            call_for_state, given.slice_name, destroyed, may_be_destroy=only_deletes
        )
    except KilolockError as exc:
        if exc.code not in ("forbidden", "unsupported_capability"):
            raise
        return [], [Link(Relation.UNKNOWN, exc.message)]

    # For a slice, the search also covers the same state, because other slices may have users.
    own = {
        (given.state, resource.previous_address or resource.address)
        for resource in stored_objects(given.plan)
    }
    return [user for user in users if (user.state, user.other_address) not in own], unsearched


def _removals(plans: Sequence[GivenPlan]) -> Iterator[UserChange]:
    """Yield the objects that the plans delete or forget, also as part of a replacement."""
    for given in plans:
        for address in given.addresses_with("delete"):
            yield UserChange(given.state, address, "delete")
        for address in given.addresses_with("forget"):
            yield UserChange(given.state, address, "forget")


def _imports(plans: Sequence[GivenPlan]) -> Iterator[tuple[str, Excerpt]]:
    """Yield each object that a plan imports, with the state of that plan."""
    for given in plans:
        for resource in given.plan.resource_changes:
            if resource.change.importing is not None:
                yield given.state, _excerpt_of(resource)


def _find_arrived(call: Call, given: GivenPlan) -> list[Link]:
    """Return the objects that `kl state mv` has moved here, and that the plan removes."""
    removed = set(given.addresses_with("delete")) - set(given.addresses_with("create"))
    try:
        moves = call("pending_moves", state=given.state, slice=given.slice_name)
    except KilolockError as exc:
        if exc.code != "unsupported_capability":
            raise
        return []
    return [
        Link(Relation.ARRIVED, move["address"], move["other_state"], move["other_address"])
        for move in moves
        if move["has_arrived"] and move["address"] in removed
    ]


def _excerpt_of(resource: ResourceChange) -> Excerpt:
    before = msgspec.json.decode(resource.change.before)
    return Excerpt.of(resource.address, before if isinstance(before, dict) else None)
