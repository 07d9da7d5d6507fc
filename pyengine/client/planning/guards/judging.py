"""Judge a plan: select the guards that apply to it, and run their checks.

Every entrance calls `judge` with a *case*: its request, and the facts that it has. No entrance
names a guard, so none can leave one out. `judge` selects the guards by the table in verdict.py, and
takes their checks from `CHECKS`. A missing check or fact is an error, and never a pass.

One root module is judged once. A run of many is judged in steps, because some guards need no plan,
and others need the plans of all roots. roots/running/cases.py has the cases of those steps.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import cached_property, partial
from typing import Final

from pyengine.client.conflicts.links import OVERRIDE, Link, Relation, describe
from pyengine.client.invocation import Invocation
from pyengine.client.planning.concurrency.changes import name_overlap
from pyengine.client.planning.guards.accounts import find_wrong_account
from pyengine.client.planning.guards.rebuilt import explains_loss
from pyengine.client.planning.guards.verdict import (
    OFF,
    RULES,
    Check,
    Entrance,
    Guard,
    Mode,
    Objection,
    Verdict,
    weigh,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.messages import name_stopping_reverts
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.reverts.state_moves import (
    StateMove,
    name_stopping_moves,
)
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.policies.report import Report
from pyengine.client.terraform.plan import Plan
from pyengine.text.wording import listed


class Step(Enum):
    """A moment at which a run of many root modules is judged."""

    # In an apply, when a root's turn has come.
    BEFORE_PLAN = auto()
    # In the root's own process.
    AFTER_PLAN = auto()
    # In a plan with -destroy, when a root has ended with changes.
    AFTER_ROOT = auto()
    # In a plan, when all roots have ended.
    AFTER_RUN = auto()


class Case:
    """What is judged. A subclass supplies the facts that exist at its entrance.

    No fact has a default, so a check that reads any other one raises AttributeError.
    """

    invocation: Invocation
    request: Request
    # None without -recursive.
    step: Step | None = None

    root: RootModule
    plan: Plan
    reverts: Sequence[Revert]
    reverted_moves: Sequence[StateMove]
    # The final round of a new plan, and what its strategy has against it.
    last: Round
    objection: Objection | None

    # With -recursive. Each says what the review file or the other roots have against a root.
    name_other_inputs: Check
    name_unreviewed: Check
    name_readers: Check
    name_pending_imports: Check
    name_lookups: Check
    # The outputs of upstream roots whose objects the run has destroyed or replaced (rebuilt.py).
    rebuilt_outputs: set[str]

    @cached_property
    def links(self) -> Sequence[Link]:
        """Return the plan's links to other states."""
        raise AttributeError(f"{type(self).__name__} has no links")

    @cached_property
    def policies(self) -> Report:
        """Return the result of the policies for the plan."""
        raise AttributeError(f"{type(self).__name__} has no result of policies")

    @cached_property
    def entrance(self) -> Entrance:
        """Return the entrance of a plan that the request has just made."""
        request = self.request
        if request.command == "apply":
            return Entrance.UNATTENDED if request.is_approved else Entrance.PROMPT
        return Entrance.PLAN_TO_SAVE if request.will_apply else Entrance.PLAN

    def name_conflicts(self) -> str | None:
        """Say why the links stop the plan. One flag overrides them all, so this names them all."""
        addresses = sorted({link.address for link in self.links if link.stops_apply})
        return f"the plan for {listed(addresses)} conflicts with another state; see {OVERRIDE}"


def judge(case: Case) -> Verdict:
    """Return the verdict of all guards that apply to a case."""
    checks = {}
    for guard in select_guards(case):
        if guard not in CHECKS:
            raise ValueError(f"{case.entrance} has no check for {guard}")
        checks[guard] = partial(CHECKS[guard], case)

    objection = getattr(case, "objection", None)
    if objection and objection.guard not in checks:
        raise ValueError(f"{case.entrance} would pass over the objection of {objection.guard}")
    verdict = weigh(case.entrance, checks, _overrides_of(case))
    if Guard.POLICY in checks and not verdict.refusal:
        return replace(verdict, passed_check=case.policies.passed_check)
    if verdict.refusal and verdict.refusal.guard is Guard.POLICY:
        return replace(verdict, blocking_policies=case.policies.blocking_names)
    return verdict


def select_guards(case: Case) -> list[Guard]:
    """Return the guards that apply to a case, in the order in which they may stop it."""
    request = case.request
    if request.is_recursive != (case.step is not None):
        raise ValueError("a request is judged in steps if, and only if, it is recursive")

    modes = _modes_of(request)
    guards = []
    for guard, rule in RULES.items():
        is_in_mode = not rule.only_with or not modes.isdisjoint(rule.only_with)
        is_due = case.step is _step_of(guard, request)
        if is_in_mode and is_due and rule.effect_at(case.entrance) is not OFF:
            guards.append(guard)

    if not request.is_recursive:
        # The policies have run with the plan. Their refusal goes before that of a conflict, which
        # the plan's warnings have named. `kl plan` gives it before any other.
        guards.remove(Guard.POLICY)
        position = 0 if request.command == "plan" else guards.index(Guard.CONFLICT)
        guards.insert(position, Guard.POLICY)
    return guards


