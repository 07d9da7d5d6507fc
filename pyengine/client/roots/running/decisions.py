"""The way of one root module through `-recursive`: is it skipped, planned, previewed or applied?

Suppose that `app` reads an output of `network`. Both were found by their backend blocks, and are in
the `Repository`. This happens to `app`:

1. `Decisions.__init__` orders it after `network`. With -changed, it also compares the files and
   states of `app` with its receipt.
2. The scheduler calls `decide` whenever it could start a process. The result is None until
   `network` has ended.
3. In a plan, `_decide_plan` skips `app` if its receipt matches, and the output stays the same. If
   `network` plans a new value, `app` gets a preview. Otherwise it gets an ordinary plan.
4. In an apply, `_decide_apply` does not run `app` if `network` is unfinished, and stops it if a
   review file has changes for it, but other files. It skips `app` if the receipt still matches, or
   the review's empty plan still holds. Otherwise `app` is planned on the outputs that are now
   stored, and applied.
5. For a plan or an apply, `decide` returns `RootWork`, which the scheduler calls in a child
   process. There `RootTask.run` enters the directory and runs `init` if necessary, and `RootPlan`
   or `RootApply` does the rest. With -changed, an empty plan stores a new receipt.
6. The scheduler puts the `RootOutcome` into `outcomes`, and calls `reconsider`. Ordinarily the
   outcome stays: the readers of `app` can start, and the final table shows its `Status`.

So a root ordinarily goes from the stage PENDING to ENDED. progress.py has the other stages, and the
four reasons to run a root again.
"""

from dataclasses import replace

from pyengine.client.notices import as_warning
from pyengine.client.planning.guards.judging import judge
from pyengine.client.planning.request import Request
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status, name_unfinished
from pyengine.client.roots.reviewing.destruction import skip_if_empty
from pyengine.client.roots.reviewing.unchanged_roots import is_as_reviewed
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.apply_root import RootApply
from pyengine.client.roots.running.cases import EndedRoot, RootAtTurn
from pyengine.client.roots.running.cycles import Cycles
from pyengine.client.roots.running.jobs import RootWork
from pyengine.client.roots.running.plan_root import RootPlan
from pyengine.client.roots.running.planned_outputs import (
    find_preview_sources,
    find_uncertain_writers,
)
from pyengine.client.roots.running.progress import Progress
from pyengine.client.roots.running.skips import Skips
from pyengine.client.roots.running.work import PreviewSource, RootTask, RunOptions
from pyengine.client.roots.skipping.survey import ReceiptComparison


