"""The table of guards, and the verdict that their checks add up to.

A *guard* is one reason to refuse a plan, and its *objection* says what is wrong. `RULES` says what
each guard does at each *entrance*, that is, in each way of making, checking or applying a plan.
judging.py selects the guards by this table, and has their checks.

The guards run beside Terraform, and not in the database, for two reasons. Most need the checkout,
the plan file or the user's answer, which the server does not have. And a guard must stop an apply
before it starts: when Terraform saves, the infrastructure has changed, so rejecting that write
would only lose the record of it. Plain Terraform therefore bypasses all guards.

To add a guard, add a member of `Guard` and its rule here, its check in judging.py, its row in
docs/plan-and-apply/guards.md, and its place and its test in
tests/cli/test_guard_selection.py. A flag that overrides it belongs in cli/commands/apply.py.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final

from pyengine.client.conflicts.links import OVERRIDE as IGNORE_OTHER_STATES
from pyengine.client.planning.request import ALLOW_REVERTS
from pyengine.client.policies.report import OVERRIDE as IGNORE_POLICY
from pyengine.client.policies.report import PassedCheck


class Entrance(Enum):
    """A way in which a plan comes to be judged. The value names its column in `Rule`."""

    PROMPT = "prompt"
    # With -auto-approve or a review file.
    UNATTENDED = "unattended"
    SAVED_PLAN = "saved_plan"
    CHECK = "check"
    # This includes the plan for a review file, whose apply plans again.
    PLAN = "plan"
    PLAN_TO_SAVE = "plan_to_save"


class Effect(Enum):
    """What a guard does about a plan that fails its check."""

    STOPS = auto()
    # The user must answer yes, even if the plan has no changes.
    ASKS = auto()
    # A notice names the problem.
    WARNS = auto()
    # The check does not run.
    OFF = auto()


class Guard(Enum):
    """A reason to refuse a plan. The value completes a sentence that starts with "The plan"."""

    OTHER_INPUTS = "has reviewed changes, but would have another state, or other files or variables"
    STILL_READ = "would destroy a root that another one reads"
    NOT_SKIPPED = (
        "mixes a revert with your own change, or consists of reverts that you may have intended"
    )
    OUTSIDE_SCOPE = "needs a change outside its scope"
    REVERT = "reverts another actor's apply, whose edits this checkout lacks"
    INCOMPLETE = "may break dependents outside its scope"
    REMOVED_BLOCK = "destroys a resource without a block, which may be a colleague's"
    LOCKED_BLOCK = "leaves out a block that another run is changing, and is empty or edits it"
    WRONG_ACCOUNT = "finds none of a provider's objects, or only namesakes, as in the wrong account"
    OVERLAP = "could undo an apply that ended after this one began"
    UNREVIEWED = "goes beyond the review"
    PENDING_IMPORT = "destroys an object that a later root may import (until that is previewed)"
    CONFLICT = "conflicts with another state"
    MOVED_HERE = "destroys an object that was moved here from another state"
    IN_USE = "destroys an object that another state uses"
    LOOKED_UP = "destroys an object that a data source outside the run looks up"
    POLICY = "has not passed a mandatory policy"


class Mode(StrEnum):
    """A kind of request that has guards of its own. The value has the arguments that select it."""

    FILES = "-f"
    TARGETS = "-target"
    # This includes -recursive, which plans every root module as with -changed.
    CHANGED = "-changed"
    SKIP_REVERTS = "-skip-reverts"
    RECURSIVE = "-recursive"
    REVIEW = "-recursive FILE"
    DESTROY = "-recursive -destroy"


STOPS, ASKS, WARNS, OFF = Effect.STOPS, Effect.ASKS, Effect.WARNS, Effect.OFF


@dataclass(frozen=True, kw_only=True)
class Rule:
    """One row of the table of guards. It starts with the guard's effect at each `Entrance`."""

    prompt: Effect = OFF
    unattended: Effect = OFF
    saved_plan: Effect = OFF
    check: Effect = OFF
    plan: Effect = OFF
    plan_to_save: Effect = OFF
    # The flag that overrides the guard. One that takes a name overrides only a part of it, so the
    # check itself must respect that flag.
    override: str | None = None
    # The guard exists only in these modes. Without any, it applies to every plan.
    only_with: tuple[Mode, ...] = ()

    def effect_at(self, entrance: Entrance) -> Effect:
        """Return what the guard does at an entrance."""
        effect: Effect = getattr(self, entrance.value)
        return effect


