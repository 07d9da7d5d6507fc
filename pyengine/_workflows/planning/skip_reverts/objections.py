"""Decide whether a plan can be applied without the changes that -skip-reverts has left out."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from pyengine._workflows.configuration.units import is_keyed, unit_instance, unit_of
from pyengine._workflows.planning.concurrency.reverts.search import Revert
from pyengine._workflows.planning.concurrency.reverts.values import find_unknown_arguments
from pyengine._workflows.planning.guards.verdict import Guard, Objection
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.planning.rounds import Round
from pyengine._workflows.planning.skip_reverts.selection import SkippedReverts
from pyengine._workflows.terraform.plan import Plan, PlannedChange
from pyengine._workflows.terraform.state_changes import as_plain_json
from pyengine._workflows.text import encode_json, shorten

# Other objects refer to an object by one of these attributes.
_IDENTIFIERS: Final = ("id", "arn", "name", "self_link")
_RESIZING: Final = (("create",), ("delete",))
_INDEXED: Final = re.compile(r"(.*?\[)\d+\]")


def find_objection(
    root: RootModule, skipped: SkippedReverts, last: Round, reverts: Sequence[Revert]
) -> Objection | None:
    """Object to the `reverts` that the final plan still has, and to a plan without a change."""
    protected = [revert for revert in reverts if not skipped.is_rewritten(revert.run)]
    reason = _name_remaining(skipped, last, protected) or _name_needed(root, skipped, last.plan)
    if not reason and not last.has_changes and (skipped.changes or skipped.outputs):
        reason = "nothing is left to apply without the reverts"
    if not reason:
        return None
    return Objection(Guard.NOT_SKIPPED, f"{reason}; update the checkout, and plan again")


def _name_remaining(skipped: SkippedReverts, last: Round, reverts: Sequence[Revert]) -> str | None:
    if not reverts:
        return None
    objects = shorten([f"{shorten(each.run.addresses)} of {each.run.actor}" for each in reverts])
    if last.cut is None:
        return f"only a scoped plan can leave out the changes to {objects}"
    if any(address in skipped.changes for each in reverts for address in each.run.addresses):
        return f"the rest of the plan needs the changes to {objects}"
    return (
        f"cannot leave out the changes to {objects}: this checkout has edited them too, or kl"
        " cannot rule that out"
    )


def _name_needed(root: RootModule, skipped: SkippedReverts, plan: Plan) -> str | None:
    """Name a change that is left out, although one that remains may need it."""
    for change in plan.managed:
        needed = [*_find_uncreated(root, skipped, plan, change), *_find_shifted(skipped, change)]
        needed += _find_users(root, skipped, change) if change.destroys else []
        if needed:
            address = min(needed)
            return (
                f"the change of {change.address} may need that of {address}, which would revert"
                f" the work of {skipped.actors[address]}"
            )
    return None


def _find_uncreated(
    root: RootModule, skipped: SkippedReverts, plan: Plan, change: PlannedChange
) -> Iterable[str]:
    """Yield the objects that are not created, although an unknown argument may be theirs."""
    configuration = root.configuration
    uncreated = [each for each in skipped.changes.values() if each.actions == ("create",)]
    if not (uncreated and find_unknown_arguments(root, change)):
        return
    dependencies = configuration.closure([change.node]) - {change.node}
    for missing in uncreated:
        unit = unit_of(configuration, missing.node)
        if unit == unit_of(configuration, change.node):
            may_be_read = unit_instance(missing.address) == unit_instance(change.address)
        else:  # Terraform itself refuses a missing key of a `for_each` that has others
            has_name = unit == missing.node and missing.address.endswith('"]')
            may_be_read = not (has_name and plan.state.has(missing.node))
        if may_be_read and missing.node in dependencies:
            yield missing.address


def _find_shifted(skipped: SkippedReverts, change: PlannedChange) -> Iterable[str]:
    """Yield the left-out instances of a `count` whose length both sides have changed."""
    if change.actions in _RESIZING and (counted := _INDEXED.match(change.address)):
        for address, other in skipped.changes.items():
            is_sibling = address.startswith(counted[1]) and not address.startswith(counted[0])
            if is_sibling and other.actions in _RESIZING:
                yield address


def _find_users(
    root: RootModule, skipped: SkippedReverts, destroyed: PlannedChange
) -> Iterable[str]:
    """Yield the objects that are left as they are, although they may use a destroyed one."""
    values = (destroyed.before.get(name) for name in _IDENTIFIERS)
    identifiers = [encode_json(each)[1:-1] for each in values if each and isinstance(each, str)]
    # Stored dependencies have no keys, so only the values tell which instance an object uses.
    is_one_of_many = is_keyed(root.configuration, destroyed.node) and identifiers
    for address, dependencies in skipped.dependencies.items():
        if destroyed.node in dependencies:
            stored = encode_json(as_plain_json(skipped.changes[address].before))
            if not is_one_of_many or any(each in stored for each in identifiers):
                yield address
