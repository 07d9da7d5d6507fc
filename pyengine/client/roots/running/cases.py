"""The cases in which the guards judge a run of many root modules, one for each of its steps.

An apply has `RootAtTurn` and `RootToApply`. A plan has `PlannedRoot`, `EndedRoot` and `EndedRun`.
planning/guards/judging.py says which guards apply to each.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property, partial

from pyengine.client.conflicts.links import OVERRIDE, Link, find_refusal, warnings
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.guards.judging import Case, Step
from pyengine.client.planning.guards.policies import check_plan
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.reverts.state_moves import StateMove
from pyengine.client.planning.rounds.one_round import Round, Workplace
from pyengine.client.policies.checking import stored_policies
from pyengine.client.policies.report import Report
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.reviewing.bounds import check_review, find_difference
from pyengine.client.roots.reviewing.destruction import name_lookups, name_remaining_readers
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.reviewing.policies import pending_removals
from pyengine.client.roots.reviewing.shared_objects import root_names, with_imports
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.work import RootTask, RunOptions
from pyengine.text.wording import listed


class RootAtTurn(Case):
    """A root of an apply that is not planned yet."""

    step = Step.BEFORE_PLAN

    def __init__(
        self,
        root: DiscoveredRoot,
        request: Request,
        options: RunOptions,
        repository: Repository,
        order: Order,
        *,
        is_empty: bool,
    ) -> None:
        """`is_empty` says that -destroy finds nothing to destroy in the root."""
        self.invocation, self.request = repository.invocation, request
        self._root, self._options, self._is_empty = root, options, is_empty
        self._repository, self._order = repository, order

    def name_other_inputs(self) -> str | None:
        """Say how the root differs from the reviewed one. An idle root is judged by its plan."""
        root, review = self._root, self._options.review
        assert review is not None
        if review.is_idle(root.name):
            return None
        return find_difference(root, root.checkout, self._options)

    def name_readers(self) -> str | None:
        """Name the roots that still need the root's objects."""
        if self._is_empty:
            return None
        return name_remaining_readers(self._root, self._repository, self._order)


class PlannedRoot(Case):
    """The plan or the preview of a root. A preview has no strategy, and so no `objection`."""

    step = Step.AFTER_PLAN

    def __init__(
        self,
        task: RootTask,
        module: RootModule,
        last: Round,
        objection: Objection | None,
        reverts: Sequence[Revert],
        reverted_moves: Sequence[StateMove],
    ) -> None:
        self.invocation, self.request, self.root = module.invocation, task.request, module
        self.last, self.plan, self.objection = last, last.plan, objection
        self.reverts, self.reverted_moves = reverts, reverted_moves
        upstream = filter(None, map(task.outcomes.get, task.order.reaching(task.root)))
        applied = (outcome for outcome in upstream if outcome.status is Status.APPLIED)
        self.rebuilt_outputs = {name for outcome in applied for name in outcome.rebuilt_outputs}


class RootToApply(PlannedRoot):
    """The plan of a root that is about to be applied, beside the review and the other roots."""

    def __init__(self, task: RootTask, module: RootModule, planned: Planned) -> None:
        super().__init__(
            task, module, planned.last, planned.objection, planned.reverts, planned.reverted_moves
        )
        self._task, self._own_links = task, planned.links

        # The checks that run also yield these parts of the root's outcome.
        self.awaits: list[str] = []
        self.checked_policies = Report()
        self.notices: list[str] = []

    def name_unreviewed(self) -> str | None:
        """Say what the plan has beyond the review."""
        return check_review(self._task, self.root, self.last, self.notices)

    def name_pending_imports(self) -> str | None:
        """Name the roots without a plan that may import a destroyed object."""
        _ = self.links  # that search fills `awaits`
        if not self.awaits:
            return None
        return f"{listed(self.awaits)} may import what this plan destroys; kl previews that first"

    @cached_property
    def links(self) -> Sequence[Link]:
        """Return the plan's links, including the imports of other roots. Show them to a user."""
        task, is_attended = self._task, not self.request.is_approved
        if OVERRIDE in self.invocation.overrides and not is_attended:
            return self._own_links

        # In a cycle, a root is planned on stored outputs, so it may import more when it runs again.
        outcomes = {}
        for root, first_outcome in task.first_outcomes.items():
            is_in_cycle = len(task.order.cycles[root]) > 1
            outcomes[root] = RootOutcome(Status.INCOMPLETE) if is_in_cycle else first_outcome
        effects = Effects.of(self.plan, self._own_links)
        links, self.awaits = with_imports(task.root, effects, task.repository, outcomes)

        if is_attended and not self.awaits:
            for line in warnings(links, root_names(task.repository)):
                task.reporter.notice(line)
        return links

    def name_conflicts(self) -> str | None:
        """Describe the conflicts in full, since no warning of the plan has named them."""
        return find_refusal(self.links, root_names(self._task.repository))

    def name_lookups(self) -> str | None:
        """Name the states outside the run whose data sources have found a destroyed object."""
        return name_lookups(self.links, self._task.repository)

    @cached_property
    def policies(self) -> Report:
        """Run the server's policies on the plan, and report the result."""
        task, module = self._task, self.root
        if self.plan.managed and stored_policies(self.invocation, module.settings):
            review, ignored = task.options.review, self.request.ignored_policies
            removals = pending_removals(task.root, task.repository, task.outcomes, review)
            show = Workplace(module, self.last.run, self.request.flags).show
            self.checked_policies = check_plan(module, self.plan, show, ignored, removals)
        for line in self.checked_policies.lines():
            task.reporter.notice(line)
        return self.checked_policies


class EndedRoot(Case):
    """A root whose plan with -destroy has ended, beside the roots that need its objects."""

    step = Step.AFTER_ROOT

    def __init__(
        self,
        root: DiscoveredRoot,
        outcome: RootOutcome,
        request: Request,
        repository: Repository,
        order: Order,
    ) -> None:
        self.invocation = repository.invocation
        # In an apply, only an early preview ends with planned changes.
        self.request = replace(request, command="plan", will_apply=False)
        self.links = outcome.effects.links if outcome.effects else []
        self.name_readers = partial(name_remaining_readers, root, repository, order, is_plan=True)
        self.name_lookups = partial(name_lookups, self.links, repository)


class EndedRun(Case):
    """The plans of all roots together."""

    step = Step.AFTER_RUN

    def __init__(
        self, repository: Repository, request: Request, outcomes: Outcomes, policies: Report
    ) -> None:
        self.invocation, self.request, self.policies = repository.invocation, request, policies
        effects = filter(None, (outcome.effects for outcome in outcomes.values()))
        self.links = [link for effect in effects for link in effect.links]
