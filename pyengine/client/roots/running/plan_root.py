"""Plan one root module for `kl plan -recursive`, in the root's own process.

Most roots get an ordinary plan, in which Terraform reads the *stored* outputs of other states. But
a writer may have planned new values for those outputs. The root then gets a preview, in a temporary
copy that reads the *planned* outputs (reviewing/preview.py).

If a preview is impossible, for example because `count` needs a value that is still unknown, the
root is planned on the stored outputs after all. It is then incomplete. So is a root whose plan
may have failed for lack of an upstream change. It *waits*, and no apply of this review changes it.
"""

from collections.abc import Callable
from dataclasses import replace

from msgspec import UNSET

from pyengine.client.applying.diagnosis import Diagnosis
from pyengine.client.configuration.graph.remote_states import unaffected_outputs
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.entry import plan_request
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.planned_reads import planned_urls
from pyengine.client.planning.rounds.one_round import PlanFailedError, Round
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.client.planning.values.exposure import Previewed
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.digests import module_digests
from pyengine.client.roots.reviewing.failures import find_failed_lookups, quote_error
from pyengine.client.roots.reviewing.later_changes import read_version_id
from pyengine.client.roots.reviewing.preview import PlannedState, preview
from pyengine.client.roots.reviewing.provider_inputs import provider_versions
from pyengine.client.roots.reviewing.releases import release_digests
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.client.roots.running.plan_conclusion import conclude_plan, conclude_preview
from pyengine.client.roots.running.plan_values import needs_json, read_json
from pyengine.client.roots.running.results import conclude_failure
from pyengine.client.roots.running.upstream import Upstream
from pyengine.client.roots.running.upstream_secrets import find_secrets
from pyengine.client.roots.running.work import RootTask
from pyengine.client.terraform.masking import without_secrets


class _NoPreviewError(Exception):
    """A reader can be planned only on the stored outputs."""


class RootPlan:
    """The plan of one initialized root."""

    def __init__(
        self, task: RootTask, module: RootModule, unfinished: list[DiscoveredRoot]
    ) -> None:
        self.task, self.module = task, module
        self.upstream = Upstream(task, module, unfinished)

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
            if not (outcome.status.is_unfinished or self.upstream.unfinished):
                # Its own readers can still rely on the outputs that depend on no changed value.
                changed = self.upstream.changed_outputs(self.task.writers)
                outcome.certain_outputs = unaffected_outputs(self.module.dependents, changed)
            outcome.mark_incomplete(str(reason))

        outcome.version_id = version_id
        if self.task.options.out and outcome.plan:
            key = self.task.options.review_keys[self.task.root]
            outcome.providers = provider_versions(self.module.configuration)
            outcome.modules = module_digests(self.module.configuration, key)
            outcome.releases = release_digests(self.module.configuration, key)
        outcome.mark_incomplete_after(self.upstream.unfinished, self.task.outcomes)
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
            if reason := self.upstream.explain_failure(exc.output, None):
                return self._wait(reason, exc.output)
            return self._wait_or_fail(exc.output, None, "the plan failed")

        outcome = conclude_plan(task, module, planned)
        if preview_error and outcome.status is not Status.STOPPED:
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

        def save_json(last: Round, show: Callable[[], bytes]) -> None:
            plan_json_texts.append(read_json(task, module, last, show))

        keep_json = save_json if needs_json(task, module) else None
        try:
            states = {url: self.upstream.planned_state(source) for url, source in sources.items()}
            last, used_urls = preview(
                module, flags, self.upstream.previewed_blocks(), states, keep_json
            )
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
            tuple(find_secrets(self.task)),
            any(state.unknown for state in states.values()) and self.upstream.reaches_provider(),
            {url: state.unknown.keys() for url, state in states.items()},
        )
        return conclude_preview(task, module, last, names, previewed, lambda: plan_json_texts[-1])

    def _failed_preview(self, output: bytes, states: dict[str, PlannedState]) -> RootOutcome:
        """Return a failure, or raise _NoPreviewError if the pending applies explain the errors."""
        reason = self.upstream.explain_failure(output, states)
        # Terraform's advice for an unknown value is to use -target, which would not help.
        is_misleading = bool(reason) and b"-target" in output
        if self.task.request.explain or not is_misleading:
            self.task.reporter.output(without_secrets(output, find_secrets(self.task)))
        if reason:
            raise _NoPreviewError(reason)
        names = name_roots(self.task.writers)
        failure = f"the plan failed on the planned outputs of {names}"
        return self._wait_or_fail(output, states, failure)

    def _wait_or_fail(
        self, output: bytes, states: dict[str, PlannedState] | None, failure: str
    ) -> RootOutcome:
        """Return the outcome of a plan whose errors do not point to an upstream root."""
        if names := self.upstream.name_awaited(output, states):
            return self._wait(f"it may need the changes of {names}", output)
        return conclude_failure(self.task, self.module, failure)

    def _wait(self, reason: str, output: bytes) -> RootOutcome:
        """Return the outcome of a root that cannot be planned until an upstream root is applied."""
        self.task.reporter.notice(f"{reason}, so none of its changes can be reviewed yet")
        failure = Diagnosis.read(output, self.module.configuration).explain("the plan failed")
        return RootOutcome(
            Status.INCOMPLETE,
            f"waiting: {reason}; {failure}: {quote_error(output)}",
            incomplete_reason=f"it cannot be planned yet: {reason}",
            is_waiting=True,
            failed_lookups=find_failed_lookups(output),
        )
