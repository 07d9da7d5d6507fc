"""The kinds of links between a plan and other states, and their messages.

`warnings` turns links into notices, and `find_refusal` into the reason for which an apply without a
prompt stops.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from pyengine.client.notices import as_warning
from pyengine.text.wording import listed

OVERRIDE: Final = "-ignore-other-states"
_MOST_WARNINGS: Final = 20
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
    NAMESAKE = (
        "destroys objects whose names {other} also has: {objects}; if they are the same objects,"
        " add a removed block with destroy = false"
    )
    LEFT_BEHIND = (
        "destroys objects that {other} also has: {objects}; that state was migrated elsewhere,"
        " so it may be only a leftover"
    )
    UNSEARCHED = "destroys objects, and the search for their users is incomplete: {objects}"


_ONLY_REPORTED: Final = (
    Relation.USES,
    Relation.NAMESAKE,
    Relation.LEFT_BEHIND,
    Relation.UNSEARCHED,
)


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
        return self.relation not in _ONLY_REPORTED


def describe(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> list[str]:
    """Return a sentence for each relation and other state, first those that stop an apply.

    `roots` maps states to the names of their root modules, as far as those are known.
    """
    groups: dict[tuple[Relation, str], list[Link]] = defaultdict(list)
    stopping = set()
    for link in sorted(links, key=lambda link: (not link.stops_apply, link.state)):
        if link.stops_apply:
            stopping.add((link.address, link.state))
        elif link.relation is Relation.NAMESAKE and (link.address, link.state) in stopping:
            continue  # an identifier or an import has removed the doubt
        groups[link.relation, link.state].append(link)

    lines = []
    for (relation, state), group in groups.items():
        other = f"the state {state}" if state else "a state hidden from you"
        if roots and state in roots:
            other = f"{roots[state]} (state {state})"
        line = "the plan " + relation.value.format(other=other, objects=_name_objects(group))
        if relation is Relation.MANAGES and not state:
            line += "; if that state is an unused copy, ask an administrator to remove it"
        lines.append(line)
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
    return listed(sorted(names.values()))


def find_refusal(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> str | None:
    """Return why a plan must not be applied unattended."""
    reasons = describe((link for link in links if link.stops_apply), roots)
    return f"{'; '.join(reasons)}. To apply it anyway, add {OVERRIDE}" if reasons else None


def warnings(links: Iterable[Link], roots: Mapping[str, str] | None = None) -> list[str]:
    """Return the notices that follow a plan.

    A state that could not be searched is no evidence of harm, so its notice is not a warning.
    """
    unsearched = []
    found = []
    for link in links:
        if link.relation is Relation.UNSEARCHED:
            unsearched.append(link)
        else:
            found.append(link)
    return [*map(as_warning, describe(found, roots)), *describe(unsearched)]
