"""Plan one root module for `kl plan -recursive`, in the root's own process.

Most roots get an ordinary plan, in which Terraform reads the *stored* outputs of other states. But
a writer may have planned new values for those outputs. The root then gets a preview, in a temporary
copy that reads the *planned* outputs (reviewing/preview.py).

If a preview is impossible, for example because `count` needs a value that is still unknown, the
root is planned on the stored outputs after all. It is then incomplete. A plan that fails only
because a writer is not applied yet is incomplete, too.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache

from msgspec import UNSET

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.evaluation import UNKNOWN
from pyengine._workflows.configuration.items import FallbackError
from pyengine._workflows.configuration.remote_state_urls import reading_blocks
from pyengine._workflows.configuration.remote_states import unaffected_outputs
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.notices import as_warning
from pyengine._workflows.planning.entry import plan_request
from pyengine._workflows.planning.guards.judging import judge
from pyengine._workflows.planning.guards.links import find_links, read_moves
from pyengine._workflows.planning.guards.policies import prepare_plan
from pyengine._workflows.planning.planner import Planner
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.records.planned_reads import planned_urls
from pyengine._workflows.planning.reporting.affected_states import reader_notices
from pyengine._workflows.planning.reporting.reverted_drift import warn_of_reverted_drift
from pyengine._workflows.planning.reporting.summary import addresses_in
from pyengine._workflows.planning.reverts.messages import warn_of_reverts
from pyengine._workflows.planning.reverts.search import find_reverts
from pyengine._workflows.planning.reverts.state_moves import (
    find_reverted_moves,
    warn_of_reverted_moves,
)
from pyengine._workflows.planning.rounds.one_round import PlanFailedError, Round, Workplace
from pyengine._workflows.planning.scoping.orphans import Orphans
from pyengine._workflows.planning.values.exposure import Previewed
from pyengine._workflows.planning.values.masking import read_values
from pyengine._workflows.policies.checking import stored_policies
from pyengine._workflows.roots.outcome import RootOutcome, Status
from pyengine._workflows.roots.reviewing.digests import module_digests
from pyengine._workflows.roots.reviewing.failures import PendingUpstream, find_failed_lookups
from pyengine._workflows.roots.reviewing.free_inputs import bind_inputs
from pyengine._workflows.roots.reviewing.later_changes import read_version_id
from pyengine._workflows.roots.reviewing.lookups import find_changing
from pyengine._workflows.roots.reviewing.plan_json import write_plan
from pyengine._workflows.roots.reviewing.preview import PlannedState, preview
from pyengine._workflows.roots.reviewing.releases import release_digests
from pyengine._workflows.roots.reviewing.secret_outputs import SecretOutputs
from pyengine._workflows.roots.root import DiscoveredRoot, name_roots
from pyengine._workflows.roots.running.cases import PlannedRoot
from pyengine._workflows.roots.running.results import conclude_failure, conclude_success, outcome_of
from pyengine._workflows.roots.running.work import PreviewSource, RootTask
from pyengine._workflows.terraform.masking import mask_keys, without_secrets
from pyengine.errors import KilolockError
from pyengine.state_url import StateUrl


class _NoPreviewError(Exception):
    """A reader can be planned only on the stored outputs."""


@dataclass(frozen=True)
class RootPlan:
    """The plan of one initialized root."""

    task: RootTask
    module: RootModule
    # The upstream roots whose outputs are uncertain, for example because their plans failed.
    unfinished: list[DiscoveredRoot]

    def run(self) -> RootOutcome:
        """Return the outcome, which is incomplete if the apply may do more than it shows."""
        # The review file records this version, so that the apply can name later changes.
        version_id = read_version_id(self.module.state) if self.task.options.out else UNSET
        try:
            outcome = self._preview() or self._plan_stored()
        except _NoPreviewError as reason:
            self.task.reporter.notice(
                f"{reason}; planning on the stored outputs, so its review is incomplete"
            )
            outcome = self._plan_stored()
            if not (outcome.status.is_unfinished or self.unfinished):
                # Its own readers can still rely on the outputs that depend on no changed value.
                changed = self._changed_outputs(self.task.writers)
                outcome.certain_outputs = unaffected_outputs(self.module.dependents, changed)
            outcome.mark_incomplete(str(reason))

        outcome.version_id = version_id
        if self.task.options.out and (outcome.changes or outcome.has_outdated_settings):
            key = self.task.options.review_keys.get(self.task.root)
            outcome.modules = module_digests(self.module.configuration, key)
            outcome.releases = release_digests(self.module.configuration, key)
        outcome.mark_incomplete_after(self.unfinished, self.task.outcomes)
        if outcome.status is Status.INCOMPLETE and outcome.effects:
            # Its apply may import objects that this plan does not show.
            outcome.effects = replace(outcome.effects, imported=None)
        return outcome

    def _plan_stored(self, preview_error: FallbackError | None = None) -> RootOutcome:
        """Plan on the stored outputs.

        `preview_error` has prevented the preview of a root whose state addresses kl cannot
        evaluate. Only this plan shows whether the root reads planned outputs, and is therefore
        incomplete.
        """
        task, module = self.task, self.module
        planned = None
        try:
            planned = plan_request(Planner(module), task.request)
            task.check_reads(module, planned.last)  # raises if a writer had to be planned first
            if task.options.verify and not planned.strategy.verify(planned.last):
                return conclude_failure(task, module, "the plan differs from the unscoped plan")
        except PlanFailedError as exc:
            # The planner has reported its own errors, but not those of the second plan of -verify.
            self.task.reporter.output(exc.output if planned else b"")
            if reason := self._explain_failure(exc.output, None):
                self.task.reporter.notice(f"{reason}, so none of its changes can be reviewed yet")
                return RootOutcome(
                    Status.INCOMPLETE,
                    f"it cannot be planned yet: {reason}",
                    failed_lookups=find_failed_lookups(exc.output),
                )
            return conclude_failure(task, module, "the plan failed")

        outcome = conclude_success(task, module, planned)
        show = cache(Workplace(module, planned.last.run, task.request.flags).show)
        self._pass_on_json(outcome, planned.last, show)
        for notice in self._add_values(outcome, planned.last, show, Previewed()):
            outcome.notices.append(notice)
            self.task.reporter.notice(notice)
        case = PlannedRoot(
            task, module, planned.last, planned.objection, planned.reverts, planned.reverted_moves
        )
        verdict = judge(case)
        if verdict.refusal:
            return self._stop(verdict.refusal.reason)
        for warning in verdict.unreported_warnings:
            outcome.notices.insert(0, as_warning(warning.reason))
            self.task.reporter.notice(warning.reason)

        if preview_error:
            urls = planned_urls(module.configuration, planned.last.plan)
            read = [task.sources[url] for _, url in urls if url in task.sources]
            if names := name_roots(writer for source in read for writer in source.writers):
                outcome.mark_incomplete(f"it cannot be previewed after {names}: {preview_error}")
        return outcome

    def _preview(self) -> RootOutcome | None:
        """Plan on the planned outputs, or return None if the root reads none of them.

        Raises _NoPreviewError if the root needs a preview, but cannot have one.
        """
        task, module, sources = self.task, self.module, self.task.sources
        if not sources:
            return None
        if not task.repository.heads[task.root].version_no:
            Orphans(module)  # raises if the state was deleted

        flags = task.request.plan_flags
        # If kl cannot evaluate a state address, only a plan shows whether the root reads a source.
        surely_reads_source = any(source.is_certain for source in sources.values())
        # `show -json` needs the preview's temporary directory, so its result is collected
        # meanwhile.
        plan_json_texts: list[bytes] = []
        needs_json = (
            task.options.plan_json
            or task.request.with_values
            or stored_policies(module.invocation, module.settings)
        )
        keep_json = plan_json_texts.append if needs_json else None
        try:
            states = {url: self._planned_state(source) for url, source in sources.items()}
            last, used_urls = preview(module, flags, self._previewed_blocks(), states, keep_json)
        except FallbackError as reason:
            if not surely_reads_source:
                return self._plan_stored(reason)
            names = name_roots(task.writers)
            raise _NoPreviewError(f"it cannot be previewed after {names}: {reason}") from None
        except PlanFailedError as exc:
            return self._failed_preview(exc.output, states)

        task.check_reads(module, last)
        if not (used_urls or surely_reads_source):
            return None
        writers = []
        for url in used_urls.values() or sources:
            writers += sources[url].writers
        names = name_roots(writers)
        previewed = Previewed(
            used_urls,
            tuple(self._secrets()),
            any(state.unknown for state in states.values()) and self._reaches_provider(),
            {url: state.unknown.keys() for url, state in states.items()},
        )
        return self._conclude_preview(last, names, previewed, lambda: plan_json_texts[-1])

    def _conclude_preview(
        self, last: Round, names: str, previewed: Previewed, show: Callable[[], bytes]
    ) -> RootOutcome:
        """Report a preview on the planned outputs of the roots `names`, without their secrets."""
        task, module = self.task, self.module
        self.task.reporter.notice(
            f"a preview on the planned outputs of {names}; the apply plans it again"
        )
        secrets = previewed.secrets
        self.task.reporter.output(without_secrets(last.output, secrets))

        links = find_links(module, last.plan, read_moves(module.state))
        outcome = outcome_of(module, last, "preview", links)
        self._pass_on_json(outcome, last, show, secrets)
        if task.options.verify and outcome.changes:
            task.drop_receipts()  # or an earlier empty plan could let -changed skip this root
        outcome.detail += f" (preview after {names})"

        outcome.notices += self._add_values(outcome, last, show, previewed)
        variables = Variables(module.directory, task.request.flags)
        reverts = find_reverts(module, variables, last.plan, with_doubts=task.request.names_doubts)
        reverted_moves = find_reverted_moves(module, last.plan, task.request.flags)
        verdict = judge(PlannedRoot(task, module, last, None, reverts, reverted_moves))
        if verdict.refusal:
            return self._stop(verdict.refusal.reason)
        for warning in verdict.unreported_warnings:
            outcome.notices.append(as_warning(warning.reason))
        outcome.notices += warn_of_reverts(reverts, outcome.masked_addresses)
        outcome.notices += warn_of_reverted_moves(reverted_moves, outcome.masked_addresses)
        outcome.notices += warn_of_reverted_drift(module, last.plan, outcome.masked_addresses)
        outcome.notices += reader_notices(module, last.plan, task.request.states_of_run)
        for notice in outcome.notices:
            self.task.reporter.notice(notice)
        return outcome

    def _stop(self, reason: str) -> RootOutcome:
        """Return the outcome of a plan that a guard has refused."""
        self.task.reporter.notice(reason)
        self.task.drop_receipts()
        return RootOutcome(Status.STOPPED, reason)

    def _failed_preview(self, output: bytes, states: dict[str, PlannedState]) -> RootOutcome:
        """Return a failure, or raise _NoPreviewError if the pending applies explain the errors."""
        reason = self._explain_failure(output, states)
        # Terraform's advice for an unknown value is to use -target, which would not help.
        is_misleading = bool(reason) and b"-target" in output
        if self.task.request.explain or not is_misleading:
            self.task.reporter.output(without_secrets(output, self._secrets()))
        if reason:
            raise _NoPreviewError(reason)
        names = name_roots(self.task.writers)
        return conclude_failure(
            self.task, self.module, f"the plan failed on the planned outputs of {names}"
        )

    def _explain_failure(self, output: bytes, states: dict[str, PlannedState] | None) -> str | None:
        """Return why a plan failed, if the only cause is that upstream roots are not applied yet.

        `states` has the planned outputs of a preview, and is None for a plan on stored outputs.
        """
        task = self.task
        changing = find_changing(task.root, task.order, task.outcomes)
        names = name_roots([*task.writers, *self.unfinished] or changing)
        if not names or self.module.binary.interrupts or task.request.is_destroy:
            return None

        unplanned = [writer for writer in self.unfinished if task.outcomes[writer].plan is None]
        # The writers whose new outputs the failed plan did not get. Without a plan, a writer may
        # change any output.
        unseen = unplanned if states else unplanned + task.writers
        heads = task.repository.heads
        return PendingUpstream(
            names,
            has_unknown_values=any(state.unknown for state in (states or {}).values()),
            in_provider=self._reaches_provider(),
            outputs=None if unplanned else self._changed_outputs(unseen),
            lacks_state=any(not heads[writer].version_no for writer in unseen if writer in heads),
        ).explain(output)

    def _reaches_provider(self) -> bool:
        """Return whether a provider block may read a planned output."""
        configuration = self.module.configuration
        dependencies = configuration.closure(configuration.nodes("provider"))
        return not dependencies.isdisjoint(self._previewed_blocks())

    def _changed_outputs(self, writers: list[DiscoveredRoot]) -> set[str]:
        """Return the names of the outputs that the plans of these roots change."""
        names: set[str] = set()
        for writer in writers:
            names.update(self.task.outcomes[writer].outputs)
        return names

    def _previewed_blocks(self) -> list[Node]:
        """Return the remote state blocks, except those that are known to read no planned output."""
        task = self.task
        unaffected = {read.node for read in task.root.reads}
        for read in task.order.reads[task.root]:
            if read.url is UNKNOWN or read.url in task.sources:
                unaffected.discard(read.node)
        blocks = reading_blocks(self.module.configuration)
        return [node for node in blocks if node not in unaffected]

    def _planned_state(self, source: PreviewSource) -> PlannedState:
        """Return a state's stored outputs with their planned changes. Raises FallbackError."""
        task = self.task
        address, writers = source.address, source.writers
        for written in filter(None, (writer.address for writer in writers)):
            if written.server != address.server:
                raise FallbackError(
                    f"it reads from the server {address.server}, not {written.server}"
                )
            if address.slice and not written.slice:
                raise FallbackError(f"it reads only the slice {address.slice}")
        try:
            stored = task.repository.read_outputs(writers[0], address)
        except KilolockError as exc:
            raise FallbackError(exc.message) from exc

        changes = {}
        for writer in writers:
            changes.update(task.outcomes[writer].outputs)
        return PlannedState(stored, changes)

    def _secrets(self) -> Iterator[object]:
        """Yield the sensitive outputs, planned and stored, that can reach the root."""
        task = self.task
        roots, states = self._all_upstream()
        for outcome in filter(None, map(task.outcomes.get, roots)):
            yield from (output.typed for output in outcome.outputs.values() if output.is_sensitive)

        for address, reader in states.items():
            try:
                stored = task.repository.read_outputs(reader, address)
            except KilolockError as exc:
                if exc.code not in ("forbidden", "unsupported_capability"):
                    raise
                self.task.reporter.notice(
                    f"the sensitive outputs of {address} cannot be read, and are not masked"
                )
                continue
            yield from (output["value"] for output in stored.values() if output["sensitive"])

    def _all_upstream(self) -> tuple[list[DiscoveredRoot], dict[StateUrl, DiscoveredRoot]]:
        """Return this root with all roots upstream of it, and the states that any of them reads.

        Indirect reads count, because a root in between can pass a secret on in an output that is
        not sensitive. Each state comes with a selected root, on whose behalf kl reads it.
        """
        task = self.task
        roots = [task.root, *task.writers]
        states = {source.address: task.root for source in task.sources.values()}
        for reader in roots:  # the list grows during the loop
            is_selected = reader in task.order.reads
            reads = task.order.reads.get(reader, reader.reads)
            for read in (*reads, *task.order.recorded.get(reader, ())):
                if read.address:
                    states[read.address] = reader if is_selected else task.root
                    roots += set(task.repository.all_writers(read.address)).difference(roots)
        return roots, states

    def _add_values(
        self, outcome: RootOutcome, last: Round, show: Callable[[], bytes], previewed: Previewed
    ) -> list[str]:
        """Give an outcome the values for -values, and its masked addresses. Return the notices."""
        notices, secrets = [], list(previewed.secrets)
        if self.task.request.with_values:
            values = read_values(
                self.module,
                last.plan,
                show,
                previewed=previewed,
                more_secrets=SecretOutputs(self.module, self.task).of,
                review_id=self.task.options.review_id,
            )
            outcome.values, outcome.secret_outputs = values.changes, values.secret_outputs
            notices += values.notices
            secrets += values.secrets
            key = self.task.options.review_keys.get(self.task.root)
            if key and not values.omission:
                notices += bind_inputs(self.task, self.module, outcome, values, key)

        outcome.masked_addresses = mask_keys(addresses_in(outcome.changes), secrets)
        if outcome.masked_addresses and self.task.options.out:
            notices.append(
                as_warning("a for_each key is a sensitive output, and is in the review file")
            )
        return notices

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
