"""What one root's plan does to objects, as far as other roots are concerned."""

from dataclasses import dataclass, field
from typing import Final, Self

from cli.configuration.graph import ALL
from cli.planning.links import Link
from cli.terraform.plan_file import Plan, PlannedChange

_IDENTIFYING: Final = ("id", "arn", "self_link", "name")


@dataclass(frozen=True)
class Identity:
    """An object in a plan. values: its identifying attributes, which may be secret."""

    address: str
    type: str
    values: dict[str, object] = field(repr=False)

    @classmethod
    def of(cls, change: PlannedChange) -> Self:
        """Return the object as it is before a change."""
        before = change.before or {}
        values = {name: before[name] for name in _IDENTIFYING if before.get(name)}
        return cls(change.stored_address, change.node.type, values)

    def is_same(self, other: "Identity") -> bool:
        """Return whether two roots mean one object. Their provider versions may differ."""
        names = self.values.keys() & other.values.keys()
        is_equal = all(self.values[name] == other.values[name] for name in names)
        return self.type == other.type and bool(names) and is_equal


@dataclass(frozen=True)
class Effects:
    """links: to other states. rewritten: by address, the attributes that lose their value."""

    links: list[Link]
    destroyed: list[Identity]
    imported: list[Identity]
    rewritten: dict[str, set[str]]

    @classmethod
    def of(cls, plan: Plan, links: list[Link]) -> Self:
        """Return the effects of a plan."""
        current = [change for change in plan.managed if not change.deposed]
        return cls(
            links,
            [Identity.of(change) for change in current if change.destroys],
            [Identity.of(change) for change in current if change.is_import],
            {change.stored_address: _rewritten(change) for change in current},
        )


def _rewritten(change: PlannedChange) -> set[str]:
    if change.actions == ("delete",):
        return {ALL}
    before, after = change.before or {}, change.after or change.before or {}
    return {name for name in before if before[name] != after.get(name)}