class Decisions:
    """Decides in the main process. `outcomes` has the roots that have ended, in that order."""

    def __init__(self, repository: Repository, request: Request, options: RunOptions) -> None:
        self.repository = repository
        self._request = request
        self._options = options
        self._is_apply = request.command == "apply"

        self.order = Order(repository)
        self.comparison = ReceiptComparison(
            repository, self.order, changed=not request.full, refreshes=request.refreshes
        )

        self._progress = Progress(self.order, is_apply=self._is_apply)
        self.outcomes = self._progress.outcomes
        self._skips = Skips(
            self.comparison, self.order, self.outcomes, options.review, is_apply=self._is_apply
        )
        self._cycles = Cycles(repository, self.order, self._progress, self._is_apply)

    def decide(self, root: DiscoveredRoot) -> RootOutcome | RootWork | None:
        """Return a root's work, its outcome if it needs no work, or None if it must wait."""
        if self._request.is_destroy and not self._is_apply:
            return self._decide_destroy_plan(root)

        if self._progress.is_ready(root):
            if self._is_apply:
                return self._decide_apply(root)
            return self._decide_plan(root, self._request, self.outcomes)

        # An earlier root may be waiting to learn whether this one imports objects that it destroys.
        if self._progress.start_early_preview(root):
            request = replace(self._request, command="plan", will_apply=False)
            return self._decide_plan(root, request, self._progress.first_outcomes | self.outcomes)
        return None

    def reconsider(self, root: DiscoveredRoot) -> None:
        """Run a root again if it started too early, and judge a cycle that has ended with it."""
        if self._request.is_destroy:
            self._warn_of_readers(root)
            return
        self._progress.note_end(root)
        self._cycles.conclude(root)

    def _decide_plan(
        self, root: DiscoveredRoot, request: Request, outcomes: Outcomes
    ) -> RootOutcome | RootWork:
        """Return the work that plans or previews a root, or the outcome of its skip."""
        sources = find_preview_sources(root, self.repository, self.order, outcomes)
        task = self._task(root, request, sources, outcomes)
        unfinished = find_uncertain_writers(root, self.order, outcomes)
        if task.reason_to_plan or self._options.verify:
            if self._options.out:
                task = replace(task, hashed_inputs=self.comparison.hash_inputs(root))
            return lambda: task.run(lambda module: RootPlan(task, module, unfinished).run())

        # The receipt holds for the stored outputs, which an unfinished root may yet change.
        outcome = self._skips.outcome_of(root)
        outcome.mark_incomplete_after(unfinished, outcomes)
        return outcome

    def _decide_apply(self, root: DiscoveredRoot) -> RootOutcome | RootWork:
        """Return the work that applies a root, or the outcome that says why there is none."""
        if unfinished := self._unfinished_before(root):
            return RootOutcome(Status.NOT_RUN, name_unfinished(unfinished, self.outcomes))
        if outcome := self._end_before_plan(root):
            return outcome

        task = self._task(root, self._request, {}, self.outcomes)
        if task.reason_to_plan is None:
            return self._skips.outcome_of(root)
        if is_as_reviewed(task):
            return RootOutcome(Status.SKIPPED, "the review found it unchanged")
        return lambda: task.run(lambda module: RootApply(task, module).run())

    def _unfinished_before(self, root: DiscoveredRoot) -> list[DiscoveredRoot]:
        """Return the earlier roots whose results prevent the apply of a root."""
        before = list(self.order.follows[root])
        # The roots of its own cycle count once they have ended, except one whose plan failed:
        # that plan may need an output that this root adds.
        for _, writer in self.order.sources(root):
            if writer in self.outcomes and not self.outcomes[writer].errors:
                before.append(writer)
        return [
            other for other in dict.fromkeys(before) if self.outcomes[other].status.is_unfinished
        ]

    def _end_before_plan(self, root: DiscoveredRoot) -> RootOutcome | None:
        """Return the outcome of a root that must not be applied, or has nothing to destroy."""
        request, repository = self._request, self.repository
        empty = skip_if_empty(root, repository) if request.is_destroy else None
        case = RootAtTurn(
            root, request, self._options, repository, self.order, is_empty=bool(empty)
        )
        refusal = judge(case).refusal
        return RootOutcome(Status.STOPPED, refusal.reason) if refusal else empty

    def _decide_destroy_plan(self, root: DiscoveredRoot) -> RootOutcome | RootWork:
        """Return the work that plans a root's destruction, unless its state is empty.

        A root is destroyed before its upstream roots change, so it needs no preview, and need not
        wait.
        """
        if outcome := skip_if_empty(root, self.repository):
            return outcome
        task = self._task(root, self._request, {}, self.outcomes)
        return lambda: task.run(lambda module: RootPlan(task, module, []).run())

    def _warn_of_readers(self, root: DiscoveredRoot) -> None:
        """Say in a plan with -destroy what its apply will refuse."""
        outcome = self.outcomes[root]
        if outcome.status is not Status.CHANGED:
            return
        case = EndedRoot(root, outcome, self._request, self.repository, self.order)
        if warnings := judge(case).warnings:
            notice = f"the apply will stop, because {warnings[0].reason}"
            outcome.notices.insert(0, as_warning(notice))

    def _task(
        self,
        root: DiscoveredRoot,
        request: Request,
        sources: dict[str, PreviewSource],
        outcomes: Outcomes,
    ) -> RootTask:
        """Collect everything that a root's process needs, including the reason not to skip it."""
        request = replace(
            request,
            flags=[*root.flags, *request.flags],
            states_of_run=self.repository.selected_states(root),
        )
        if self._options.review and (reviewed := self._options.review.by_name.get(root.name)):
            addresses = frozenset(change.address for change in reviewed.changes)
            request = replace(request, reviewed=addresses)

        return RootTask(
            root=root,
            request=request,
            reason_to_plan=self._skips.find_reason_to_plan(root, sources.values()),
            sources=sources,
            repository=self.repository,
            order=self.order,
            comparison=self.comparison,
            outcomes=outcomes,
            first_outcomes=self._progress.first_outcomes,
            options=self._options,
        )
