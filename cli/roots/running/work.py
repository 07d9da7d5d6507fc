"""Plan, preview or apply one root module. This runs in the root's own process."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace

from cli.applying.scope import apply_request
from cli.configuration.checkout import Checkout
from cli.configuration.evaluation import UNKNOWN
from cli.configuration.items import FallbackError
from cli.configuration.state_reads import reading_blocks
from cli.configuration.variables import Variables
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
from cli.roots.finding.repository import Repository
from cli.roots.finding.servers import recorded_path
from cli.roots.outcome import RootOutcome, Status
from cli.roots.reviewing.masking import without_secrets
from cli.roots.reviewing.preview import PlannedState, UnknownValueError, changed_outputs, preview
from cli.roots.root import DiscoveredRoot
from cli.roots.running import initialization
from cli.roots.running.jobs import Confirm
from cli.roots.running.opening import open_root
from cli.roots.skipping import inputs as skipping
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


@dataclass(frozen=True)
class Job:
    """reason: why the root is planned; None if only -verify does. outcomes: of earlier roots."""

    root: DiscoveredRoot
    repository: Repository
    survey: Survey
    request: Request
    reason: str | None
    outcomes: Mapping[DiscoveredRoot, RootOutcome]

    def plan(self, sources: Mapping[str, PreviewSource], *, verify: bool) -> RootOutcome:
        """Plan the root, against the planned outputs of `sources` if it reads them."""
        with self._opened() as module:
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
                if verify and not planned.strategy.verify(planned.last):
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

    def apply(self, confirm: Confirm | None) -> RootOutcome:
        """Plan and apply the root. confirm: None approves any plan."""
        refusal = None

        def approve(planned: Planned) -> bool:
            nonlocal refusal
            if unfinished := self._unfinished_upstream(module, planned.last):
                refusal = f"it reads {shorten(unfinished)}, which did not finish"
            elif planned.last.has_changes and confirm and not confirm():
                refusal = "the plan was not approved"
            return refusal is None

        with self._opened() as module:
            code, planned = apply_request(
                module, self.request, _no_input, approve, is_attended=confirm is not None
            )
            if refusal or code:
                self._end_skipping(module)
            if refusal:
                return RootOutcome(Status.NOT_RUN, refusal)
            if planned is None or code:
                return self._failed(f"the {'apply' if planned else 'plan'} failed")
            outcome = self._conclude(module, planned)
            if planned.last.needs_apply:
                outcome.status = Status.APPLIED
            return outcome

    @contextmanager
    def _opened(self) -> Iterator[RootModule]:
        if self.request.explain:
            print_notice(f"planned, because {self.reason or '-verify plans every root module'}")
        module = open_root(self.root, self.repository, self.request.flags)
        try:
            yield module
        finally:
            module.runs.close()

    def _failed(self, detail: str) -> RootOutcome:
        initialization.forget(self.root)
        return RootOutcome(Status.FAILED, detail)

    def _end_skipping(self, module: RootModule) -> None:
        """Drop a receipt that still matches, or the next run would call the root unchanged."""
        if self.survey.reasons[self.root] is None:
            with _unless("forbidden"):
                module.state.call("drop_receipts", addresses=[])

    def _unfinished_upstream(self, module: RootModule, last: Round) -> list[str]:
        """Terraform may have read a state whose address kl could not evaluate."""
        return [
            other.name
            for _, url in sorted(planned_urls(module.configuration, last.plan))
            for other in self.repository.writers(StateUrl.parse(url))
            if other in self.outcomes and self.outcomes[other].status.is_unfinished
        ]

    def _preview(
        self, module: RootModule, sources: Mapping[str, PreviewSource]
    ) -> RootOutcome | None:
        """Return None if the root turns out to read none of the planned outputs."""
        if not self.repository.heads[self.root].version_no:
            Orphans(module)  # raises if the state was deleted
        others = {read.node for read in self.root.reads} - {
            read.node for read in self.root.reads if read.url is UNKNOWN or read.url in sources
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
            place = recorded_path(root.directory, self.repository.top)
            with _unless("state_not_found"):
                module.state.call(
                    "record_root",
                    repository=self.repository.id,
                    directory=place,
                    slice=module.state.slice_name,
                )
        if self.reason is None and planned.last.needs_apply:
            self._end_skipping(module)
            print_notice("verify: it has changes, although -changed would have skipped it")
            if root not in self.survey.relying:
                outcome.status, outcome.detail = (
                    Status.FAILED,
                    "-changed would have skipped changes",
                )
            outcome.notices.insert(0, "-changed would have skipped these changes")
        elif root in self.survey.inputs and not planned.last.needs_apply:
            obstacle = self._record(module, planned.last, outcome, may_write=may_write)
            if obstacle and self.request.explain and obstacle != self.reason:
                print_notice(f"it will not be skipped next time, because {obstacle}")
        return outcome

    def _record(
        self, module: RootModule, last: Round, outcome: RootOutcome, *, may_write: bool
    ) -> str | None:
        """Store the receipts of an empty plan. Return why that is not possible."""
        root, repository, before = self.root, self.repository, self.survey.inputs[self.root]
        checkout = Checkout(root.directory, self.request.flags)
        variables = Variables(root.directory, self.request.flags)
        after, whole = (
            skipping.read_inputs(root, each, variables, module.binary, module.settings)
            for each in (checkout, module.configuration)
        )
        if obstacle := (
            after.obstacle
            or whole.obstacle
            or skipping.find_unusable_state(repository.heads[root])
            or skipping.find_unseen_read(root, repository.upstream)
            or skipping.find_hidden_input(checkout, after, module, whole, last.plan)
        ):
            return obstacle
        if root.unexpected(outcome.urls):
            return f"{module.binary.name} read a state that kl did not expect"
        if whole.reason:
            outcome.could_skip = True
            return whole.reason
        if not may_write:
            return "this token cannot store receipts"
        head = repository.unchanged_head(root)
        if after.digest != before.digest or head is None:
            return "a file or a state changed during the plan"
        # A fresh checkout has the lock file without the checksums that init has added.
        versions = [{name: pin[0] for name, pin in each.locked.items()} for each in (before, after)]
        place = recorded_path(root.directory, repository.top)
        receipts = [
            {"address": f"root:{module.state.slice_name}:{number}", "digest": digest, "reads": []}
            for inputs in [
                after,
                *[replace(after, locked=before.locked)] * (versions[0] == versions[1]),
            ]
            for number, digest in enumerate(
                skipping.digests(root, place, inputs, head, repository.upstream)[
                    : 3 + bool(whole.assumed)
                ]
            )
        ]
        module.state.call("record_receipts", version_no=head.version_no, receipts=receipts)
        return None


def _outcome(module: RootModule, last: Round) -> RootOutcome:
    outputs = changed_outputs(module, last)
    parts = [summary.headline(last)] if last.plan.managed or last.plan.invocations else []
    parts += [count(len(outputs), "output")] if outputs else []
    return RootOutcome(
        Status.CHANGED if last.has_changes else Status.UNCHANGED,
        ", ".join(parts) or "no resource changes",
        summary.change_rows(last),
        outputs=outputs,
        urls=planned_urls(module.configuration, last.plan),
    )


def _names(sources: Mapping[str, PreviewSource]) -> str:
    return shorten(sorted({root.name for source in sources.values() for root in source.writers}))


def _no_input(_name: str, _description: str, _is_secret: bool) -> None:
    """Do not prompt, so that Terraform reports a variable that has no value."""


@contextmanager
def _unless(code: str) -> Iterator[None]:
    try:
        yield
    except KilolockError as exc:
        if exc.code != code:
            raise
