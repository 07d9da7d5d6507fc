"""Decide whether `-recursive` skips, plans, previews or applies each root module."""

from dataclasses import dataclass, replace

from cli.configuration.addresses import Node
from cli.configuration.state_reads import StateRead
from cli.output import shorten
from cli.planning.request import Request
from cli.roots.finding.order import Order
from cli.roots.finding.repository import Repository
from cli.roots.outcome import RootOutcome, Status, name_unfinished
from cli.roots.reviewing.guards import find_other_files
from cli.roots.reviewing.lookups import find_changing
from cli.roots.reviewing.plan_json import PlanDirectory
from cli.roots.reviewing.review_file import Review
from cli.roots.root import DiscoveredRoot
from cli.roots.running.apply_root import apply_root
from cli.roots.running.jobs import Work
from cli.roots.running.plan_root import RootPlan
from cli.roots.running.work import Job, PreviewSource
from cli.roots.skipping.receipts import Basis
from cli.roots.skipping.survey import Survey


@dataclass(frozen=True)
class RunOptions:
    """review: the bound of an apply. plan_json: where a plan writes Terraform's JSON."""

    verify: bool = False
    is_attended: bool = False
    accept_deletions: bool = False
    review: Review | None = None
    plan_json: PlanDirectory | None = None


class Planning:
    """Decides in the main process. `outcomes` has the roots that have ended, in that order."""

    def __init__(self, repository: Repository, request: Request, options: RunOptions) -> None:
        self.repository, self._request, self._options = repository, request, options
        self._is_apply = request.command == "apply"
        self._reviewed = (
            {each.name: each for each in options.review.roots} if options.review else {}
        )
        self.order = Order(repository)
        self.survey = Survey(repository, changed=not request.full)
        self.outcomes: dict[DiscoveredRoot, RootOutcome] = {}

    def decide(self, root: DiscoveredRoot) -> RootOutcome | Work | None:
        """Return a root's job, or its outcome if it needs none. None: its turn has not come."""
        if not self._is_ready(root):
            return None
        return self._decide_apply(root) if self._is_apply else self._decide_plan(root)

    def _decide_apply(self, root: DiscoveredRoot) -> RootOutcome | Work:
        options, reviewed = self._options, self._reviewed.get(root.name)
        before = self.order.follows[root]
        if unfinished := [each for each in before if self.outcomes[each].status.is_unfinished]:
            return RootOutcome(Status.NOT_RUN, name_unfinished(unfinished, self.outcomes))
        if options.review and (refusal := find_other_files(root, root.checkout, reviewed)):
            return RootOutcome(Status.STOPPED, refusal)
        job = self._job(root, {})
        if job.reason is None:
            return RootOutcome(Status.SKIPPED)
        return lambda confirm: job.run(
            lambda module: apply_root(
                job,
                module,
                confirm if options.is_attended else None,
                reviewed,
                accept_deletions=options.accept_deletions,
            )
        )

    def _decide_plan(self, root: DiscoveredRoot) -> RootOutcome | Work:
        options, job = self._options, self._job(root, self._preview_sources(root))
        uncertain = {
            writer
            for read, writer in self.order.sources(root)
            if self._is_previewed_on(root, writer)
            and self.outcomes[writer].leaves_open(read.outputs)
        }
        unfinished = [each for each in self.order.follows[root] if each in uncertain]
        if job.reason is None and not options.verify:
            outcome = RootOutcome(Status.SKIPPED)  # its receipt is a plan on the stored outputs
            if unfinished:
                outcome.mark_incomplete(name_unfinished(unfinished, self.outcomes))
            return outcome
        changing = find_changing(root, self.order, self.outcomes)
        return lambda _: job.run(
            lambda module: RootPlan(
                job, module, unfinished, changing, options.verify, options.plan_json
            ).run()
        )

    def _job(self, root: DiscoveredRoot, sources: dict[str, PreviewSource]) -> Job:
        request = replace(self._request, flags=[*root.flags, *self._request.flags])
        reason = self._find_reason(root, sources)
        return Job(
            root, self.repository, self.order, self.survey, request, reason, self.outcomes, sources
        )

    def conclude(self, root: DiscoveredRoot) -> None:
        """Run a root again if it started too early, and judge a cycle that has ended with it."""
        if early_reads := self.outcomes[root].early_reads:
            del self.outcomes[root]
            self.order.learn(root, early_reads)
            return
        cycle = self.order.cycles[root]
        if len(cycle) > 1 and all(member in self.outcomes for member in cycle):
            self._mark_cycle(cycle)

    def _is_ready(self, root: DiscoveredRoot) -> bool:
        order, roots = self.order, self.repository.roots
        before = list(order.follows[root])
        if root in order.late:
            before += roots[: len(roots) - len(order.late)]
        if self._is_apply and len(order.cycles[root]) > 1:  # each sees the earlier ones' outputs
            before += [other for other in roots[: roots.index(root)] if other in order.cycles[root]]
        return all(other in self.outcomes for other in reversed(before))

    def _find_reason(self, root: DiscoveredRoot, sources: dict[str, PreviewSource]) -> str | None:
        """Return why a root must be planned, or None."""
        if certain := {w.name for s in sources.values() if s.is_certain for w in s.writers}:
            return f"it reads planned outputs of {shorten(sorted(certain))}"
        # Even an empty plan takes time, in which a colleague may have applied that root.
        ended = (self.outcomes.get(writer) for _, writer in self.order.sources(root))
        if any(outcome and outcome.status is not Status.SKIPPED for outcome in ended):
            self.survey.judge_again(root)
        basis = self.survey.bases.get(root, Basis.EXACT)
        if basis.has_data_sources and (changing := find_changing(root, self.order, self.outcomes)):
            return f"its data sources may see the changes of {shorten(changing)}"
        return self.survey.reasons[root]

    def _preview_sources(self, root: DiscoveredRoot) -> dict[str, PreviewSource]:
        """Return by URL the states whose planned outputs a root reads, or may read."""
        possible = list(self.order.recorded.get(root, ()))
        if root.has_unknown_reads:
            possible += [StateRead(Node(""), other.url) for other in self.outcomes if other.address]
        found = {}
        for reads, is_certain in ((possible, False), (self.order.reads[root], True)):
            for read in reads:
                writers = [
                    writer
                    for writer in self.repository.writers(read.address)
                    if writer in self.outcomes and self._is_previewed_on(root, writer)
                ]
                if read.address and any(self._will_change(w, read.outputs) for w in writers):
                    found[read.url] = PreviewSource(read.address, writers, is_certain)
        return found

    def _is_previewed_on(self, root: DiscoveredRoot, writer: DiscoveredRoot) -> bool:
        return writer not in self.order.cycles[root] or writer in self.order.follows[root]

    def _will_change(self, writer: DiscoveredRoot, used: set[str] | None) -> bool:
        """Return whether a root's plan creates its state, or changes one of the used outputs."""
        outcome = self.outcomes[writer]
        if outcome.changes and not self.repository.heads[writer].version_no:
            return True
        return any(used is None or name in used for name in outcome.outputs)

    def _mark_cycle(self, cycle: tuple[DiscoveredRoot, ...]) -> None:
        """The roots of a cycle read stored outputs, which is exact unless one of those changes."""
        ended = [root for root in self.outcomes if root in cycle]

        def is_outdated(root: DiscoveredRoot, read: StateRead, writer: DiscoveredRoot) -> bool:
            if self._is_previewed_on(root, writer):
                return False
            if self._is_apply and ended.index(writer) < ended.index(root):
                return False
            is_open = self.outcomes[writer].leaves_open(read.outputs)
            return is_open or self._will_change(writer, read.outputs)

        outdated = [
            (root, writer)
            for root in cycle
            for read, writer in self.order.sources(root)
            if is_outdated(root, read, writer)
        ]
        names = shorten(sorted({writer.name for _, writer in outdated}))
        if self._is_apply:
            marked = {root for root, _ in outdated}
            detail = f"it is in a cycle, and the outputs of {names} changed later; apply again"
        else:
            marked = set(cycle) if outdated else set()
            detail = f"it is in a cycle, in which the outputs of {names} may change"
        for root in marked:
            self.outcomes[root].certain_outputs = set()
            self.outcomes[root].mark_incomplete(detail)
