"""Warn of the planned changes that revert drift, which is a change made outside Terraform.

In a plan, such a change looks like any edit, so an unrelated merge could undo an emergency fix.
Drift has two sources: the plan's own refresh has just found it, or an earlier refresh has stored
it, so that only the server still knows. A change reverts drift if it

- creates an object again that was deleted, or
- gives a drifted value another one. If `tags.owner` has drifted, a change of `tags.team` does not
  count, and neither does a configuration that has adopted the new owner.
  sql/functions/drift/reverted_drift.sql compares the values.

The warnings name attributes, but no values and no keys of maps.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.notices import REVERTS_DRIFT, as_warning
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Json, Plan, PlannedChange
from pyengine.client.terraform.state_changes import as_plain_json, differs, planned_values
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

# These objects expire, or follow their source files, without anyone changing them.
_SELF_CHANGING: Final = ("time_", "tls_", "archive_file")
_FILES: Final = ("local_file", "local_sensitive_file")
# The server needs these to read the other attributes, even if the plan leaves them alone.
_ALWAYS_SENT: Final = frozenset({"id", "tags_all", "effective_labels", "effective_annotations"})


def warn_of_reverted_drift(
    root: RootModule, plan: Plan, masked_addresses: Mapping[str, str] | None = None
) -> list[str]:
    """Return the warnings. `masked_addresses` has the form to show of those with secret keys."""
    changes = list(filter(_may_revert, plan.managed))
    if not changes:
        return []

    warnings = []
    stored: dict[str, str] = {}
    overwritten = {change.address: _guess_overwritten(plan, change) for change in changes}
    try:
        rows = root.state.call("open_drift", slice=root.state.slice_name)
        stored = {row["address"]: row["kind"] for row in rows if not row["deposed"]}
        # The server must learn nothing about an encrypted state.
        if not (root.binary.is_tofu and find_encryption(root.configuration)):
            overwritten = _find_overwritten(root, plan, changes, stored)
    except KilolockError as exc:
        if exc.code != "state_not_found":
            warnings.append(as_warning(f"cannot compare with the stored drift: {exc.message}"))

    # The instances of a block share a warning, so that many of them cannot crowd out the others.
    groups = defaultdict(list)
    for change, effect in _find_reverts(root, plan, changes, stored, overwritten):
        address = (masked_addresses or {}).get(change.address, change.address)
        groups[change.node, effect].append(address)
    for (_, effect), addresses in sorted(groups.items()):
        warnings.append(as_warning(f"{REVERTS_DRIFT}{listed(sorted(addresses))} ({effect})"))
    return warnings


def _may_revert(change: PlannedChange) -> bool:
    sets_values = "create" in change.actions or "update" in change.actions
    return sets_values and not change.is_import and not change.node.type.startswith(_SELF_CHANGING)


def _find_overwritten(
    root: RootModule, plan: Plan, changes: Sequence[PlannedChange], stored: Mapping[str, str]
) -> dict[str, set[str]]:
    """Return the attributes in which each change overwrites drift. The server compares them."""
    drifted = {}
    for change in changes:
        has_drift = stored.get(change.stored_address) in ("changed", "tolerated") or (
            plan.state.unrefreshed_values(change.address) is not None
        )
        if has_drift and change.actions != ("create",):
            drifted[change.stored_address] = change
    if not drifted:
        return {}

    described = [_describe(root, plan, change) for change in drifted.values()]
    overwritten = defaultdict(set)
    for row in root.state.call("reverted_drift", changes=described, slice=root.state.slice_name):
        overwritten[drifted[row["address"]].address].add(row["attribute"])
    return overwritten


def _describe(root: RootModule, plan: Plan, change: PlannedChange) -> dict[str, Json]:
    """Return an element of the argument `changes` of kl.reverted_drift."""
    planned = planned_values(change)
    names = {name for name, value in change.before.items() if planned.get(name) != value}
    names |= change.before.keys() & _ALWAYS_SENT

    def choose(values: Mapping[str, Json]) -> Json:
        return {name: as_plain_json(values.get(name)) for name in names}

    unrefreshed = plan.state.unrefreshed_values(change.address)
    return {
        "address": change.stored_address,
        "type": change.node.type,
        "unrefreshed": unrefreshed and choose(unrefreshed),
        "current": choose(change.before),
        "planned": choose(planned),
        "arguments": list(read_body(root.configuration, change.node)),
    }


def _guess_overwritten(plan: Plan, change: PlannedChange) -> set[str]:
    """Return the attributes that both the plan's refresh and the change alter, in any part."""
    unrefreshed = plan.state.unrefreshed_values(change.address)
    if unrefreshed is None or change.actions == ("create",):
        return set()
    planned = planned_values(change)
    return {
        name
        for name, value in change.before.items()
        if differs(value, unrefreshed.get(name)) and differs(planned.get(name), value)
    }


def _find_reverts(
    root: RootModule,
    plan: Plan,
    changes: Sequence[PlannedChange],
    stored: Mapping[str, str],
    overwritten: Mapping[str, set[str]],
) -> Iterator[tuple[PlannedChange, str]]:
    """Yield each change that reverts drift, with a description of that drift."""
    for change in changes:
        if change.actions == ("create",):
            is_just_lost = plan.state.unrefreshed_values(change.address) is not None
            is_lost = is_just_lost or stored.get(change.address) == "deleted"
            if is_lost and (effect := _describe_loss(root, change, is_just_lost=is_just_lost)):
                yield change, effect
        elif names := overwritten.get(change.address):
            yield change, f"{listed(sorted(names))} changed outside Terraform"


def _describe_loss(root: RootModule, change: PlannedChange, *, is_just_lost: bool) -> str | None:
    """Say what became of an object. Return None for a generated file that a checkout lacks."""
    if change.node.type in _FILES:
        name = change.after.get("filename")
        if not isinstance(name, str):
            return None
        path = (root.directory / name).resolve()
        if is_just_lost and path.exists():  # the provider reports an edited file as gone
            return "content changed outside Terraform"
        checkout = repository_of(root.directory.resolve())
        if checkout is None and not Path(name).is_absolute():
            return None
        if path.is_relative_to(checkout or root.directory.resolve()):
            return None
    return "deleted outside Terraform"
