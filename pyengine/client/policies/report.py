"""The result of a policy check: whether it stops a run, and its text for a terminal or a summary.

checking.py makes the `Report`. A policy has not passed if it has a violation, or could not run.
That stops an apply only if the policy is *binding*: neither advisory, nor named in -ignore-policy.

An *unchecked* value is one that a policy could not see, because the value is masked, or unknown
until the apply. The server also lists it as a violation if it stops the plan
(sql/functions/policies/unchecked_effects.sql). The others only get a notice.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from pyengine.client.notices import Callout
from pyengine.client.policies.plans import StatePlan
from pyengine.policies.messages import PolicyResult
from pyengine.text.wording import count, listed

OVERRIDE: Final = "-ignore-policy"
_MOST_UNCHECKED: Final = 5


@dataclass(frozen=True)
class PassedCheck:
    """A check of mandatory policies that an apply may have to repeat under its lock."""

    # They hold secrets.
    plans: Sequence[StatePlan]
    ignored: Collection[str]
    # The result of kl.policy_basis from before the check.
    basis: str
    # The names of the policies that have read the plans, and found nothing.
    passed: Sequence[str]


@dataclass(frozen=True)
class Report:
    """The outcome of one or more checks."""

    policies: Sequence[PolicyResult] = ()
    # Notices about data that no policy could see, such as encrypted states.
    limits: Sequence[str] = ()
    # The plans of the checks that met unknown values, for after_apply.py. They hold secrets.
    unchecked_plans: Sequence[StatePlan] = ()
    # Only for the plan of an apply, and only if a policy is binding or enforced.
    passed_check: PassedCheck | None = None

    def __add__(self, other: "Report") -> "Report":
        return Report(
            [*self.policies, *other.policies],
            [*self.limits, *other.limits],
            [*self.unchecked_plans, *other.unchecked_plans],
        )

    def ignoring(self, names: Collection[str]) -> "Report":
        """Return the report with these policies marked as ignored."""
        results = [replace(result, is_ignored=result.name in names) for result in self.policies]
        return Report(results, self.limits, self.unchecked_plans)

    @property
    def unchecked_total(self) -> str | None:
        """Return the count of unchecked values, if any. A value counts once for each policy."""
        total = sum(result.unchecked_count for result in self.policies)
        return count(total, "unchecked value") if total else None

    @property
    def blocking(self) -> list[PolicyResult]:
        """Return the mandatory policies that have not passed, and are not ignored."""
        return [result for result in self._not_passed() if _is_binding(result)]

    @property
    def blocking_names(self) -> list[str]:
        """Return the names of those policies."""
        return sorted({result.name for result in self.blocking})

    @property
    def passed(self) -> list[str]:
        """Return the names of the policies that have passed, and have met no unknown value.

        The plan of -recursive saves these. Its apply can run root modules in parallel if all
        binding policies are among them. An unknown value could still turn into a violation,
        whereas a masked one stays hidden in the apply, too.
        """
        unproven = {result.name for result in self._not_passed()}
        unproven.update(result.name for result in self.policies if result.has_unknown_values)
        return sorted({result.name for result in self.policies} - unproven)

    @property
    def refusal(self) -> str | None:
        """Return why the plan must not be applied, if there is a reason."""
        names = self.blocking_names
        if not names:
            return None
        noun = "policy" if len(names) == 1 else "policies"
        flags = " ".join(f"{OVERRIDE} {name}" for name in names)
        if any(result.is_enforced for result in self.blocking):
            flags += ", and apply with the permission policy:override"
        return (
            f"the plan has not passed the {noun} {listed(names, 3)}. To proceed anyway, add {flags}"
        )

    def title(self, headline: str) -> str:
        """Return the title of a summary, which must not hide that values are unchecked."""
        return f"{headline}; {self.unchecked_total}" if self.unchecked_total else headline

    def lines(self) -> list[str]:
        """Return a line for each violation and error, mandatory ones first, and the notices."""
        lines = []
        for result in self._not_passed():
            lines += [text for _, text in describe_result(result)]
        return lines + self.notices()

    def notices(self) -> list[str]:
        """Return the notices about values and states that the policies could not check."""
        partial = [result for result in self.policies if result.unchecked_count > result.stop_count]
        return [*map(_describe_unchecked, partial), *dict.fromkeys(self.limits)]

    def callouts(self, roots: Mapping[str, str] | None = None) -> list[Callout]:
        """Return the violations and errors for a summary. `roots` has each state's root module."""
        groups: dict[str, list[tuple[str, str]]] = {}
        for result in self._not_passed():
            group = groups.setdefault(_noun(result), [])
            group += [
                ((roots or {}).get(state, ""), text) for state, text in describe_result(result)
            ]
        return [Callout(noun, entries) for noun, entries in groups.items()]

    def _not_passed(self) -> list[PolicyResult]:
        """Return the results with a violation or an error, the binding ones first."""
        found = [result for result in self.policies if not result.has_passed]
        return sorted(found, key=lambda result: not _is_binding(result))


def _is_binding(result: PolicyResult) -> bool:
    return not (result.is_advisory or result.is_ignored)


def _kind(result: PolicyResult) -> str:
    if result.is_ignored:
        return "ignored policy"
    return "advisory policy" if result.is_advisory else "policy"


def _noun(result: PolicyResult) -> str:
    return f"{_kind(result)} {'error' if result.error else 'violation'}"


def describe_result(result: PolicyResult) -> Iterator[tuple[str, str]]:
    """Yield the state, if there is one, and the sentence of each violation or error."""
    policy = f"{_kind(result)} {result.name}"
    if result.error:
        yield "", f"{policy} could not run: {result.error}"
    for violation in result.violations:
        state = result.state_prefix + violation.state_name
        location = " in ".join(filter(None, (violation.address, state)))
        yield state, ": ".join(filter(None, (policy, location, violation.message)))
    if unlisted_count := result.violation_count - result.hidden_count - len(result.violations):
        yield "", f"{policy}: {count(unlisted_count, 'more violation')}"
    if result.hidden_count:
        hidden = count(result.hidden_count, "violation")
        yield "", f"{policy}: {hidden} in states that this token cannot view"


def _describe_unchecked(result: PolicyResult) -> str:
    names = [
        f"{value.path} of {value.address} in {result.state_prefix}{value.state_name}"
        f" ({value.reason})"
        for value in result.unchecked
        if not value.stops
    ][:_MOST_UNCHECKED]
    total = result.unchecked_count - result.stop_count
    if not names:
        masked = count(total, "masked value")
        names = [f"{masked} in states that this token cannot view"]
    elif more := total - len(names):
        names.append(f"and {count(more, 'more value')}")
    return f"policy {result.name} could not check {', '.join(names)}"
