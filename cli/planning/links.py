"""What a plan does to objects that other states use, manage, or have exchanged with this one."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from cli.output import print_notice, shorten
from cli.planning.remote_state import RemoteState
from cli.terraform.plan_file import Plan
from pyengine.errors import KilolockError

OVERRIDE: Final = "-ignore-other-states"
_MOST_WARNINGS: Final = 20
_KEEP: Final = "to keep them, add a removed block with destroy = false"


class Relation(Enum):
    """Each value says what the plan does. An unattended apply stops at all but the last two."""

    MANAGES = "destroys objects that {other} also manages: {objects}; " + _KEEP
    IMPORTS = "destroys objects that {other} imports: {objects}; " + _KEEP
    MAY_IMPORT = "destroys objects that {other} may import, but cannot plan: {objects}"
    ARRIVED = "destroys objects that were moved here from {other}: {objects}; move their blocks"
    LEFT = "creates objects again that were moved to {other}: {objects}; move their blocks"
    UNKNOWN = "destroys objects, and the search for other states that manage them failed: {objects}"
    USES = "destroys objects that {other} uses: {objects}"
    UNSEARCHED = "destroys objects, and some states were not searched for users: {objects}"


@dataclass(frozen=True)
class Link:
    """An object of a plan, and its counterpart in another state.

    address: or the cause, if the search was incomplete. attribute: where a user has the identifier.
    """

    relation: Relation
    address: str
    state: str = ""
    other_address: str = ""
    attribute: str | None = None

    @property
    def stops_apply(self) -> bool:
        """Return whether an unattended apply needs the override."""
        return self.relation not in (Relation.USES, Relation.UNSEARCHED)


def read_moves(state: RemoteState) -> list[Link]:
    """Return the objects that `kl state mv -to-state` has moved, until an apply settles them."""
    return [
        Link(
            Relation.ARRIVED if row["has_arrived"] else Relation.LEFT,
            row["address"],
            row["other_state"],
            row["other_address"],
        )
        for row in _call(state, "pending_moves", slice=state.slice_name)
    ]


def has_links(state: RemoteState) -> bool:
    """Return whether a plan of a state could affect another state, as far as kl can search."""
    try:
        return bool(read_moves(state) or _call(state, "object_users"))
    except KilolockError as exc:
        if exc.code not in ("forbidden", "unauthenticated", "server_unavailable"):
            return True
        print_notice(f"cannot check whether other states use or manage its objects: {exc.message}")
        return False


def find_links(state: RemoteState, plan: Plan, moves: Iterable[Link]) -> list[Link]:
    """Return the moves that a plan would undo, and the other states of what it destroys."""
    destroyed = [change for change in plan.managed if change.destroys]
    undone = {(Relation.LEFT, c.address) for c in plan.managed if c.actions == ("create",)}
    undone |= {(Relation.ARRIVED, c.stored_address) for c in destroyed if c.actions == ("delete",)}
    found = [move for move in moves if (move.relation, move.address) in undone]
    if destroyed:
        found += _search(state, [change.stored_address for change in destroyed])
    return found


def _search(state: RemoteState, addresses: list[str]) -> list[Link]:
    try:
        users = state.call("object_users", addresses=addresses)
        unsearched = state.call("unsearched_states")
    except KilolockError as exc:
        is_lasting = _is_unsupported(exc) or exc.code == "forbidden"
        return [Link(Relation.UNSEARCHED if is_lasting else Relation.UNKNOWN, exc.message)]
    found = [
        Link(
            Relation[row["relation"].upper()],
            row["used_address"],
            row["state_name"],
            row["address"],
            row["attribute"],
        )
        for row in users
    ]
    for row in unsearched:
        cause = f"{row['state_name']} ({row['reason']})" if row["state_name"] else row["reason"]
        found.append(Link(Relation.UNSEARCHED, cause))
    return found


def _call(state: RemoteState, function: str, **arguments: str) -> Any:  # noqa: ANN401 - any JSON
    try:
        return state.call(function, **arguments)
    except KilolockError as exc:
        if exc.code != "state_not_found" and not _is_unsupported(exc):
            raise
    return []


def _is_unsupported(exc: KilolockError) -> bool:
    """Return whether the state is encrypted, or the server is older than the function."""
    return exc.code in ("unsupported_capability", "server_too_old")


def describe(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> list[str]:
    """Return a sentence for each relation and state. roots: the root modules of some states."""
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
    """Return the notices that follow a plan."""
    return [f"warning: {line}" for line in describe(links, roots)]
