"""Recognize a plan that updates only the values in `unbound_attributes`.

Such a value differs in every job, so its update is always pending. The nightly check that the
default branch is applied, -verify with -detailed-exitcode, must not fail for it.

The server has the rule for what an entry covers (sql/functions/reviews/unreviewed_values.sql). So
each update is compared there with a review that would keep its old values.

An output has no attributes to list. Its update counts as unbound if it is a mere reference to a
listed input, or to an attribute that an unbound update changes. Any other expression may be edited.
"""

import re
from collections.abc import Callable, Sequence

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.value_flow import Read, ValueFlow
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import is_root_output
from pyengine.client.planning.concurrency.retags import is_unbound_retag
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.values.exposure import Previewed
from pyengine.client.planning.values.masking import Bound, PlanValues, read_values
from pyengine.client.policies.plan_json import decode_values, parse_plan
from pyengine.client.roots.reviewing.inputs import is_listed, name_input
from pyengine.client.terraform.plan import Plan, PlannedChange


def has_only_unbound_updates(
    module: RootModule,
    plan: Plan,
    show: Callable[[], bytes],
    flags: Sequence[str],
    previewed: Previewed,
) -> bool:
    """Return whether a plan has changes, and all are unbound. `show` returns it as JSON."""
    outputs = [change for change in plan.changes if is_root_output(change.node)]
    changes = [*plan.managed, *outputs]
    if not changes or plan.invocations or module.configuration.unreadable:
        return False
    if not all(map(_is_plain_update, changes)):
        return False

    # A retag needs no values on the server, which never gets those of an encrypted plan.
    others = [change for change in plan.managed if not is_unbound_retag(module, change)]
    if others and not _change_only_unbound(module, plan, others, show, flags, previewed):
        return False
    return all(_follows_unbound(module, plan, output) for output in outputs)


def _is_plain_update(change: PlannedChange) -> bool:
    return change.actions == ("update",) and not (change.moved_from or change.is_import)


def _change_only_unbound(
    module: RootModule,
    plan: Plan,
    updates: list[PlannedChange],
    show: Callable[[], bytes],
    flags: Sequence[str],
    previewed: Previewed,
) -> bool:
    """Return whether each update changes an unbound value, and otherwise only computed ones."""
    resources = parse_plan(show(), "the plan").resource_changes
    by_address = {resource.address: resource for resource in resources if not resource.deposed}
    old_values = {
        update.address: decode_values(by_address[update.address].change.before)
        for update in updates
    }

    def compare(unbound: list[str]) -> PlanValues:
        bounds = {
            address: Bound({}, values, unbound, digests={}, old_digests={}, word_digests={})
            for address, values in old_values.items()
        }
        return read_values(module, plan, show, flags=flags, previewed=previewed, bounds=bounds)

    every, bound = compare([]), compare(list(module.settings.unbound_attributes))
    for update in updates:
        remaining = bound.unreviewed.get(update.address, [])
        if remaining == every.unreviewed.get(update.address, []):
            return False
        if not {difference.path for difference in remaining} <= _computed_paths(module, update):
            return False
    return True


def _computed_paths(module: RootModule, update: PlannedChange) -> set[str]:
    """Return the paths, without list indexes, whose values the provider computes in the apply."""
    arguments = find_unknown_arguments(module, update)
    return {
        re.sub(r"\.\d+\b", "", path)
        for path in update.unknown_paths
        if path.partition(".")[0] not in arguments
    }


def _follows_unbound(module: RootModule, plan: Plan, output: PlannedChange) -> bool:
    """Return whether an output only refers to a listed input, or to an updated attribute."""
    value = read_body(module.configuration, output.node)["value"]
    while isinstance(value, terms.Step):
        value = value.base
    # A local value or a module's output may stand for any expression.
    if not isinstance(value, terms.Name) or value.name in ("local", "module"):
        return False

    for read in ValueFlow(module.configuration).reads(output.node, Part(("value",))):
        if is_listed(name_input(module.configuration, read), module.settings.unbound_attributes):
            return True
        if isinstance(read, Read) and any(_changes(update, read) for update in plan.managed):
            return True
    return False


def _changes(update: PlannedChange, read: Read) -> bool:
    return update.node == read.node and (not read.path or read.path[0] in update.updated)
