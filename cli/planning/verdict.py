"""Decide whether a plan may be applied.

A *guard* is one reason to refuse a plan. `RULES` says what each guard does at each *entrance*, that
is, in each way of making, checking or applying a plan. An entrance decides nothing: it hands
`judge` a *check* for each guard, a function that returns what is wrong, and acts on the verdict.

The guards run beside Terraform, and not in the database, for two reasons. Most need the checkout,
the plan file or the user's answer, which the server does not have. And a guard must stop an apply
before it starts: when Terraform saves, the infrastructure has changed, so rejecting that write
would only lose the record of it. Plain Terraform therefore bypasses all guards.

To add a guard, add a member of `Guard`, its rule, its checks, and its row in docs/plan-rules.md.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Final

from cli.conflicts.links import OVERRIDE as IGNORE_OTHER_STATES
from cli.conflicts.links import Link, Relation, describe
from cli.policies.report import OVERRIDE as IGNORE_POLICY


class Entrance(Enum):
    """A way in which a plan comes to be judged. The value is its position in `Rule.effects`."""

    PROMPT = 0
    # With -auto-approve or a review file.
    UNATTENDED = 1
    SAVED_PLAN = 2
    CHECK = 3
    # This includes the plan for a review file, whose apply plans again.
    PLAN = 4
    PLAN_TO_SAVE = 5


class Effect(Enum):
    """What a guard does about a plan that fails its check."""

    STOPS = auto()
    # The user must answer yes, even if the plan has no changes.
    ASKS = auto()
    # The notices of the plan name the problem.
    WARNS = auto()
    # The check does not run.
    OFF = auto()


class Guard(Enum):
    """A reason to refuse a plan. The value completes a sentence that starts with "The plan"."""

    OTHER_INPUTS = "would have another state, or other files or variables, than the review"
    STILL_READ = "would destroy a root that another one reads"
    OUTSIDE_SCOPE = "needs a change outside its scope"
    INCOMPLETE = "may break dependents outside its scope"
    REMOVED_BLOCK = "destroys a resource whose block is gone"
    LOCKED_BLOCK = "is empty, but leaves out a block that another run is changing"
    WRONG_ACCOUNT = "finds none of a provider's objects, as in the wrong account"
    OVERLAP = "could undo an apply that ended after this one began"
    UNREVIEWED = "goes beyond the review"
    PENDING_IMPORT = "destroys an object that a later root may import (until that is previewed)"
    CONFLICT = "conflicts with another state"
    MOVED_HERE = "destroys an object that was moved here from another state"
    IN_USE = "destroys an object that another state uses"
    LOOKED_UP = "destroys an object that a data source outside the run looks up"
    POLICY = "has not passed a mandatory policy"


@dataclass(frozen=True)
class Rule:
    """One row of the table of guards."""

    # With a prompt, without one, for a saved plan, in `kl check`, in `kl plan`, and with its -out.
    effects: tuple[Effect, Effect, Effect, Effect, Effect, Effect]
    # The flag that overrides the guard. One that takes a name overrides only a part of it, so the
    # check itself must respect that flag.
    override: str | None = None
    # The guard exists only with one of these arguments. Without any, an entrance at which it stops
    # must not omit it.
    only_with: tuple[str, ...] = ()


STOPS, ASKS, WARNS, OFF = Effect.STOPS, Effect.ASKS, Effect.WARNS, Effect.OFF

RULES: Final[Mapping[Guard, Rule]] = {
    Guard.OTHER_INPUTS: Rule((OFF, STOPS, OFF, OFF, OFF, OFF), None, ("-recursive FILE",)),
    Guard.STILL_READ: Rule(
        (STOPS, STOPS, OFF, OFF, WARNS, OFF), IGNORE_OTHER_STATES, ("-recursive -destroy",)
    ),
    Guard.OUTSIDE_SCOPE: Rule((STOPS, STOPS, OFF, OFF, WARNS, STOPS), None, ("-f", "-target")),
    Guard.INCOMPLETE: Rule(
        (STOPS, STOPS, OFF, OFF, WARNS, STOPS), "-allow-incomplete", ("-f", "-target")
    ),
    Guard.REMOVED_BLOCK: Rule(
        (ASKS, STOPS, OFF, OFF, WARNS, STOPS), "-allow-removed", ("-changed",)
    ),
    Guard.LOCKED_BLOCK: Rule((ASKS, STOPS, OFF, OFF, WARNS, STOPS), None, ("-changed",)),
    Guard.WRONG_ACCOUNT: Rule(
        (ASKS, STOPS, OFF, OFF, WARNS, STOPS), "-accept-deletions", ("-changed", "-recursive")
    ),
    Guard.OVERLAP: Rule((ASKS, STOPS, OFF, OFF, OFF, OFF), None, ("-changed",)),
    Guard.UNREVIEWED: Rule((OFF, STOPS, OFF, OFF, OFF, OFF), None, ("-recursive FILE",)),
    Guard.PENDING_IMPORT: Rule(
        (STOPS, STOPS, OFF, OFF, OFF, OFF), IGNORE_OTHER_STATES, ("-recursive",)
    ),
    Guard.CONFLICT: Rule((WARNS, STOPS, STOPS, STOPS, WARNS, WARNS), IGNORE_OTHER_STATES),
    # Plain Terraform never records that a move is complete. In `kl check`, an old move would
    # therefore block a rightful removal.
    Guard.MOVED_HERE: Rule((WARNS, STOPS, STOPS, WARNS, WARNS, WARNS), IGNORE_OTHER_STATES),
    Guard.IN_USE: Rule((WARNS, WARNS, WARNS, WARNS, WARNS, WARNS)),
    Guard.LOOKED_UP: Rule(
        (WARNS, STOPS, OFF, OFF, WARNS, OFF), IGNORE_OTHER_STATES, ("-recursive -destroy",)
    ),
    Guard.POLICY: Rule((STOPS, STOPS, STOPS, STOPS, STOPS, STOPS), IGNORE_POLICY),
}

# Returns what is wrong with the plan, or None.
Check = Callable[[], str | None]


@dataclass(frozen=True)
class Finding:
    """What one guard has found in a plan."""

    guard: Guard
    reason: str


@dataclass(frozen=True)
class Verdict:
    """The findings about a plan, by their effect."""

    # Why the plan must not be applied, or None if it may be.
    refusal: Finding | None = None
    questions: Sequence[Finding] = ()
    warnings: Sequence[Finding] = ()


def judge(
    entrance: Entrance,
    checks: Mapping[Guard, Check],
    overrides: Collection[str] = (),
    *,
    is_last: bool = True,
) -> Verdict:
    """Run the checks in their order, until one stops the plan.

    A check may start Terraform, so it runs only if its result matters. `overrides` has the given
    flags, each with its value if it takes one.

    A run of many roots judges in steps, such as before and after a root's plan. Only the last step
    needs the checks that apply to every plan.
    """
    for guard, rule in RULES.items():
        is_required = is_last and not rule.only_with and rule.effects[entrance.value] is STOPS
        if is_required and guard not in checks:
            raise ValueError(f"{entrance} has no check for {guard}")

    questions: list[Finding] = []
    warnings: list[Finding] = []
    for guard, check in checks.items():
        rule = RULES[guard]
        effect = rule.effects[entrance.value]
        if effect is OFF or rule.override in overrides:
            continue
        reason = check()
        if reason is None:
            continue
        finding = Finding(guard, reason)
        if effect is STOPS:
            return Verdict(finding, questions, warnings)
        if effect is ASKS:
            questions.append(finding)
        else:
            warnings.append(finding)
    return Verdict(None, questions, warnings)


def link_checks(
    find_links: Callable[[], Sequence[Link]], explain: Callable[[Sequence[Link]], str | None]
) -> dict[Guard, Check]:
    """Return the checks of a plan's links to other states. `explain` words their refusal."""

    def check(guard: Guard) -> str | None:
        links = find_links()
        found = [link for link in links if _guard_of(link) is guard]
        if not found:
            return None
        # One flag overrides all conflicts, so a refusal names them all.
        return "; ".join(describe(found)) if guard is Guard.IN_USE else explain(links)

    guards = (Guard.CONFLICT, Guard.MOVED_HERE, Guard.IN_USE)
    return {guard: partial(check, guard) for guard in guards}


def _guard_of(link: Link) -> Guard:
    if link.relation is Relation.ARRIVED:
        return Guard.MOVED_HERE
    return Guard.CONFLICT if link.stops_apply else Guard.IN_USE
