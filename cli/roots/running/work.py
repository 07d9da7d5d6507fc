"""What the plan and the apply of one root module share. This runs in the root's own process."""

import os
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cli.applying.diagnosis import Diagnosis
from cli.applying.invocation import STOPPED, current_invocation
from cli.client import call_server
from cli.configuration.addresses import Node, show
from cli.configuration.evaluation import UNKNOWN
from cli.configuration.remote_state_urls import find_reads
from cli.output import RoutineNotice, print_notice, shorten
from cli.planning import summary
from cli.planning.changed.strategy import ChangedScope
from cli.planning.entry import Planned
from cli.planning.links import Link
from cli.planning.planned_reads import planned_urls
from cli.planning.remote_state import bookkeeping
from cli.planning.request import Request
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round
from cli.planning.runs import ERRORED
from cli.roots.effects import Effects
from cli.roots.finding.order import Order
from cli.roots.finding.repository import Repository
from cli.roots.finding.servers import recorded_path
from cli.roots.lookup import has_lookups, lookups_of
from cli.roots.outcome import Outcomes, RootOutcome, Status
from cli.roots.reviewing.failures import find_cause, find_failed_lookups
from cli.roots.reviewing.lookups import find_changing, mark_lookups
from cli.roots.reviewing.preview import changed_outputs
from cli.roots.reviewing.review_file import Review
from cli.roots.root import DiscoveredRoot
from cli.roots.running import initialization
from cli.roots.running.jobs import INTERRUPTED
from cli.roots.running.opening import open_root
from cli.roots.skipping.receipts import NoReceiptError, receipts_for
from cli.roots.skipping.survey import Survey
from pyengine.errors import KilolockError
from pyengine.state_url import StateUrl

_TAIL_BYTES: Final = 1 << 16


class _TooEarlyError(Exception):
    """reads: the unexpected URLs, each with its data source. An unknown URL is empty."""

    def __init__(self, reads: set[tuple[Node, str]]) -> None:
        super().__init__()
        self.reads = reads


@dataclass(frozen=True)
class PreviewSource:
    """A state with planned outputs."""

    address: StateUrl
    writers: list[DiscoveredRoot]
    # False if kl cannot evaluate the address in the data source, which may be another one.
    is_certain: bool


@dataclass(frozen=True, kw_only=True)
class RunOptions:
    """The options of a whole run."""

    verify: bool
    # Prompts the user. None if the apply is unattended.
    confirm: Callable[[], bool] | None
    ignore_other_states: bool
    # The review file that bounds an apply.
    review: Review | None
    # Where a plan writes its review file.
    out: Path | None
    # The absolute path of the directory for -plan-json.
    plan_json: Path | None
    summary: str | None
    most_jobs: int
    fail_fast: bool


