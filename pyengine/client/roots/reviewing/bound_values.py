"""Stop the apply of a root whose planned values are not those of its review file.

The server compares them, by the rules in sql/functions/reviews/unreviewed_values.sql.
bound_inputs.py covers those that it cannot compare.

A stop names the entries of `unbound_attributes` that would avoid it. But an entry frees its value
for good, so that advice is left out if a colleague's work can explain the difference: after another
commit, and for a value that comes from an upstream output or from a resource.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec.structs import replace

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reporting.change_records import ChangeRecord, records_of
from pyengine.client.planning.rounds.one_round import Round, Workplace
from pyengine.client.planning.values.diff import UNKNOWN, Json, contrast
from pyengine.client.planning.values.masking import Bound, PlanValues, Unreviewed, read_values
from pyengine.client.roots.outcome import Status
from pyengine.client.roots.reviewing.bound_inputs import Differences, ReviewInputs, is_variable
from pyengine.client.roots.reviewing.review_file import ReviewedRoot
from pyengine.client.roots.reviewing.sealed_values import unseal
from pyengine.client.roots.reviewing.secret_outputs import SecretOutputs
from pyengine.client.roots.running.work import RootTask
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.plan_values import read_plan_values
from pyengine.client.text import escaped
from pyengine.text.wording import listed

_MOST_NAMED: Final = 3
_MOST_CHARACTERS: Final = 200


def name_other_values(
    task: RootTask, module: RootModule, last: Round, notices: list[str], reviewed: ReviewedRoot
) -> str | None:
    """Name the planned values or the inputs that differ from the reviewed ones."""
    if reviewed.sealed_values:
        values = unseal(reviewed.sealed_values, task.options.review_keys[task.root])
        reviewed = replace(reviewed, values=values)
    if kept := _find_kept(last.plan, reviewed):
        return f"its plan lacks the reviewed removal of {listed(kept)}; review again"
    if not (_bounds_of(reviewed) or reviewed.inputs):
        return None

    compare = partial(_compare, task, module, last.plan, notices, reviewed)
    is_readable = not module.configuration.unreadable
    if from_file := is_readable and read_plan_values(last.run.plan, last.plan):
        reason = compare(lambda: from_file)
        # A reason that shows values needs all marks, which only `show -json` has.
        if reason is None or reviewed.sealed_values:
            return reason
    return compare(Workplace(module, last.run, task.request.flags).show)


def _compare(
    task: RootTask,
    module: RootModule,
    plan: Plan,
    notices: list[str],
    reviewed: ReviewedRoot,
    show: Callable[[], bytes],
) -> str | None:
    """Return the reason to stop, or add a notice of the free inputs that differ."""
    bounds = _bounds_of(reviewed)
    upstream = SecretOutputs(module, task)
    planned = read_values(
        module,
        plan,
        show,
        flags=task.request.flags,
        more_secrets=upstream.of,
        review_id=task.options.review_id,
        bounds=bounds,
    )
    if planned.omission and bounds:
        return f"its reviewed values cannot be checked, because {planned.omission}; review again"

    present = {values.address for values in planned.changes}
    missing = [address for address in bounds.keys() - present if node_of(address).kind != "data"]
    if missing:
        return f"its plan lacks these reviewed objects: {listed(sorted(missing))}; review again"

    values, unbound = reviewed.values or [], reviewed.unbound_attributes or []
    inputs = ReviewInputs(
        module,
        Variables(module.directory, task.request.flags),
        planned,
        reviewed.changes,
        values,
        reviewed.hidden_arguments or [],
        unbound,
    )
    differences = inputs.compare(task.options.review_keys[task.root], reviewed.inputs or {})
    if reason := _name_differences(task, plan, planned, inputs, differences, reviewed):
        return escaped(reason)
    if names := ", ".join(sorted(differences.free)):
        notices.append(escaped(f"these inputs differ from the review, and are free: {names}"))
        module.reporter.notice(notices[-1])
    return None


def _name_differences(
    task: RootTask,
    plan: Plan,
    planned: PlanValues,
    inputs: ReviewInputs,
    differences: Differences,
    reviewed: ReviewedRoot,
) -> str | None:
    """Name the values or the inputs that differ, and the entries that would free them."""
    descriptions, entries, masked = [], set(), set()
    for address, found in planned.unreviewed.items():
        for difference in found:
            place = node_of(address), difference.path
            if not difference.is_masked:
                descriptions.append(_describe(address, difference, reviewed))
                entries.add(_entry_for(address, difference))
                continue
            masked.add(place)
            if not inputs.is_excused(*place, differences):
                descriptions.append(f"{address} has another masked value in {difference.path}")
                if not inputs.find_causes([place], differences):
                    entries.add(_entry_for(address, difference))

    causes = inputs.find_causes(masked, differences)
    other = sorted(causes if plan.has_changes else _stopping_empty_plan(inputs, causes))
    if emptied := listed(sorted(differences.emptied)):
        reason = f"these secrets were set in the review, but are empty now: {emptied}"
        entries = differences.emptied
    elif descriptions:
        reason = f"these values were not reviewed: {listed(descriptions, _MOST_NAMED)}"
    elif other:
        reason = f"these inputs differ from the reviewed ones: {listed(other)}"
    else:
        return None

    if reviewed.result == Status.INCOMPLETE.value:
        return f"its review was incomplete, and {reason}; review again"
    is_explained = _may_be_colleague(task, planned, inputs, causes)
    advice = "" if is_explained else f"; {reviewed.advise_freeing(entries | causes)}"
    return f"{reason}; review again{advice}"


def _may_be_colleague(
    task: RootTask, planned: PlanValues, inputs: ReviewInputs, causes: set[str]
) -> bool:
    """Return whether another merge or run can explain a value or an input that differs."""
    if task.options.has_other_commit or inputs.are_from_other_runs(causes):
        return True
    return any(
        inputs.is_from_other_runs(node_of(address), difference.path.partition(".")[0])
        for address, differences in planned.unreviewed.items()
        for difference in differences
    )


def _stopping_empty_plan(inputs: ReviewInputs, causes: set[str]) -> set[str]:
    """Return those of the differing inputs that stop a root even if it is applied already.

    After a complete apply, a data source may well have newer results. But if an output agrees with
    those, another run has stored it, and its readers would deploy that value.
    """
    return set(filter(is_variable, causes)) | (causes & inputs.reaching_outputs())


def _find_kept(plan: Plan, reviewed: ReviewedRoot) -> list[str]:
    """Return the objects that the review removes from the state, and that the plan leaves there."""
    left_out = _removals(reviewed.changes) - _removals(records_of(plan))
    return sorted(filter(plan.state.has_instance, left_out))


def _removals(changes: Iterable[ChangeRecord]) -> set[str]:
    current = (change for change in changes if change.changes_object and not change.deposed)
    return {change.address for change in current if change.actions in (("delete",), ("forget",))}


def _bounds_of(reviewed: ReviewedRoot) -> dict[str, Bound]:
    changes = {change.address: change for change in reviewed.changes if not change.deposed}
    bounds = {}
    for values in reviewed.values or ():
        if values.after:
            change, before = changes[values.address], values.before or {}
            causes = {name: before.get(name) for name in (*change.attributes, *change.forced_by)}
            after = _free_defaults(values.after) if change.kind == "data" else values.after
            old_digests = {
                name: text for name, text in values.old_digests.items() if name in causes
            }
            unbound = reviewed.unbound_attributes or []
            bounds[values.address] = Bound(
                causes, after, unbound, values.digests, old_digests, values.word_digests
            )
    return bounds


def _free_defaults(value: Json) -> Json:
    """A data source gets the defaults of its unset arguments only when it is read."""
    if isinstance(value, dict):
        return {key: _free_defaults(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return list(map(_free_defaults, value))
    return UNKNOWN if value is None else value


def _entry_for(address: str, difference: Unreviewed) -> str:
    """Return the narrowest useful entry of unbound_attributes. A tag is on objects of any type."""
    path = difference.path.replace("tags_all.", "tags.", 1)
    is_tag = path.startswith(("tags.", "labels."))
    return path if is_tag else f"{node_of(address).type}.{path}"


def _describe(address: str, difference: Unreviewed, root: ReviewedRoot) -> str:
    if root.sealed_values:
        return f"{address} has another value in {difference.path}"
    reviewed, planned = map(_abbreviate, contrast(difference.reviewed, difference.planned))
    return f"{address} has {difference.path} = {planned} instead of {reviewed}"


def _abbreviate(text: str) -> str:
    return text if len(text) <= _MOST_CHARACTERS else text[:_MOST_CHARACTERS] + "..."
