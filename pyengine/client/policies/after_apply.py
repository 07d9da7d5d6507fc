"""Check a plan again after its apply, if a policy could not see all of its values.

A violation that an unknown value has hidden would count as an existing one from now on, and never
stop a plan. The objects exist by now, so this check only warns, also if it cannot run.
sql/functions/policies/use_applied_values.sql puts the stored values into the plan.
"""

from msgspec.structs import replace

from pyengine.client.invocation import Invocation
from pyengine.client.notices import as_warning
from pyengine.client.policies.checking import environment_of, run_check
from pyengine.client.policies.report import Report, describe_result
from pyengine.errors import KilolockError
from pyengine.policies.messages import PolicyResult
from pyengine.settings import Settings


def name_added_violations(invocation: Invocation, settings: Settings, report: Report) -> list[str]:
    """Return a warning for each violation that an apply has added, and its plan did not show.

    `report` is the result of the check before the apply.
    """
    plans = [plan.marked(is_applied=True) for plan in report.unchecked_plans]
    if not plans:
        return []
    try:
        second = run_check(invocation, settings, environment_of(plans[0].state), plans)
    except KilolockError as exc:
        return [as_warning(f"policies could not run after the apply: {exc.message}; run kl check")]

    first_results = {result.name: result for result in report.policies}
    notices = []
    for result in second.policies:
        first = first_results.get(result.name)
        if first is None or first.error:
            continue
        prefix = "after the apply," if result.error else "the apply has added a violation of"
        for _, text in describe_result(_without_reported(result, first)):
            notices.append(as_warning(f"{prefix} {text}"))
        notices += [f"after the apply, {text}" for text in _describe_still_unchecked(result, first)]
    return notices


def _describe_still_unchecked(result: PolicyResult, first: PolicyResult) -> list[str]:
    """Return the notice about values that are still unknown, or have turned out to be masked."""
    reported = {
        (value.state_name, value.address, value.path)
        for value in first.unchecked
        if value.reason == "masked"
    }
    values = [
        replace(value, stops=False)
        for value in result.unchecked
        if (value.state_name, value.address, value.path) not in reported
    ]
    return Report(
        [replace(result, unchecked=values, unchecked_count=len(values), stop_count=0)]
    ).notices()


def _without_reported(result: PolicyResult, first: PolicyResult) -> PolicyResult:
    """Subtract the violations that an advisory or ignored policy has reported for the plan."""
    reported = set(first.violations)
    added = [violation for violation in result.violations if violation not in reported]
    hidden_count = max(result.hidden_count - first.hidden_count, 0)
    # The lists may be truncated. Only the first check counts unchecked values as violations.
    growth = result.violation_count - (first.violation_count - first.stop_count)
    return replace(
        result,
        is_ignored=first.is_ignored,
        violations=added,
        hidden_count=hidden_count,
        violation_count=max(len(added) + hidden_count, growth),
    )
