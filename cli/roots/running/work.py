"""Plan, preview or apply one root module. This runs in the root's own process."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from cli.applying.scope import apply_request
from cli.configuration.addresses import Node
from cli.configuration.evaluation import UNKNOWN
from cli.configuration.items import FallbackError
from cli.configuration.state_reads import find_reads, reading_blocks
from cli.output import RoutineNotice, print_notice, print_output, shorten
from cli.planning import summary
from cli.planning.changed.strategy import ChangedScope
from cli.planning.entry import Planned, plan_request
from cli.planning.orphans import Orphans
from cli.planning.planner import Planner
from cli.planning.remote_state import RemoteState
from cli.planning.request import Request
from cli.planning.root_module import RootModule
from cli.planning.rounds import PlanFailedError, Round
from cli.planning.state_reads import planned_urls
from cli.roots.finding.order import Order
from cli.roots.finding.repository import Repository
from cli.roots.finding.servers import recorded_path
from cli.roots.outcome import RootOutcome, Status
from cli.roots.reviewing.masking import without_secrets
from cli.roots.reviewing.preview import PlannedState, UnknownValueError, changed_outputs, preview
from cli.roots.root import DiscoveredRoot
from cli.roots.running import initialization
from cli.roots.running.jobs import Confirm
from cli.roots.running.opening import open_root
from cli.roots.skipping.receipts import NoReceiptError, receipts_for
from cli.roots.skipping.survey import Survey
from pyengine.errors import KilolockError
from pyengine.state_url import StateUrl
from pyengine.wording import count


@dataclass(frozen=True)
class PreviewSource:
    """A state with planned outputs. is_certain: the reader's address is known to be this one."""

    address: StateUrl
    writers: list[DiscoveredRoot]
    is_certain: bool


class _TooEarlyError(Exception):
    """writers: the name of the root behind each unexpected read."""

    def __init__(self, writers: Mapping[tuple[Node, str], str]) -> None:
        super().__init__()
        self.writers = writers