@dataclass(frozen=True)
class RootTask:
    """One root with all that is known when its process starts."""

    root: DiscoveredRoot
    request: Request
    # Why the root is planned. None if it would be skipped without -verify.
    reason: str | None
    # By URL, the states whose planned outputs it reads, or may read.
    sources: Mapping[str, PreviewSource]
    repository: Repository
    order: Order
    survey: Survey
    # The outcomes of the roots that have ended.
    outcomes: Outcomes
    # These also include the roots that will run again.
    first_outcomes: Outcomes
    options: RunOptions

    @property
    def writers(self) -> list[DiscoveredRoot]:
        """Return the roots that write the states in `sources`."""
        return [writer for source in self.sources.values() for writer in source.writers]

    def run(self, work: Callable[[RootModule], RootOutcome]) -> RootOutcome:
        """Initialize the root, and do the work in it."""
        if self.request.explain:
            print_notice(f"planned, because {self.reason or '-verify plans every root module'}")
        try:
            module = open_root(self.root, self.repository)
            with closing(module.runs):
                self._check_downloads(module)
                outcome = work(module)
        except _TooEarlyError as exc:
            blocks = shorten(sorted({show(node) for node, _ in exc.reads}))
            print_notice(f"{blocks} may read another root of this run, so it runs again later")
            return RootOutcome(Status.NOT_RUN, early_reads=exc.reads)
        except KilolockError:
            self.end_skipping()
            failure = current_invocation().failure
            if failure and failure.result == STOPPED:  # a guard has refused the plan
                print_notice(failure.reason)
                return RootOutcome(Status.STOPPED, failure.reason)
            raise
        outcome.has_lookups = has_lookups(module.configuration)
        if not (self.request.will_apply or self.request.is_destroy):
            upstream = find_changing(self.root, self.order, self.outcomes)
            if outcome.plan == "preview":  # its plan no longer shows which of these it reads
                upstream += self.writers
            mark_lookups(outcome, module.configuration, upstream, self.outcomes)
        return outcome

    def _check_downloads(self, module: RootModule) -> None:
        """Evaluate the reads in the modules that `init` has just downloaded."""
        checkout = self.root.checkout
        if checkout and checkout.remote and not self.request.is_destroy:
            reads = find_reads(module.configuration, checkout.variables)
            self._require_order({(read.node, read.url) for read in reads if read.address})
            unknown = {(read.node, "") for read in reads if read.url is UNKNOWN}
            if unknown and not self.order.is_unknown(self.root):
                raise _TooEarlyError(unknown)

    def check_reads(self, module: RootModule, last: Round) -> None:
        """End the work if a plan has read, unexpectedly, a root that must come first."""
        self._require_order(planned_urls(module.configuration, last.plan))

    def _require_order(self, urls: set[tuple[Node, str]]) -> None:
        if self.request.is_destroy:
            return  # the readers come first, and the server's records have named them

        def is_settled(writer: DiscoveredRoot, url: str) -> bool:
            """Return whether running the root again after the writer would make no difference."""
            ended = self.outcomes.get(writer)
            if ended is None or ended.status.is_unfinished:
                return False
            is_seen = ended.status is not Status.CHANGED or url in self.sources
            if writer in self.order.follows[self.root]:
                return is_seen or not ended.outputs
            is_final = len(self.order.cycles[writer]) == 1
            return is_final and is_seen

        early = {
            (node, url)
            for node, url in urls - {(r.node, r.url) for r in self.order.reads[self.root]}
            for writer in self.repository.writers(StateUrl.parse(url))
            if writer is not self.root and not is_settled(writer, url)
        }
        if early:
            raise _TooEarlyError(early)

    def failed(self, module: RootModule, detail: str, applied: Round | None = None) -> RootOutcome:
        """Return a failure, with a more exact cause than `detail` if there is one.

        applied: the plan whose apply has failed.
        """
        initialization.forget(self.root)
        self.end_skipping()
        # Standard output is a file that has everything this root's Terraform has printed.
        printed = os.pread(1, _TAIL_BYTES, max(0, os.fstat(1).st_size - _TAIL_BYTES))
        cause = find_cause(printed)
        if (module.directory / ERRORED).exists():
            cause = (
                f"its changes are not saved in the state; first run: {module.command('recover')}"
            )
        elif module.binary.interrupts or b"Interrupt received" in printed:
            cause = INTERRUPTED
        blocks = [change.address for change in applied.plan.managed] if applied else []
        diagnosis = Diagnosis.read(printed, module.configuration, printed, blocks)
        if cause:
            has_begun = applied is not None and not diagnosis.is_locked
            return RootOutcome(Status.FAILED, cause, may_have_changed=has_begun)
        detail = diagnosis.explain(detail)
        if applied:
            return RootOutcome(
                Status.FAILED,
                detail,
                failed_to_destroy=bool(applied.plan.destroyed),
                may_have_changed=True,
            )
        return RootOutcome(
            Status.FAILED, detail, errors=printed, failed_lookups=find_failed_lookups(printed)
        )

    def end_skipping(self) -> None:
        """Drop a receipt that still matches, or the next run would call the root unchanged.

        -verify also speaks for other checkouts, whose receipts need not match this one.
        """
        if self.root.address and (self.options.verify or self.survey.reasons[self.root] is None):
            settings = self.repository.servers.settings(self.root)
            with bookkeeping("drop the cached result of this root module"):
                call_server(settings, "drop_receipts", state=self.root.address.state, addresses=[])

    def conclude(self, module: RootModule, planned: Planned) -> RootOutcome:
        """Return the outcome of a real plan, and store the receipts if the plan is empty."""
        root, last = self.root, planned.last
        outcome = outcome_of(module, last, "partial" if last.cut else "full", planned.links)
        outcome.notices = [n for n in planned.notices if not isinstance(n, RoutineNotice)]
        assert isinstance(planned.strategy, ChangedScope)
        may_write = planned.strategy.outline.may_write and not module.state.has_slice_token
        if may_write:
            with bookkeeping("record the directory of this root module"):
                module.state.call(
                    "record_root",
                    repository=self.repository.id,
                    directory=recorded_path(root.directory, self.repository.top),
                    slice=module.state.slice_name,
                )
        if self.options.verify and last.needs_apply:
            self.end_skipping()
        if self.reason is None and last.needs_apply:
            print_notice("verify: it has changes, although -changed would have skipped it")
            outcome.notices.insert(
                0, summary.as_warning("-changed would have skipped these changes")
            )
            if not self.survey.setting_of(root):
                outcome.status = Status.FAILED
                outcome.detail = "-changed would have skipped changes"
        elif root in self.survey.inputs and not _has_work_left(planned):
            with bookkeeping("cache the result of this root module"):
                self._record(module, last, outcome, may_write=may_write)
        return outcome

    def _record(
        self, module: RootModule, last: Round, outcome: RootOutcome, *, may_write: bool
    ) -> None:
        before, obstacle = self.survey.inputs[self.root], None
        try:
            version_no, found = receipts_for(
                self.root, self.repository, module, before, self.survey.upstream, last.plan
            )
        except NoReceiptError as exc:
            obstacle, outcome.could_skip = str(exc), exc.needs_setting
        else:
            if may_write:
                module.state.call(
                    "record_receipts",
                    version_no=version_no,
                    receipts=found,
                    refreshed=self.request.refreshes,
                )
            else:
                obstacle = "this token cannot cache plan results"
        if obstacle and self.request.explain and obstacle != self.reason:
            print_notice(f"it will not be skipped next time, because {obstacle}")


def _has_work_left(planned: Planned) -> bool:
    """Even the apply of an empty plan settles moves, and drops the objects that are gone."""
    last = planned.last
    return last.needs_apply or bool(planned.moves) or any(last.plan.state.lost_objects())


def outcome_of(module: RootModule, last: Round, plan: str, links: list[Link]) -> RootOutcome:
    """Return the outcome of a plan. plan: its kind, as in `RootOutcome`."""
    changes = summary.records_of(last.plan)
    status = Status.CHANGED if last.has_changes else Status.UNCHANGED
    outcome = RootOutcome(status, summary.describe(changes), plan, changes)
    outcome.outputs = changed_outputs(module, last)
    outcome.effects = Effects.of(last.plan, links)
    outcome.lookups = lookups_of(module.configuration, last.plan)
    return outcome
