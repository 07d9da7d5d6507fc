"""A plan as kl sees it, whether it comes from the plan file or from `terraform show -json`.

`plan_file.read_plan` returns these types. A `Node` is the address of a block without instance keys.
In a set of attribute names, `ALL` stands for the whole object.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.terraform.prior_state import PriorState

Json = Any


@dataclass(frozen=True)
class PlannedChange:
    """The planned change of one object or root output."""

    address: str
    # The key of a deposed object, or "" for the current one.
    deposed: str
    # The actions as `show -json` names them. A replacement has two, such as ("delete", "create").
    actions: tuple[str, ...]
    moved_from: str | None
    is_import: bool
    is_tainted: bool
    # The attributes whose value or sensitivity an update changes.
    updated: frozenset[str]
    # The attributes that force a replacement.
    forced_by: frozenset[str]
    # The value before the change. It has a meaning only if the object exists.
    before: Json
    # The planned value. For an output, it is a pair of its type in JSON and its value.
    after: Json
    # This is equal in two plans of one binary if they plan the same values. -verify compares it.
    detail: object
    # The attributes whose type may have changed, which `show -json` would not reveal.
    untyped: frozenset[str] = frozenset()
    # `replace_triggered_by` is the reason for its replacement.
    is_triggered: bool = False
    # The provider of a resource or a data source, as the plan spells it. It includes the source.
    provider: str = ""
    # The parts of a resource or a data source that only the apply computes, such as "tags.owner"
    # or "metadata.0.uid". `show -json` leaves them out of `after`.
    unknown_paths: frozenset[str] = frozenset()

    @cached_property
    def node(self) -> Node:
        """Return the block of the changed object."""
        return node_of(self.address)

    @property
    def stored_address(self) -> str:
        """Return the address that the object has in the state."""
        return self.moved_from or self.address

    @property
    def is_managed(self) -> bool:
        """Return whether this changes a managed resource, not a data source or an output."""
        return self.node.kind not in ("data", "output", "ephemeral")

    @property
    def action(self) -> str:
        """Return a description such as "move and update"."""
        return name_action(self.actions, is_move=bool(self.moved_from), is_import=self.is_import)

    @property
    def attributes(self) -> frozenset[str]:
        """Return the attributes that dependents must consider changed, or ALL."""
        is_plain = self.actions == ("update",) and not (self.moved_from or self.is_import)
        return self.updated | self.untyped if is_plain and self.is_managed else frozenset([ALL])

    @property
    def unknown_attributes(self) -> set[str]:
        """Return the top-level attributes that have an unknown part."""
        return {path.partition(".")[0] for path in self.unknown_paths}

    @property
    def can_be_ignored(self) -> bool:
        """Return whether `ignore_changes = all` may suppress the change."""
        updates_or_replaces = self.actions == ("update",) or len(self.actions) > 1
        return updates_or_replaces and not (self.moved_from or self.is_import or self.is_tainted)

    @property
    def is_removal(self) -> bool:
        """Return whether the object leaves the state, so that no argument is evaluated for it."""
        return self.actions in (("delete",), ("forget",))

    @property
    def destroys(self) -> bool:
        """Return whether the current object is destroyed or replaced."""
        return not self.deposed and ("delete" in self.actions or len(self.actions) > 1)


@dataclass(frozen=True)
class Plan:
    """The content of a plan file."""

    # The changes. A no-op is included only if it moves or imports an object.
    changes: list[PlannedChange]
    # The blocks that have an entry in the plan, no-ops included.
    evaluated: set[Node]
    # The addresses of those entries, except outputs. -target leaves out the other instances.
    instances: frozenset[str]
    # The objects before and after the plan's refresh.
    state: PriorState
    # The provider configuration that Terraform chose for each block, where the plan shows it.
    providers: dict[Node, ProviderAddress | None]
    # The addresses of the `action` blocks that the apply invokes.
    invocations: list[str]
    # Terraform's own verdict, which OpenTofu and Terraform before 1.8 do not record.
    is_applyable: bool
    is_errored: bool
    has_drift: bool
    # Whether kl has read the file of a known release, and so overlooks no kind of change.
    is_tested: bool
    # The root outputs that are stored as sensitive. `show -json` adds those that become sensitive.
    sensitive_outputs: frozenset[Node] = frozenset()

    @property
    def has_changes(self) -> bool:
        """Return whether -detailed-exitcode gives 2, for a plan without -refresh-only."""
        # OpenTofu 1.11 lists an ephemeral resource in every plan.
        changes = [change for change in self.changes if change.actions != ("open",)]
        return self.is_applyable or bool(changes or self.invocations)

    @property
    def destroyed(self) -> set[Node]:
        """Return the blocks with an object that is destroyed or replaced, also at old addresses."""
        blocks = set()
        for change in self.managed:
            if change.destroys:
                blocks.add(change.node)
                if change.moved_from:
                    blocks.add(node_of(change.moved_from))
        return blocks

    @property
    def managed(self) -> list[PlannedChange]:
        """Return the changes of resources."""
        return [change for change in self.changes if change.is_managed]


def name_action(actions: tuple[str, ...], *, is_move: bool, is_import: bool) -> str:
    """Describe some actions in the terms of Terraform's plan, such as "move and replace"."""
    verbs = []
    if is_move:
        verbs.append("move")
    if is_import:
        verbs.append("import")
    if set(actions) == {"create", "delete"}:
        verbs.append("replace")
    else:
        for action in actions:
            if action == "delete":
                verbs.append("destroy")
            elif action != "no-op":
                verbs.append(action)
    return " and ".join(verbs)


def differing_attributes(before: Json, after: Json, encode: Callable[[Json], object]) -> set[str]:
    """Return the attributes whose encoded values differ. Python's `==` would equate 1 and true."""
    return {name for name in before | after if encode(before.get(name)) != encode(after.get(name))}
