"""Plan one root module and apply that plan, unless a guard stops it.

This runs in the root's own process, and uses the same `apply_request` as a plain `kl apply`.
The guards also see the review file and the other roots of the run, through cases.py.

A root's receipts are dropped after a refusal or a failure, or the next run could skip the root.
"""

from dataclasses import replace

from pyengine.client.applying.failures import record_in
from pyengine.client.applying.from_request import NOTHING_APPLIED, apply_request
from pyengine.client.applying.guard_notices import warn_of_added_violations
from pyengine.client.invocation import FAILED, STOPPED, Failure
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.bounds import is_read_only
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.running.cases import RootToApply
from pyengine.client.roots.running.results import conclude_failure, conclude_success, outcome_of
from pyengine.client.roots.running.work import RootTask


class RootApply:
    """The apply of one initialized root."""

    # What the guards have judged. It exists once the plan has succeeded.
    _case: RootToApply

    def __init__(self, task: RootTask, module: RootModule) -> None:
        if is_read_only(task, module):
            task = replace(task, request=replace(task.request, is_read_only=True))
        self._task = task
        self._module = module

    def run(self) -> RootOutcome:
        """Plan, check and apply the root, and return its outcome."""
        task, module = self._task, self._module
        module.invocation.root_name = task.root.name

        attempt = apply_request(module, task.request, self._case_of)
        if attempt.error:
            raise attempt.error
        planned, failure = attempt.planned, attempt.failure
        # The main process records every failure from its outcome, which lacks these details.
        if failure and (failure.addresses or failure.policies):
            record_in(module, failure)
        if planned is None:
            return conclude_failure(task, module, "the plan failed")

        if refusal := attempt.refusal:
            module.reporter.notice(refusal.reason)
            if refusal == planned.objection:  # other roots must not count on such a plan's effects
                return self._unapplied(planned, Failure(STOPPED, refusal.reason))
            module.reporter.notice(NOTHING_APPLIED)
        if failure:
            outcome = self._unapplied(planned, failure)
        else:
            outcome = _succeeded(task, module, planned)
        outcome.effects = Effects.of(planned.last.plan, planned.links)
        outcome.policies = self._case.checked_policies
        outcome.notices += self._case.notices
        outcome.notices += warn_of_added_violations(module, self._case.checked_policies, failure)
        return outcome

    def _case_of(self, planned: Planned) -> RootToApply:
        """Raise TooEarlyError if the plan has read a root that must be applied first."""
        task, module = self._task, self._module
        stops_in_any_order = task.request.is_approved and planned.objection
        if not stops_in_any_order:
            task.check_reads(module, planned.last)
        self._case = RootToApply(task, module, planned)
        return self._case

    def _unapplied(self, planned: Planned, failure: Failure) -> RootOutcome:
        """Return the outcome of a plan that was refused, or whose apply has failed."""
        task, module = self._task, self._module
        if failure.result == FAILED:
            return conclude_failure(task, module, "the apply failed", planned.last)
        task.drop_receipts()
        if awaits := self._case.awaits:
            # The main process plans those roots on this plan's outputs, and runs this root again.
            outcome = outcome_of(module, planned.last, "full", planned.links)
            return replace(outcome, detail=failure.reason, awaits=awaits)
        return RootOutcome(Status(failure.result), failure.reason)


def _succeeded(task: RootTask, module: RootModule, planned: Planned) -> RootOutcome:
    outcome = conclude_success(task, module, planned)
    if task.request.is_read_only:
        outcome.status = Status.UNCHANGED
    elif planned.last.needs_apply:
        outcome.status = Status.APPLIED
    return outcome
