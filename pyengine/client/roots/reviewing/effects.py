"""Summarize which objects a root module's plan creates, updates, imports and destroys.

Each root is planned in its own process, and returns this summary with its outcome. kl compares it
with the plans of other roots: does one import an object that this plan destroys
(shared_objects.py), or look up an object that it changes (lookup_matching.py)?
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Self

from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.conflicts.links import Link
from pyengine.client.terraform.plan import Plan, PlannedChange

# These types stand for any object of an API, and say in an attribute which kind they mean.
_GENERIC: Final = {"restapi_object": "path", "azapi_resource": "type"}


@dataclass(frozen=True)
class Effects:
    """The objects that a plan changes, and its links to other states."""

    # The objects of other states that are related to this plan's, such as the users of an object
    # that it destroys.
    links: list[Link]
    # These include the replaced objects.
    destroyed: list[Excerpt]
    # None if the imports are not known, because the apply may do more than this plan shows.
    imported: list[Excerpt] | None
    # By address, the new value of each changed attribute.
    rewritten: dict[str, dict[str, object]] = field(repr=False)
    updated: list[Excerpt]
    # The types of the new objects, including replacements, each with its `subtype_of`.
    created_types: set[tuple[str, str | None]]

    @classmethod
    def of(cls, plan: Plan, links: list[Link]) -> Self:
        """Return the effects of a plan."""
        destroyed, imported, updated = [], [], []
        rewritten = {}
        created_types = set()
        for change in plan.managed:
            if "delete" in change.actions:
                destroyed.append(Excerpt.of(change.stored_address, change.before))
            if change.is_import:
                imported.append(Excerpt.of(change.address, change.before))
            if not change.deposed:
                rewritten[change.stored_address] = _changed_attributes(change)
            if "update" in change.actions:
                updated.append(Excerpt.of(change.stored_address, change.before))
            if "create" in change.actions:
                created_types.add((change.node.type, subtype_of(change.node.type, change.after)))
        return cls(links, destroyed, imported, rewritten, updated, created_types)


def subtype_of(name: str, attributes: Mapping[str, object] | None) -> str | None:
    """Return the kind of an object of the generic type `name`, without an API version.

    For a `restapi_object` with the path "/users", that is "users". The result is None if the type
    is not generic, or the kind is unknown.
    """
    value = (attributes or {}).get(_GENERIC[name]) if name in _GENERIC else None
    return value.partition("@")[0].strip("/").lower() if isinstance(value, str) else None


def _changed_attributes(change: PlannedChange) -> dict[str, object]:
    """Return the new value of each existing attribute that changes. A deletion makes it None."""
    before = change.before or {}
    after = {} if change.actions == ("delete",) else change.after or before
    return {name: after.get(name) for name in before if before[name] != after.get(name)}