RULES: Final[Mapping[Guard, Rule]] = {
    Guard.OTHER_INPUTS: Rule(unattended=STOPS, only_with=(Mode.REVIEW,)),
    Guard.STILL_READ: Rule(
        prompt=STOPS,
        unattended=STOPS,
        plan=WARNS,
        override=IGNORE_OTHER_STATES,
        only_with=(Mode.DESTROY,),
    ),
    Guard.NOT_SKIPPED: Rule(
        prompt=STOPS,
        unattended=STOPS,
        plan=WARNS,
        plan_to_save=STOPS,
        only_with=(Mode.SKIP_REVERTS,),
    ),
    Guard.OUTSIDE_SCOPE: Rule(
        prompt=STOPS,
        unattended=STOPS,
        plan=WARNS,
        plan_to_save=STOPS,
        only_with=(Mode.FILES, Mode.TARGETS),
    ),
    # It comes before the guards whose overrides would only lead to it.
    Guard.REVERT: Rule(
        prompt=ASKS,
        unattended=STOPS,
        saved_plan=STOPS,
        plan=WARNS,
        plan_to_save=WARNS,
        override=ALLOW_REVERTS,
    ),
    Guard.INCOMPLETE: Rule(
        prompt=STOPS,
        unattended=STOPS,
        plan=WARNS,
        plan_to_save=STOPS,
        override="-allow-incomplete",
        only_with=(Mode.FILES, Mode.TARGETS),
    ),
    Guard.REMOVED_BLOCK: Rule(
        prompt=ASKS,
        unattended=STOPS,
        plan=WARNS,
        plan_to_save=STOPS,
        override="-allow-removed",
        only_with=(Mode.CHANGED,),
    ),
    Guard.LOCKED_BLOCK: Rule(
        prompt=ASKS, unattended=STOPS, plan=WARNS, plan_to_save=STOPS, only_with=(Mode.CHANGED,)
    ),
    Guard.WRONG_ACCOUNT: Rule(
        prompt=ASKS,
        unattended=STOPS,
        plan=WARNS,
        plan_to_save=STOPS,
        override="-accept-deletions",
        only_with=(Mode.CHANGED, Mode.RECURSIVE),
    ),
    Guard.OVERLAP: Rule(prompt=ASKS, unattended=STOPS, only_with=(Mode.CHANGED,)),
    Guard.UNREVIEWED: Rule(unattended=STOPS, only_with=(Mode.REVIEW,)),
    Guard.PENDING_IMPORT: Rule(
        prompt=STOPS, unattended=STOPS, override=IGNORE_OTHER_STATES, only_with=(Mode.RECURSIVE,)
    ),
    Guard.CONFLICT: Rule(
        prompt=WARNS,
        unattended=STOPS,
        saved_plan=STOPS,
        check=STOPS,
        plan=WARNS,
        plan_to_save=WARNS,
        override=IGNORE_OTHER_STATES,
    ),
    # Plain Terraform never records that a move is complete. In `kl check`, an old move would
    # therefore block a rightful removal.
    Guard.MOVED_HERE: Rule(
        prompt=WARNS,
        unattended=STOPS,
        saved_plan=STOPS,
        check=WARNS,
        plan=WARNS,
        plan_to_save=WARNS,
        override=IGNORE_OTHER_STATES,
    ),
    Guard.IN_USE: Rule(
        prompt=WARNS,
        unattended=WARNS,
        saved_plan=WARNS,
        check=WARNS,
        plan=WARNS,
        plan_to_save=WARNS,
    ),
    Guard.LOOKED_UP: Rule(
        prompt=WARNS,
        unattended=STOPS,
        plan=WARNS,
        override=IGNORE_OTHER_STATES,
        only_with=(Mode.DESTROY,),
    ),
    Guard.POLICY: Rule(
        prompt=STOPS,
        unattended=STOPS,
        saved_plan=STOPS,
        check=STOPS,
        plan=STOPS,
        plan_to_save=STOPS,
        override=IGNORE_POLICY,
    ),
}

# The plan's own notices name every revert, and every link to another state.
_IN_NOTICES: Final = (Guard.REVERT, Guard.CONFLICT, Guard.MOVED_HERE, Guard.IN_USE, Guard.LOOKED_UP)

# Returns what is wrong with the plan, or None.
Check = Callable[[], str | None]


@dataclass(frozen=True)
class Objection:
    """What one guard has against a plan."""

    guard: Guard
    reason: str


@dataclass(frozen=True)
class Verdict:
    """The objections to a plan, by their effect."""

    # Why the plan must not be applied, or None if it may be.
    refusal: Objection | None = None
    questions: Sequence[Objection] = ()
    warnings: Sequence[Objection] = ()
    # The check behind the guard POLICY, which must still hold when the apply has its lock.
    passed_check: PassedCheck | None = None
    # The policies behind `refusal`, if it is that guard's.
    blocking_policies: Sequence[str] = ()

    @property
    def unreported_warnings(self) -> list[Objection]:
        """Return the warnings that the plan's own notices do not have."""
        return [warning for warning in self.warnings if warning.guard not in _IN_NOTICES]


def weigh(
    entrance: Entrance, checks: Mapping[Guard, Check], overrides: Collection[str] = ()
) -> Verdict:
    """Run the checks in their order, until one stops the plan. Only `judging.judge` calls this.

    A check may start Terraform, so it runs only if its result matters. `overrides` has the given
    flags, each with its value if it takes one.
    """
    questions: list[Objection] = []
    warnings: list[Objection] = []
    for guard, check in checks.items():
        rule = RULES[guard]
        effect = rule.effect_at(entrance)
        if effect is OFF or rule.override in overrides:
            continue
        reason = check()
        if reason is None:
            continue
        objection = Objection(guard, reason)
        if effect is STOPS:
            return Verdict(objection, questions, warnings)
        if effect is ASKS:
            questions.append(objection)
        else:
            warnings.append(objection)
    return Verdict(None, questions, warnings)
