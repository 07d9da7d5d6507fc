"""`kl apply` without a plan file: plan a request, have it approved, and hand it to apply.py.

The request may have a scope (-f, -target or -changed). A *plain* request has none, and behaves like
`terraform apply`. With -recursive, each root module passes through `apply_request`, too.

An attempt gets a row in kl.apply_runs even if its plan fails, is empty or is refused.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from pyengine.client import git
from pyengine.client.applying import apply_run, failures, saved_plan
from pyengine.client.applying.apply import StalePlanError, apply_plan, require_no_errored_state
from pyengine.client.applying.diagnosis import Diagnosis, without_keys
from pyengine.client.applying.guard_notices import (
    report_refusal,
    report_warnings,
    warn_of_added_violations,
)
from pyengine.client.applying.variable_files import with_lasting_files
from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.invocation import FAILED, NOT_RUN, STOPPED, Failure
from pyengine.client.planning.changed.strategy import ChangedScope
from pyengine.client.planning.entry import NewPlan, Planned, plan_request
from pyengine.client.planning.guards.judging import Case, judge
from pyengine.client.planning.guards.links import settle_moves
from pyengine.client.planning.guards.verdict import Objection, Verdict
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import FALLBACK, NATIVE, PlanFailedError
from pyengine.errors import KilolockError

NOTHING_APPLIED: Final = "nothing was applied"
# Of several applies that wait for one lock, one succeeds in each round.
_MOST_PLANS: Final = 10
_MAX_SCOPED_PLANS: Final = 2


@dataclass(frozen=True)
class Attempt:
    """How a request has ended."""

    # None if planning has failed.
    planned: Planned | None
    # None if the plan was applied, or was empty.
    failure: Failure | None = None
    # The objection that has stopped the plan. The caller reports it.
    refusal: Objection | None = None
    # What has ended the planning. The caller raises it, after it has recorded `failure`.
    error: KilolockError | KeyboardInterrupt | None = None


def plan_and_apply(root: RootModule, request: Request) -> int:
    """Plan and apply a root module without -recursive. Return the exit status."""
    request = request.for_one_root("apply", will_apply=True)
    if request.is_plain:
        request = with_lasting_files(root, request)

    with failures.recording(root):
        attempt = apply_request(root, request, partial(NewPlan, root, request))
    status = failures.conclude(root, attempt.failure)
    if attempt.error:
        raise attempt.error
    if attempt.planned and (refusal := attempt.refusal):
        if refusal == attempt.planned.objection:  # the same error as from `kl plan -out`
            raise KilolockError("stopped", refusal.reason)
        report_refusal(root, refusal)
        root.reporter.notice(NOTHING_APPLIED)
    return status


def apply_request(
    root: RootModule,
    request: Request,
    case_of: Callable[[Planned], Case],
) -> Attempt:
    """Plan, and apply unless a guard or the user rejects the plan.

    `case_of` adds the facts of the caller's entrance to a plan, for the guards.
    """
    # Ask first: the guards would object to the other slices' objects, with the wrong advice.
    if refusal := root.state.call("slice_access", slice=root.state.slice_name)["apply_refusal"]:
        raise KilolockError("invalid_request", refusal)

    planner = Planner(root, is_plain=request.is_plain)
    attempt = partial(_attempt, planner, request, case_of)
    # `terraform apply` keeps its lock from the plan to the apply, so it never has a stale plan.
    # kl runs the two separately, and makes up for that by planning again. A scoped apply does so
    # only after a change of children (apply.py), and only once.
    if request.is_approved:
        for _ in range((_MOST_PLANS if request.is_plain else _MAX_SCOPED_PLANS) - 1):
            with suppress(StalePlanError):
                return attempt(may_plan_again=True)
            root.reporter.notice("another run wrote the state after the plan; planning again")
    return attempt(may_plan_again=False)


def _attempt(
    planner: Planner,
    request: Request,
    case_of: Callable[[Planned], Case],
    *,
    may_plan_again: bool,
) -> Attempt:
    """Make one attempt. If `may_plan_again`, a stale plan raises StalePlanError."""
    root = planner.root
    require_no_errored_state(root)

    try:
        planned = plan_request(planner, request)
    except PlanFailedError as exc:
        diagnosis = Diagnosis.read(exc.output or exc.printed, root.configuration)
        failure = Failure(FAILED, diagnosis.explain("the plan failed"), diagnosis.addresses)
        return _end_unapplied(planner, "failed", Attempt(None, failure))
    except KilolockError as exc:
        if exc.code not in ("invalid_request", "stopped"):
            raise
        failure = Failure(FAILED, exc.message)
        return _end_unapplied(planner, "failed", Attempt(None, failure, error=exc))

    last = planned.last
    manifest = saved_plan.describe(root, planned, planner.fallback, is_plain=request.is_plain)
    abort = partial(_end_unapplied, planner, "aborted", manifest=manifest)
    has_work = request.is_plain or last.needs_apply or has_hidden_write(root, request, planned)
    must_apply = has_work and not request.is_read_only
    if must_apply and root.binary.interrupts:  # Terraform has finished the plan regardless
        failure = Failure(FAILED, "the plan was interrupted")
        return abort(Attempt(planned, failure, error=KeyboardInterrupt()))

    verdict = judge(case_of(planned))
    report_warnings(root, verdict)
    if refusal := verdict.refusal:
        failure = Failure(STOPPED, refusal.reason, policies=verdict.blocking_policies)
        return abort(Attempt(planned, failure, refusal))
    if must_apply and not _is_approved(root, request, planned, verdict):
        root.reporter.notice(NOTHING_APPLIED)
        return abort(Attempt(planned, Failure(NOT_RUN, "the plan was not approved")))

    # If the plan does not undo a move by `kl state mv -to-state`, the block has followed.
    followed = set(planned.moves) - set(planned.links)
    settle_moves(root.state, followed, planned.version_no)
    if not must_apply:
        return _end_unapplied(planner, "committed", Attempt(planned), manifest)
    apply_failure = apply_plan(
        root,
        last.run,
        last.run.plan,
        last.plan,
        manifest,
        request.flags,
        verdict,
        may_plan_again=may_plan_again,
    )
    warn_of_added_violations(root, planned.policies, apply_failure)
    return Attempt(planned, apply_failure)


def _is_approved(root: RootModule, request: Request, planned: Planned, verdict: Verdict) -> bool:
    """Ask the user, unless the apply is unattended or there is nothing to decide."""
    if request.is_approved:
        return True
    for question in verdict.questions:
        root.reporter.notice(f"warning: {question.reason}, or answer yes")
    needs_approval = planned.last.has_changes or planned.last.defers_outputs or verdict.questions
    return root.reporter.approve(destroys_all=request.destroys_all) if needs_approval else True


def _end_unapplied(
    planner: Planner,
    status: str,
    attempt: Attempt,
    manifest: saved_plan.Manifest | None = None,
) -> Attempt:
    """Record an attempt that ends without `terraform apply`, and return it.

    There is no `manifest` if planning has failed.
    """
    root = planner.root
    error = without_keys(attempt.failure.reason) if attempt.failure else None

    lane = FALLBACK if planner.fallback else NATIVE
    commit = git.current_commit(root.directory)
    manifest = manifest or saved_plan.Manifest(lane, slice="unplanned", commit=commit)
    with suppress(KilolockError):  # nothing has changed, and the first error matters more
        plan = attempt.planned.last.plan if attempt.planned else None
        apply_id = apply_run.begin(root, manifest, plan)
        apply_run.finish(root, apply_id, status, error)
    return attempt


def has_hidden_write(root: RootModule, request: Request, planned: Planned) -> bool:
    """Return whether a plan without changes must be applied all the same.

    Its apply may store refreshed values or deferred outputs, or encrypt the state with a new key.
    But it must not create a state, which may still have to be migrated.
    """
    plan = planned.last.plan
    strategy = planned.strategy
    if planned.last.defers_outputs:
        return True
    if isinstance(strategy, ChangedScope) and strategy.drift_to_store(planned.last):
        return True
    # Terraform lists no drift for a provider that has neither a block nor an object left.
    if request.full and (plan.has_drift or plan.state.lost_providers(set())):
        return True
    return find_encryption(root.configuration) is not None and root.state.read_version_no() > 0
