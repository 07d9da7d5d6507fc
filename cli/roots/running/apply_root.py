"""Plan one root module and apply that plan, unless a guard stops it.

This runs in the root's own process, and uses the same `apply_request` as a plain `kl apply`.
Between the plan and the apply, cli/planning/verdict.py judges the plan. The checks here differ from
those of a single root in that they also see the review file and the other roots of the run.

A root's receipts are dropped after a refusal or a failure, or the next run could skip the root.
"""

from dataclasses import replace
from functools import cache, partial

from cli.applying.failures import record_in
from cli.applying.from_request import NOTHING_APPLIED, apply_request
from cli.applying.guard import scope_checks, warn_of_added_violations
from cli.conflicts.links import Link, find_refusal, warnings
from cli.invocation import FAILED, STOPPED, Failure
from cli.planning.entry import Planned
from cli.planning.policies import check_plan
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round, Workplace
from cli.planning.verdict import Check, Entrance, Guard, Verdict, judge, link_checks
from cli.policies.checking import stored_policies
from cli.policies.report import Report
from cli.roots.effects import Effects
from cli.roots.outcome import RootOutcome, Status
from cli.roots.reviewing import guards
from cli.roots.reviewing.destruction import name_lookups
from cli.roots.reviewing.policies import pending_removals
from cli.roots.reviewing.shared_objects import root_names, with_imports
from cli.roots.running.results import conclude_failure, conclude_success, outcome_of
from cli.roots.running.work import RootTask
from cli.text import shorten


class RootApply:
    """The apply of one initialized root."""

    def __init__(self, task: RootTask, module: RootModule) -> None:
        self._task = task
        self._module = module
        self._is_attended = not task.request.is_approved

        # The checks also yield these parts of the outcome.
        self._awaits: list[str] = []
        self._policies = Report()
        self._notices: list[str] = []

    def run(self) -> RootOutcome:
        """Plan, check and apply the root, and return its outcome."""
        task, module = self._task, self._module
        module.review = task.options.review.checksum if task.options.review else None
        module.invocation.root_name = task.root.name

        attempt = apply_request(module, task.request, self._judge)
        if attempt.error:
            raise attempt.error
        planned, failure = attempt.planned, attempt.failure
        # The main process records every failure from its outcome, which lacks the addresses.
        if failure and failure.addresses:
            record_in(module, failure)
        if planned is None:
            return conclude_failure(task, module, "the plan failed")

        if refusal := attempt.refusal:
            module.reporter.notice(refusal.reason)
            if refusal == planned.finding:  # other roots must not count on such a plan's effects
                return self._unapplied(planned, Failure(STOPPED, refusal.reason))
            module.reporter.notice(NOTHING_APPLIED)
        if failure:
            outcome = self._unapplied(planned, failure)
        else:
            outcome = _succeeded(task, module, planned)
        outcome.effects = Effects.of(planned.last.plan, planned.links)
        outcome.policies = self._policies
        outcome.notices += self._notices
        outcome.notices += warn_of_added_violations(module, self._policies, failure)
        return outcome

    def _judge(self, planned: Planned) -> Verdict:
        """Judge a plan. Raises TooEarlyError if it has read a root that must be applied first."""
        task, module = self._task, self._module
        if self._is_attended or not planned.finding:  # otherwise the root stops in any order
            task.check_reads(module, planned.last)

        links = cache(partial(self._find_links, planned))

        def name_awaited() -> str | None:
            links()
            if not self._awaits:
                return None
            names = shorten(self._awaits)
            return f"{names} may import what this plan destroys; kl previews that first"

        def check_policies() -> str | None:
            self._policies = _check_policies(task, module, planned.last)
            return self._policies.refusal

        checks: dict[Guard, Check] = {
            **scope_checks(module, task.request, planned),
            Guard.WRONG_ACCOUNT: planned.find_wrong_account,
            Guard.UNREVIEWED: partial(
                guards.check_review, task, module, planned.last, self._notices
            ),
            Guard.PENDING_IMPORT: name_awaited,
            **link_checks(links, partial(find_refusal, roots=root_names(task.repository))),
            Guard.LOOKED_UP: lambda: name_lookups(links(), task.repository),
            Guard.POLICY: check_policies,
        }
        if self._is_attended:  # the user sees the conflicts despite -ignore-other-states
            return judge(Entrance.PROMPT, checks)
        return judge(Entrance.UNATTENDED, checks, module.invocation.overrides)

    def _find_links(self, planned: Planned) -> list[Link]:
        """Return a plan's links, including the imports of other roots. Show them to a user."""
        task = self._task
        if task.options.ignore_other_states and not self._is_attended:
            return planned.links

        # In a cycle, a root is planned on stored outputs, so it may import more when it runs again.
        outcomes = {}
        for root, first_outcome in task.first_outcomes.items():
            is_in_cycle = len(task.order.cycles[root]) > 1
            outcomes[root] = RootOutcome(Status.INCOMPLETE) if is_in_cycle else first_outcome
        effects = Effects.of(planned.last.plan, planned.links)
        links, self._awaits = with_imports(task.root, effects, task.repository, outcomes)

        if self._is_attended and not self._awaits:
            for line in warnings(links, root_names(task.repository)):
                task.reporter.notice(line)
        return links

    def _unapplied(self, planned: Planned, failure: Failure) -> RootOutcome:
        """Return the outcome of a plan that was refused, or whose apply has failed."""
        task, module = self._task, self._module
        if failure.result == FAILED:
            return conclude_failure(task, module, "the apply failed", planned.last)
        task.drop_receipts()
        if self._awaits:
            # The main process plans those roots on this plan's outputs, and runs this root again.
            outcome = outcome_of(module, planned.last, "full", planned.links)
            return replace(outcome, detail=failure.reason, awaits=self._awaits)
        return RootOutcome(Status(failure.result), failure.reason)


def _check_policies(task: RootTask, module: RootModule, last: Round) -> Report:
    """Run the server's policies on the plan, and report the result."""
    if not (last.plan.managed and stored_policies(module.invocation, module.settings)):
        return Report()
    removals = pending_removals(task.root, task.repository, task.outcomes, task.options.review)
    show = Workplace(module, last.run, task.request.flags).show
    report = check_plan(module, last.plan, show, task.request.ignored_policies, removals)
    for line in report.lines():
        module.reporter.notice(line)
    return report


def _succeeded(task: RootTask, module: RootModule, planned: Planned) -> RootOutcome:
    outcome = conclude_success(task, module, planned)
    if planned.last.needs_apply:
        outcome.status = Status.APPLIED
    return outcome
