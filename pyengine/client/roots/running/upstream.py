"""What the plans of the upstream roots mean for the plan of one root module.

They provide the planned outputs for its preview, and may explain why its plan has failed.
"""

from dataclasses import dataclass
from subprocess import DEVNULL

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import reading_blocks
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.roots.reviewing.awaiting import may_need_objects
from pyengine.client.roots.reviewing.failures import PendingUpstream
from pyengine.client.roots.reviewing.lookups import find_changing
from pyengine.client.roots.reviewing.preview import PlannedState
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.client.roots.running.work import PreviewSource, RootTask
from pyengine.errors import KilolockError


@dataclass(frozen=True)
class Upstream:
    """The roots whose outputs one initialized root reads."""

    task: RootTask
    module: RootModule
    # The upstream roots whose outputs are uncertain, for example because their plans failed.
    unfinished: list[DiscoveredRoot]

    def planned_state(self, source: PreviewSource) -> PlannedState:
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

    def previewed_blocks(self) -> list[Node]:
        """Return the remote state blocks, except those that are known to read no planned output."""
        task = self.task
        unaffected = {read.node for read in task.root.reads}
        for read in task.order.reads[task.root]:
            if read.url is UNKNOWN or read.url in task.sources:
                unaffected.discard(read.node)
        blocks = reading_blocks(self.module.configuration)
        return [node for node in blocks if node not in unaffected]

    def reaches_provider(self) -> bool:
        """Return whether a provider block may read a planned output."""
        configuration = self.module.configuration
        dependencies = configuration.closure(configuration.nodes("provider"))
        return not dependencies.isdisjoint(self.previewed_blocks())

    def changed_outputs(self, writers: list[DiscoveredRoot]) -> set[str]:
        """Return the names of the outputs that the plans of these roots change."""
        names: set[str] = set()
        for writer in writers:
            names.update(self.task.outcomes[writer].outputs)
        return names

    def explain_failure(self, output: bytes, states: dict[str, PlannedState] | None) -> str | None:
        """Return why a plan failed, if the only cause is that upstream roots are not applied yet.

        `states` has the planned outputs of a preview, and is None for a plan on stored outputs.
        """
        pending = self._find_pending(states)
        return pending.explain(output) if pending else None

    def name_awaited(self, output: bytes, states: dict[str, PlannedState] | None) -> str:
        """Name the upstream roots whose new objects a failed plan may need, or return "".

        Only a provider knows what it needs, such as the definition of a custom resource. So any of
        its errors counts, if the configuration is valid in itself.
        """
        task, module = self.task, self.module
        names = name_roots(find_changing(task.root, task.order, task.outcomes))
        pending = self._find_pending(states)
        errors = pending.find_unexplained(output) if names and pending else []
        if not (errors and all(may_need_objects(error, module.configuration) for error in errors)):
            return ""
        is_invalid = module.binary.run(["validate"], stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
        return "" if is_invalid else names

    def _find_pending(self, states: dict[str, PlannedState] | None) -> PendingUpstream | None:
        """Return what a failed plan has lacked, or None if no upstream root can be the cause."""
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
            in_provider=self.reaches_provider(),
            outputs=None if unplanned else self.changed_outputs(unseen),
            lacks_state=any(not heads[writer].version_no for writer in unseen if writer in heads),
        )
