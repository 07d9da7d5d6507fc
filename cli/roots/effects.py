"""What one root's plan does to objects, as far as other roots are concerned."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Self

from cli.configuration.addresses import node_of
from cli.planning.links import Link
from cli.terraform.plan_file import Plan, PlannedChange

_IDENTIFYING: Final = ("id", "arn", "self_link", "name")


@dataclass(frozen=True)
class Identity:
    """An object. values: its identifying attributes, which may be secret."""

    address: str
    type: str
    values: dict[str, object] = field(repr=False)

    @classmethod
    def of(cls, address: str, attributes: Mapping[str, object] | None) -> Self:
        """Return the identity in an object's attributes, which the server may have masked."""
        values = {
            name: value
            for name, value in (attributes or {}).items()
            if name in _IDENTIFYING and value and value != "(sensitive value)"
        }
        return cls(address, node_of(address).type, values)

    def is_in(self, value: object) -> bool:
        """Return whether a planned value contains an identifier. A name is none."""
        text = repr(value).lower()
        return any(str(v).lower() in text for name, v in self.values.items() if name != "name")

    def is_same(self, other: "Identity") -> bool:
        """Return whether two roots mean one object. Their provider versions may differ."""
        names = self.values.keys() & other.values.keys()
        is_equal = all(self.values[name] == other.values[name] for name in names)
        return self.type == other.type and bool(names) and is_equal


@dataclass(frozen=True)
class Effects:
    """links: to other states. imported: None if the real plan may import other objects.

    rewritten: by address, each changed attribute's new value.
    """

    links: list[Link]
    destroyed: list[Identity]
    imported: list[Identity] | None
    rewritten: dict[str, dict[str, object]] = field(repr=False)

    @classmethod
    def of(cls, plan: Plan, links: list[Link]) -> Self:
        """Return the effects of a plan."""
        changes = plan.managed
        return cls(
            links,
            [Identity.of(c.stored_address, c.before) for c in changes if "delete" in c.actions],
            [Identity.of(c.address, c.before) for c in changes if c.is_import],
            {c.stored_address: _rewritten(c) for c in changes if not c.deposed},
        )


def _rewritten(change: PlannedChange) -> dict[str, object]:
    before = change.before or {}
    after = {} if change.actions == ("delete",) else change.after or before
    return {name: after.get(name) for name in before if before[name] != after.get(name)}
