"""The changes of a plan without their values, for reviews, tables and totals."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from msgspec import Struct

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.planning.values.default_tags import find_retagged_keys
from pyengine.client.terraform.plan import Plan, PlannedChange, name_action
from pyengine.text.wording import count, listed

# The wording of each action's total, after a plan and after an apply.
_TOTALS: Final = {
    "delete": ("to destroy", "destroyed"),
    "create": ("to add", "added"),
    "update": ("to change", "changed"),
    "import": ("to import", "imported"),
    "move": ("to move", "moved"),
    "forget": ("to forget", "forgotten"),
    "invoke": ("to invoke", "invoked"),
}


class ChangeRecord(Struct, frozen=True, omit_defaults=True):
    """A planned change without its values, which may be secret."""

    address: str
    # Terraform's actions, such as ("delete", "create"). An action's invocation has ("invoke",).
    actions: tuple[str, ...]
    # The names of the attributes that an update changes.
    attributes: tuple[str, ...] = ()
    # The attributes that force a replacement, and "replace_triggered_by" if that does.
    forced_by: tuple[str, ...] = ()
    # The key of a deposed object, or "" for the current one.
    deposed: str = ""
    moved_from: str | None = None
    is_import: bool = False
    is_tainted: bool = False
    # The keys of the provider's default tags that an update changes, if it changes nothing else.
    default_tags: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        """Return "resource", "data", "output" or "action"."""
        return node_of(self.address).kind

    @property
    def changes_object(self) -> bool:
        """Return whether this counts in Terraform's totals."""
        return self.kind not in ("data", "output")

    @property
    def destroys(self) -> bool:
        """Return whether an object is destroyed, also as part of a replacement."""
        return self.changes_object and "delete" in self.actions

    @property
    def action(self) -> str:
        """Return a description such as "move and update"."""
        return name_action(self.actions, is_move=bool(self.moved_from), is_import=self.is_import)

    def details(self, quote: Callable[[str], str] = str) -> str:
        """Return the attributes, or why the object is replaced."""

        def names(attributes: Iterable[str]) -> str:
            return listed([quote(name) for name in attributes if name != ALL])

        parts = [names(self.attributes)]
        if forcing := names(self.forced_by):
            parts.append(f"forced by {forcing}")
        if self.moved_from:
            parts.append(f"from {quote(self.moved_from)}")
        if self.is_tainted:
            parts.append("it is tainted")
        if self.deposed:
            parts.append(f"the deposed object {quote(self.deposed)}")
        return "; ".join(filter(None, parts))


def records_of(plan: Plan) -> list[ChangeRecord]:
    """Return the changes of a plan, destructive ones first."""
    found = [
        ChangeRecord(
            change.address,
            change.actions,
            tuple(sorted(change.updated)),
            _causes_of_replacement(change),
            change.deposed,
            change.moved_from,
            change.is_import,
            change.is_tainted,
            tuple(sorted(find_retagged_keys(change))),
        )
        for change in plan.changes
        if _is_shown(change)
    ]
    found += [ChangeRecord(address, ("invoke",)) for address in plan.invocations]
    return sorted(found, key=lambda change: (not change.destroys, change.address))


def has_effects(changes: Iterable[ChangeRecord]) -> bool:
    """Return whether an apply would do more than read data sources."""
    return any(change.kind != "data" for change in changes)


def addresses_in(changes: Sequence[ChangeRecord]) -> list[str]:
    """Return the new and the former addresses of some changes."""
    former = [change.moved_from for change in changes if change.moved_from]
    return [change.address for change in changes] + former


def _is_shown(change: PlannedChange) -> bool:
    """Like Terraform, omit ephemeral resources, and the data sources that -destroy drops."""
    if change.node.kind == "data":
        return change.actions == ("read",)
    return change.node.kind != "ephemeral"


def _causes_of_replacement(change: PlannedChange) -> tuple[str, ...]:
    causes = sorted(change.forced_by)
    if change.is_triggered:
        causes.append("replace_triggered_by")
    return tuple(causes)


def totals(changes: Iterable[ChangeRecord], *, is_applied: bool = False) -> str:
    """Count as Terraform does, destruction first: "1 to destroy, 2 to add"."""
    found = Counter[str]()
    for change in changes:
        if not change.changes_object:
            continue
        found.update(change.actions)
        found.update({"import": int(change.is_import), "move": int(bool(change.moved_from))})
    parts = [
        f"{found[key]:,} {applied if is_applied else planned}"
        for key, (planned, applied) in _TOTALS.items()
        if found[key]
    ]
    return ", ".join(parts) or "no resource changes"


def describe(changes: Sequence[ChangeRecord]) -> str:
    """Count the objects by action, and the outputs: "1 to replace, 2 outputs"."""
    # Destructive actions sort first.
    objects = sorted(
        (not change.destroys, change.action) for change in changes if change.changes_object
    )
    parts = [f"{number:,} to {action}" for (_, action), number in Counter(objects).items()]
    if outputs := sum(change.kind == "output" for change in changes):
        parts.append(count(outputs, "output"))
    return ", ".join(parts) or "no resource changes"
