"""Have the server decide which conflicts remain when several plans are taken together.

The rules are in sql/functions/references/plan_conflicts.sql. `kl check` and `-recursive` only
describe their plans to it.
"""

from collections.abc import Iterable, Sequence
from typing import Literal

from msgspec import Struct, to_builtins

from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.conflicts.search import StateCall


class UserChange(Struct, frozen=True, omit_defaults=True):
    """The planned change of an object that may use or manage a destroyed one."""

    state_name: str
    address: str
    action: Literal["delete", "forget", "read", "update"]
    # For each attribute that an update changes, the addresses of the destroyed objects that its new
    # value still names. The value itself may be secret, and is not sent.
    mentions: dict[str, list[str]] = {}


def decide_conflicts(
    call: StateCall,
    slice_name: str,
    *,
    users: Sequence[Link] = (),
    changes: Iterable[UserChange] = (),
    destroyed: Sequence[Excerpt] = (),
    imported: Sequence[tuple[str, Excerpt]] = (),
) -> list[Link]:
    """Return a link for each destroyed object that is imported, and then the remaining `users`.

    Each element of `imported` has the name of the importing state.
    """
    addresses = {(user.state, user.other_address) for user in users}
    relevant = [change for change in changes if (change.state_name, change.address) in addresses]
    if not (destroyed and imported):
        destroyed = imported = ()
    if not (relevant or imported):
        return list(users)

    rows = call(
        "plan_conflicts",
        slice=slice_name,
        users=list(map(_user_as_json, users)),
        changes=to_builtins(relevant),
        destroyed=[excerpt.as_json() for excerpt in destroyed],
        imported=[excerpt.as_json() for _, excerpt in imported],
    )

    links = []
    for row in rows:  # SQL counts from 1
        if row["relation"] == "imports":
            own = destroyed[row["destroyed_no"] - 1]
            state, theirs = imported[row["imported_no"] - 1]
            links.append(Link(Relation.IMPORTS, own.address, state, theirs.address))
        else:
            links.append(users[row["user_no"] - 1])
    return links


def _user_as_json(user: Link) -> dict[str, object]:
    return {
        "used_address": user.address,
        "relation": user.relation.name.lower(),
        "state_name": user.state,
        "address": user.other_address,
        "attribute": user.attribute,
    }