@dataclass(frozen=True)
class Job:
    """reason: why the root is planned; None if only -verify does. outcomes: of earlier roots."""

    root: DiscoveredRoot
    repository: Repository
    order: Order
    survey: Survey
    request: Request
    reason: str | None
    outcomes: Mapping[DiscoveredRoot, RootOutcome]
    sources: Mapping[str, PreviewSource]

    def plan(self, *, verify: bool) -> RootOutcome:
        """Plan the root, against the planned outputs of `sources` if it reads them."""
        return self._in_root(lambda module: self._plan(module, verify=verify))

    def apply(self, confirm: Confirm | None) -> RootOutcome:
        """Plan and apply the root. confirm: None approves any plan."""
        return self._in_root(lambda module: self._apply(module, confirm))

    def _in_root(self, work: Callable[[RootModule], RootOutcome]) -> RootOutcome:
        if self.request.explain:
            print_notice(f"planned, because {self.reason or '-verify plans every root module'}")
        module = open_root(self.root, self.repository, self.request.flags)
        try:
            assert self.root.checkout is not None
            if self.root.checkout.remote:  # init has just downloaded their files
                reads = find_reads(module.configuration, self.root.checkout.variables)
                self._require_order({(read.node, read.url) for read in reads if read.address})
            return work(module)
        except _TooEarlyError as exc:
            names = shorten(sorted(set(exc.writers.values())))
            print_notice(f"it also reads {names}, so it is planned again in that order")
            return RootOutcome(Status.NOT_RUN, early_reads=set(exc.writers))
        finally:
            module.runs.close()

    def _plan(self, module: RootModule, *, verify: bool) -> RootOutcome:
        sources = self.sources
        try:
            if sources and (previewed := self._preview(module, sources)):
                return previewed
        except PlanFailedError as exc:
            self._print_preview(exc.output)
            if isinstance(exc, UnknownValueError):
                return RootOutcome(
                    Status.WAITING,
                    f"it needs a value that is known only after the apply of {_names(sources)}",
                )
            return self._failed(f"the plan failed on the planned outputs of {_names(sources)}")
        planned = None
        try:
            planned = plan_request(Planner(module), self.request, _no_input)
            self._require_order(planned_urls(module.configuration, planned.last.plan))
            if verify and not planned.strategy.verify(planned.last):
                self._end_skipping(module)
                return self._failed("the plan differs from the full plan")
        except PlanFailedError as exc:
            print_output(exc.output if planned else b"")
            self._end_skipping(module)
            return self._failed("the plan failed")
        outcome = self._conclude(module, planned)
        if planned.objection:
            outcome.notices.insert(0, f"kl apply would stop: {planned.objection}")
            print_notice(outcome.notices[0])
        return outcome

    def _apply(self, module: RootModule, confirm: Confirm | None) -> RootOutcome:
        refusal = None

        def approve(planned: Planned) -> bool:
            nonlocal refusal
            self._require_order(planned_urls(module.configuration, planned.last.plan))
            if planned.last.has_changes and confirm and not confirm():
                refusal = "the plan was not approved"
            return refusal is None

        code, planned = apply_request(
            module, self.request, _no_input, approve, is_attended=confirm is not None
        )
        if refusal or code:
            self._end_skipping(module)
        if refusal:
            return RootOutcome(Status.NOT_RUN, refusal)
        if planned is None or code:
            return self._failed(f"the {'apply' if planned else 'plan'} failed")
        if not planned.last.needs_apply:
            self._require_order(planned_urls(module.configuration, planned.last.plan))
        outcome = self._conclude(module, planned)
        if planned.last.needs_apply:
            outcome.status = Status.APPLIED
        return outcome

    def _failed(self, detail: str) -> RootOutcome:
        initialization.forget(self.root)
        return RootOutcome(Status.FAILED, detail)

    def _end_skipping(self, module: RootModule) -> None:
        """Drop a receipt that still matches, or the next run would call the root unchanged."""
        if self.survey.reasons[self.root] is None:
            with _bookkeeping("drop the receipt of this root module"):
                module.state.call("drop_receipts", addresses=[])

    def _require_order(self, urls: set[tuple[Node, str]]) -> None:
        """Raise if the root reads, unexpectedly, a root that has not ended or that changes it."""

        def is_settled(writer: DiscoveredRoot, url: str) -> bool:
            ended = self.outcomes.get(writer)
            if ended is None or ended.status.is_unfinished:
                return False
            is_expected = writer in self.order.follows[self.root] and not ended.outputs
            return ended.status is not Status.CHANGED or url in self.sources or is_expected

        early = {
            (node, url): writer.name
            for node, url in urls - {(r.node, r.url) for r in self.order.reads[self.root]}
            for writer in self.repository.writers(StateUrl.parse(url))
            if writer is not self.root and not is_settled(writer, url)
        }
        if early:
            raise _TooEarlyError(early)

    def _preview(
        self, module: RootModule, sources: Mapping[str, PreviewSource]
    ) -> RootOutcome | None:
        """Return None if the root turns out to read none of the planned outputs."""
        if not self.repository.heads[self.root].version_no:
            Orphans(module)  # raises if the state was deleted
        reads = self.order.reads[self.root]
        others = {read.node for read in self.root.reads} - {
            read.node for read in reads if read.url is UNKNOWN or read.url in sources
        }
        nodes = [node for node in reading_blocks(module.configuration) if node not in others]
        flags = [*self.request.flags, *([] if self.request.full else ["-refresh=false"])]
        is_certain = any(source.is_certain for source in sources.values())
        try:
            states = {url: self._planned_state(source) for url, source in sources.items()}
            last, used = preview(module, flags, nodes, states)
        except FallbackError as reason:
            detail = f"it cannot be previewed on the outputs of {_names(sources)}: {reason}"
            print_notice(detail)
            return RootOutcome(Status.WAITING, detail) if is_certain else None
        self._require_order(planned_urls(module.configuration, last.plan))
        if not (used or is_certain):
            return None
        self._print_preview(last.output)
        names = _names({url: sources[url] for url in used} or sources)
        print_notice(f"this is a preview on the planned outputs of {names}; it cannot be applied")
        outcome = _outcome(module, last)
        outcome.detail += f" (preview after {names})"
        return outcome

    def _print_preview(self, output: bytes) -> None:
        planned = (each for outcome in self.outcomes.values() for each in outcome.outputs.values())
        print_output(without_secrets(output, planned))

    def _planned_state(self, source: PreviewSource) -> PlannedState:
        address, writers = source.address, source.writers
        for own in filter(None, (writer.address for writer in writers)):
            if own.server != address.server:
                raise FallbackError(f"it reads from the server {address.server}, not {own.server}")
            if address.slice and not own.slice:
                raise FallbackError(f"it reads only the slice {address.slice}")
        stored = {}
        if self.repository.heads[writers[0]].version_no:
            server = RemoteState(self.repository.servers.settings(writers[0]))
            try:
                stored = server.call("read_outputs", slice=address.slice)
            except KilolockError as exc:
                raise FallbackError(exc.message) from exc
        changes = {n: o for writer in writers for n, o in self.outcomes[writer].outputs.items()}
        return PlannedState(stored, changes)

    def _conclude(self, module: RootModule, planned: Planned) -> RootOutcome:
        """Return the outcome of a real plan, and store the receipts if the plan is empty."""
        root, outcome = self.root, _outcome(module, planned.last)
        outcome.notices = [n for n in planned.notices if not isinstance(n, RoutineNotice)]
        assert isinstance(planned.strategy, ChangedScope)
        may_write = planned.strategy.outline.may_write and not module.state.has_slice_token
        if may_write:
            with _bookkeeping("record the directory of this root module"):
                module.state.call(
                    "record_root",
                    repository=self.repository.id,
                    directory=recorded_path(root.directory, self.repository.top),
                    slice=module.state.slice_name,
                )
        if self.reason is None and planned.last.needs_apply:
            self._end_skipping(module)
            print_notice("verify: it has changes, although -changed would have skipped it")
            outcome.notices.insert(0, "-changed would have skipped these changes")
            if not self.survey.setting_of(root):
                outcome.status = Status.FAILED
                outcome.detail = "-changed would have skipped changes"
        elif root in self.survey.inputs and not planned.last.needs_apply:
            with _bookkeeping("store the receipt of this root module"):
                self._record(module, planned.last, outcome, may_write=may_write)
        return outcome

    def _record(
        self, module: RootModule, last: Round, outcome: RootOutcome, *, may_write: bool
    ) -> None:
        before, obstacle = self.survey.inputs[self.root], None
        try:
            version_no, found = receipts_for(self.root, self.repository, module, before, last.plan)
        except NoReceiptError as exc:
            obstacle, outcome.could_skip = str(exc), exc.needs_setting
        else:
            if may_write:
                module.state.call("record_receipts", version_no=version_no, receipts=found)
            else:
                obstacle = "this token cannot store receipts"
        if obstacle and self.request.explain and obstacle != self.reason:
            print_notice(f"it will not be skipped next time, because {obstacle}")


def _outcome(module: RootModule, last: Round) -> RootOutcome:
    outputs = changed_outputs(module, last)
    parts = [summary.headline(last)] if last.plan.managed or last.plan.invocations else []
    parts += [count(len(outputs), "output")] if outputs else []
    return RootOutcome(
        Status.CHANGED if last.has_changes else Status.UNCHANGED,
        ", ".join(parts) or "no resource changes",
        summary.change_rows(last),
        outputs=outputs,
        changes_objects=bool(last.plan.managed or last.plan.invocations),
    )


def _names(sources: Mapping[str, PreviewSource]) -> str:
    return shorten(sorted({root.name for source in sources.values() for root in source.writers}))


def _no_input(_name: str, _description: str, _is_secret: bool) -> None:
    """Do not prompt, so that Terraform reports a variable that has no value."""


@contextmanager
def _bookkeeping(task: str) -> Iterator[None]:
    """A failure to keep records never fails a root."""
    try:
        yield
    except KilolockError as exc:
        if exc.code not in ("forbidden", "state_not_found"):
            print_notice(f"cannot {task}: {exc.message}")
