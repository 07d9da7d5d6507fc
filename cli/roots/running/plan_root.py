"""Plan one root module: on planned outputs if it can be previewed, and else on stored outputs."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache

from msgspec import UNSET

from cli.configuration.addresses import Node
from cli.configuration.evaluation import UNKNOWN
from cli.configuration.items import FallbackError
from cli.configuration.remote_state_urls import reading_blocks
from cli.configuration.remote_states import unaffected_outputs
from cli.output import print_notice, print_output
from cli.planning.accounts import find_wrong_account
from cli.planning.affected_states import reader_notices
from cli.planning.entry import no_input, plan_request
from cli.planning.links import find_links, read_moves
from cli.planning.orphans import Orphans
from cli.planning.planned_reads import planned_urls
from cli.planning.planner import Planner
from cli.planning.policies import prepare_plan
from cli.planning.root_module import RootModule
from cli.planning.rounds import PlanFailedError, Round, Workplace
from cli.planning.summary import as_warning
from cli.policies.checking import stored_policies
from cli.roots.outcome import RootOutcome, Status
from cli.roots.reviewing.failures import Pending, find_failed_lookups
from cli.roots.reviewing.later_changes import read_version_id
from cli.roots.reviewing.lookups import find_changing
from cli.roots.reviewing.masking import mask_keys, without_secrets
from cli.roots.reviewing.plan_json import write_plan
from cli.roots.reviewing.preview import PlannedState, preview
from cli.roots.root import DiscoveredRoot, name_roots
from cli.roots.running.work import PreviewSource, RootTask, outcome_of
from pyengine.errors import KilolockError


class _NoPreviewError(Exception):
    """A reader can be planned only on the stored outputs."""


@dataclass(frozen=True)
class RootPlan:
    """unfinished: the upstream roots whose outputs are uncertain."""

    task: RootTask
    module: RootModule
    unfinished: list[DiscoveredRoot]

    def run(self) -> RootOutcome:
        """Return the outcome, which is incomplete if the apply may do more than it shows."""
        version_id = read_version_id(self.module.state) if self.task.options.out else UNSET
        try:
            outcome = self._preview() or self._plan_stored()
        except _NoPreviewError as reason:
            print_notice(f"{reason}; planning on the stored outputs, so its review is incomplete")
            outcome = self._plan_stored()
            if not (outcome.status.is_unfinished or self.unfinished):
                writers = (self.task.outcomes[writer] for writer in self.task.writers)
                changed = {name for writer in writers for name in writer.outputs}
                outcome.certain_outputs = unaffected_outputs(self.module.readers, changed)
            outcome.mark_incomplete(str(reason))
        outcome.version_id = version_id
        outcome.inherit_gap(self.unfinished, self.task.outcomes)
        if outcome.status is Status.INCOMPLETE and outcome.effects:
            outcome.effects = replace(outcome.effects, imported=None)
        return outcome

    def _plan_stored(self, obstacle: FallbackError | None = None) -> RootOutcome:
        """Plan on the stored outputs.

        `obstacle` has prevented the preview of a root whose addresses kl cannot evaluate. Only this
        plan shows whether the root reads planned outputs, and is therefore incomplete.
        """
        task, module, planned = self.task, self.module, None
        try:
            planned = plan_request(Planner(module), task.request, no_input)
            task.check_reads(module, planned.last)
            if task.options.verify and not planned.strategy.verify(planned.last):
                return task.failed(module, "the plan differs from the unscoped plan")
        except PlanFailedError as exc:
            print_output(exc.output if planned else b"")
            if reason := self._explain(exc.output, None):
                print_notice(f"{reason}, so none of its changes can be reviewed yet")
                return RootOutcome(
                    Status.INCOMPLETE,
                    f"it cannot be planned yet: {reason}",
                    failed_lookups=find_failed_lookups(exc.output),
                )
            return task.failed(module, "the plan failed")
        outcome = task.conclude(module, planned)
        show = cache(Workplace(module, planned.last.run, task.request.flags).show)
        self._pass_on_json(outcome, planned.last, show)
        for warning in filter(None, (planned.objection, planned.find_wrong_account())):
            outcome.notices.insert(0, as_warning(warning))
            print_notice(warning)
        if obstacle:
            urls = planned_urls(module.configuration, planned.last.plan)
            read = [task.sources[url] for _, url in urls if url in task.sources]
            if names := name_roots(writer for source in read for writer in source.writers):
                outcome.mark_incomplete(f"it cannot be previewed after {names}: {obstacle}")
        return outcome

    def _preview(self) -> RootOutcome | None:
        """Return None if the root reads no planned outputs. Raises _NoPreviewError."""
        task, module, sources = self.task, self.module, self.task.sources
        if not sources:
            return None
        if not task.repository.heads[task.root].version_no:
            Orphans(module)  # raises if the state was deleted
        flags = task.request.plan_flags
        is_certain = any(source.is_certain for source in sources.values())
        shown: list[bytes] = []  # only the preview's temporary directory can show its plan
        needs_json = task.options.plan_json or stored_policies(module.settings)
        keep_json = shown.append if needs_json else None
        try:
            states = {url: self._planned_state(source) for url, source in sources.items()}
            last, used = preview(module, flags, self._reading_blocks(), states, keep_json)
        except FallbackError as reason:
            if not is_certain:
                return self._plan_stored(reason)
            names = name_roots(task.writers)
            raise _NoPreviewError(f"it cannot be previewed after {names}: {reason}") from None
        except PlanFailedError as exc:
            return self._failed_preview(exc.output, states)
        task.check_reads(module, last)
        if not (used or is_certain):
            return None
        names = name_roots(writer for url in used or sources for writer in sources[url].writers)
        return self._conclude_preview(last, names, lambda: shown[-1])

    def _conclude_preview(self, last: Round, names: str, show: Callable[[], bytes]) -> RootOutcome:
        """Print a preview on the planned outputs of the roots in `names`, without their secrets."""
        task, module = self.task, self.module
        print_notice(f"a preview on the planned outputs of {names}; the apply plans it again")
        secrets = list(self._secrets())
        print_output(without_secrets(last.output, secrets))
        links = find_links(module, last.plan, read_moves(module.state))
        outcome = outcome_of(module, last, "preview", links)
        self._pass_on_json(outcome, last, show, secrets)
        if task.options.verify and outcome.changes:
            task.end_skipping()
        outcome.detail += f" (preview after {names})"
        outcome.masked_addresses = mask_keys((each.address for each in outcome.changes), secrets)
        if outcome.masked_addresses and task.options.out:
            outcome.notices.append(
                as_warning("a for_each key is a sensitive output, and is in the review file")
            )
        if wrong_account := find_wrong_account(module, last, task.request):
            outcome.notices.append(as_warning(wrong_account))
        outcome.notices += reader_notices(module, last.plan, task.request.states_of_run)
        for notice in outcome.notices:
            print_notice(notice)
        return outcome

    def _failed_preview(self, output: bytes, states: dict[str, PlannedState]) -> RootOutcome:
        reason = self._explain(output, states)
        # Terraform's advice for an unknown value is to use -target, which would not help.
        if not reason or self.task.request.explain or b"-target" not in output:
            print_output(without_secrets(output, self._secrets()))
        if reason:
            raise _NoPreviewError(reason)
        names = name_roots(self.task.writers)
        return self.task.failed(self.module, f"the plan failed on the planned outputs of {names}")

    def _explain(self, output: bytes, states: dict[str, PlannedState] | None) -> str | None:
        """Return how pending applies explain a failure. states: of a preview."""
        task, configuration = self.task, self.module.configuration
        changing = find_changing(task.root, task.order, task.outcomes)
        names = name_roots(task.writers + self.unfinished or changing)
        if not names or self.module.binary.interrupts or task.request.is_destroy:
            return None
        unplanned = [each for each in self.unfinished if task.outcomes[each].plan is None]
        unseen = unplanned if states else unplanned + task.writers
        heads = task.repository.heads
        of_providers = configuration.closure(configuration.nodes("provider"))
        return Pending(
            names,
            has_unknown_values=any(state.unknown for state in (states or {}).values()),
            in_provider=not of_providers.isdisjoint(self._reading_blocks()),
            outputs=None if unplanned else {n for w in unseen for n in task.outcomes[w].outputs},
            lacks_state=any(not heads[each].version_no for each in unseen if each in heads),
        ).explain(output)

    def _reading_blocks(self) -> list[Node]:
        """Return the data sources that may read planned outputs."""
        task = self.task
        others = {read.node for read in task.root.reads} - {
            read.node
            for read in task.order.reads[task.root]
            if read.url is UNKNOWN or read.url in task.sources
        }
        return [node for node in reading_blocks(self.module.configuration) if node not in others]

    def _planned_state(self, source: PreviewSource) -> PlannedState:
        task, address, writers = self.task, source.address, source.writers
        for own in filter(None, (writer.address for writer in writers)):
            if own.server != address.server:
                raise FallbackError(f"it reads from the server {address.server}, not {own.server}")
            if address.slice and not own.slice:
                raise FallbackError(f"it reads only the slice {address.slice}")
        try:
            stored = task.repository.read_outputs(writers[0], address)
        except KilolockError as exc:
            raise FallbackError(exc.message) from exc
        changes = {n: o for writer in writers for n, o in task.outcomes[writer].outputs.items()}
        return PlannedState(stored, changes)

    def _secrets(self) -> Iterator[object]:
        """Yield the sensitive outputs, planned and stored, that can reach the root."""
        task = self.task
        # A root in between can pass a secret on in an output that is not sensitive.
        readers = [task.root, *task.writers]
        wanted = {source.address: task.root for source in task.sources.values()}
        for reader in readers:
            reads = task.order.reads.get(reader, reader.reads)
            for read in (*reads, *task.order.recorded.get(reader, ())):
                if read.address:
                    wanted[read.address] = reader if reader in task.order.reads else task.root
                    readers += set(task.repository.all_writers(read.address)).difference(readers)
        for outcome in filter(None, map(task.outcomes.get, readers)):
            yield from (each.typed for each in outcome.outputs.values() if each.is_sensitive)
        for address, reader in wanted.items():
            try:
                stored = task.repository.read_outputs(reader, address)
            except KilolockError as exc:
                if exc.code not in ("forbidden", "unsupported_capability"):
                    raise
                print_notice(
                    f"the sensitive outputs of {address} cannot be read, and are not masked"
                )
                continue
            yield from (each["value"] for each in stored.values() if each["sensitive"])

    def _pass_on_json(
        self,
        outcome: RootOutcome,
        last: Round,
        show: Callable[[], bytes],
        secrets: Sequence[object] = (),
    ) -> None:
        """Give the plan's JSON to -plan-json and to the policies, if they need it."""
        if directory := self.task.options.plan_json:
            write_plan(directory, self.task.root, show())
        outcome.policy_plan = prepare_plan(self.module, last.plan, show, secrets)