def _modes_of(request: Request) -> set[Mode]:
    is_given = {
        Mode.FILES: bool(request.files),
        Mode.TARGETS: bool(request.targets),
        Mode.CHANGED: request.changed,
        Mode.SKIP_REVERTS: request.skip_reverts,
        Mode.RECURSIVE: request.is_recursive,
        Mode.REVIEW: request.has_review,
        Mode.DESTROY: request.is_recursive and request.is_destroy,
    }
    return {mode for mode in Mode if is_given[mode]}


# With -recursive, a guard is judged right after each root's plan, unless it is listed here.
# Nobody is asked at these steps: BEFORE_PLAN can only stop a root, AFTER_ROOT can only warn, and
# AFTER_RUN only sets the exit status, because the run's report names links and policies.
_STEPS_OF_APPLY: Final = {Guard.OTHER_INPUTS: Step.BEFORE_PLAN, Guard.STILL_READ: Step.BEFORE_PLAN}
_STEPS_OF_PLAN: Final = {
    Guard.STILL_READ: Step.AFTER_ROOT,
    Guard.LOOKED_UP: Step.AFTER_ROOT,
    Guard.CONFLICT: Step.AFTER_RUN,
    Guard.MOVED_HERE: Step.AFTER_RUN,
    Guard.IN_USE: Step.AFTER_RUN,
    Guard.POLICY: Step.AFTER_RUN,
}


def _step_of(guard: Guard, request: Request) -> Step | None:
    if not request.is_recursive:
        return None
    steps = _STEPS_OF_APPLY if request.command == "apply" else _STEPS_OF_PLAN
    return steps.get(guard, Step.AFTER_PLAN)


def _overrides_of(case: Case) -> Collection[str]:
    """Return the flags that switch off a whole guard in a case."""
    # With -recursive, a user who is prompted sees the conflicts despite -ignore-other-states.
    shows_everything = case.entrance is Entrance.PROMPT and case.step is Step.AFTER_PLAN
    if case.request.command != "apply" or shows_everything:
        return ()
    return case.invocation.overrides


def _check_scope(guard: Guard, case: Case) -> str | None:
    """Return the objection of the plan's strategy, which has only one, if it is this guard's."""
    objection = case.objection
    return objection.reason if objection and objection.guard is guard else None


def _check_account(case: Case) -> str | None:
    # This check may read objects, so -recursive defers it until the order of the roots is certain.
    if case.request.is_recursive:
        is_explained = partial(explains_loss, case.root, case.rebuilt_outputs)
        return find_wrong_account(case.root, case.last, case.request, is_explained)
    return _check_scope(Guard.WRONG_ACCOUNT, case)


def _check_reverts(case: Case) -> str | None:
    if not case.request.stops_at_reverts:
        return None
    if objection := name_stopping_moves(case.root, case.reverted_moves):
        return objection
    can_skip = not (case.request.is_recursive or case.request.targets or case.request.is_destroy)
    return name_stopping_reverts(case.root, case.reverts, can_skip=can_skip)


def _check_overlap(case: Case) -> str | None:
    # The apply of a review file looks further back, to the reviewed version.
    if case.request.full or case.request.has_review:
        return None
    return name_overlap(case.root, case.plan)


def _check_links(guard: Guard, case: Case) -> str | None:
    found = [link for link in case.links if _guard_of(link) is guard]
    if not found:
        return None
    return "; ".join(describe(found)) if guard is Guard.IN_USE else case.name_conflicts()


def _guard_of(link: Link) -> Guard:
    if link.relation is Relation.ARRIVED:
        return Guard.MOVED_HERE
    return Guard.CONFLICT if link.stops_apply else Guard.IN_USE


# Each returns what is wrong, or None.
CHECKS: Final[Mapping[Guard, Callable[[Case], str | None]]] = {
    Guard.OTHER_INPUTS: lambda case: case.name_other_inputs(),
    Guard.STILL_READ: lambda case: case.name_readers(),
    Guard.NOT_SKIPPED: partial(_check_scope, Guard.NOT_SKIPPED),
    Guard.OUTSIDE_SCOPE: partial(_check_scope, Guard.OUTSIDE_SCOPE),
    Guard.REVERT: _check_reverts,
    Guard.INCOMPLETE: partial(_check_scope, Guard.INCOMPLETE),
    Guard.REMOVED_BLOCK: partial(_check_scope, Guard.REMOVED_BLOCK),
    Guard.LOCKED_BLOCK: partial(_check_scope, Guard.LOCKED_BLOCK),
    Guard.WRONG_ACCOUNT: _check_account,
    Guard.OVERLAP: _check_overlap,
    Guard.UNREVIEWED: lambda case: case.name_unreviewed(),
    Guard.PENDING_IMPORT: lambda case: case.name_pending_imports(),
    Guard.CONFLICT: partial(_check_links, Guard.CONFLICT),
    Guard.MOVED_HERE: partial(_check_links, Guard.MOVED_HERE),
    Guard.IN_USE: partial(_check_links, Guard.IN_USE),
    Guard.LOOKED_UP: lambda case: case.name_lookups(),
    Guard.POLICY: lambda case: case.policies.refusal,
}
