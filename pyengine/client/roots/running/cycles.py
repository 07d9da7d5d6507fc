"""Check the outcomes of root modules that read each other, once all of them have ended.

The rule: a root's result counts only if the root has seen every change that it reads. In a cycle,
no order ensures that, so each root runs on the others' stored outputs, and is checked afterwards.

For example, `dns` reads the output `address` of `web`, and `web` reads the output `zone` of `dns`.
An edit of `web` changes `address`. `web` is then a *writer* that `dns`, its *reader*, has not seen:

- A plan marks both roots as incomplete, because `dns` may change `zone` in turn.
- An apply runs `dns` again, if `dns` ended before `web` and had nothing to do.
- If `dns` has already applied changes, it becomes incomplete instead. No root is applied twice, so
  the repetition ends.

If the edit changes nothing that `dns` reads, both results stand. A data source of `dns` that may
find a changed object of `web` counts as such a read.

The exception is a root that `after` in .kl.toml puts behind another root of its cycle. It waits for
that root, and so sees its planned or applied outputs.
"""

from dataclasses import dataclass

from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.failures import PendingUpstream
from pyengine.client.roots.reviewing.lookups import find_affected
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.client.roots.running.planned_outputs import changes_read
from pyengine.client.roots.running.progress import Progress, Stage
from pyengine.text.wording import listed

# For each root of a cycle, the roots whose changes it may read, but has not seen.
_Unseen = dict[DiscoveredRoot, list[DiscoveredRoot]]


@dataclass(frozen=True)
class Cycles:
    """The cycles of one run."""

    repository: Repository
    order: Order
    progress: Progress
    is_apply: bool

    def conclude(self, root: DiscoveredRoot) -> None:
        """Judge the cycle of a root, if there is one and it has ended with this root."""
        cycle = self.order.cycles[root]
        if len(cycle) == 1:
            return
        if any(self.progress.stage(member) is not Stage.ENDED for member in cycle):
            return

        unseen = {member: self._unseen_writers(member) for member in cycle}
        if self.is_apply:
            self._run_again(unseen)
        else:
            self._mark_incomplete(unseen)

    def _unseen_writers(self, root: DiscoveredRoot) -> list[DiscoveredRoot]:
        """Return the writers whose changes may affect a root, but were not visible to its plan."""
        outcomes = self.progress.outcomes
        ended = list(outcomes)  # in the order in which the roots ended
        found = []
        for read, writer in self.order.sources(root):
            if writer not in outcomes:
                continue  # a root with an error ends without waiting for its writers
            outcome = outcomes[writer]
            if self.is_apply:
                # Use the actual order: a writer that ran again may have ended after its reader.
                is_seen = ended.index(writer) < ended.index(root)
            else:
                is_seen = self.order.comes_first(writer, root)
            if is_seen:
                continue
            if (
                outcome.is_uncertain(read.outputs)
                or changes_read(writer, outcome, read, self.repository)
                or self._may_look_up(outcomes[root], outcome)
            ):
                found.append(writer)
        return list(dict.fromkeys(found))

    def _may_look_up(self, reader: RootOutcome, writer: RootOutcome) -> bool:
        """Return whether the reader's data sources may find an object that the writer changes.

        Calling a root incomplete needs evidence from its plan. The mere possibility is enough if
        there is no plan, or if an apply can simply run the unchanged reader again.
        """
        can_run_again = self.is_apply and not reader.changes
        if reader.plan is None or can_run_again:
            return writer.changes_objects and reader.has_lookups
        return bool(find_affected(reader, writer))

    def _mark_incomplete(self, unseen: _Unseen) -> None:
        """Mark the whole cycle as incomplete if any of its roots has missed a change.

        This includes a root whose plan failed only because another root is not applied yet.
        """
        outcomes = self.progress.outcomes
        names = name_roots(writer for writers in unseen.values() for writer in writers)
        if not names:
            return
        for root, writers in unseen.items():
            outcome = outcomes[root]
            planned = [writer for writer in writers if outcomes[writer].plan]
            pending = PendingUpstream(
                listed([writer.name for writer in planned]),
                outputs={name for writer in planned for name in outcomes[writer].outputs},
                lacks_state=any(not self.repository.heads[writer].version_no for writer in planned),
            )
            if planned and (reason := pending.explain(outcome.errors)):
                outcome.status = Status.INCOMPLETE
                outcome.detail = f"it cannot be planned yet: {reason}"
            outcome.certain_outputs = set()
            outcome.mark_incomplete(f"it is in a cycle, and may see the changes of {names}")

    def _run_again(self, unseen: _Unseen) -> None:
        """Run the roots again that have missed a change, or mark them as incomplete."""
        outcomes = self.progress.outcomes
        for root, writers in unseen.items():
            # This loop may already have withdrawn a writer's outcome.
            ended = [writer for writer in writers if writer in outcomes]
            applied = [writer.name for writer in ended if outcomes[writer].changes]
            if not applied:
                continue
            outcome = outcomes[root]
            if outcome.changes:
                outcome.mark_incomplete(
                    f"{listed(applied)} changed later in its cycle; apply again"
                )
            elif outcome.errors or not outcome.status.is_unfinished:
                # It had nothing to do, or its plan failed, perhaps for lack of that change.
                self.progress.run_again(root)
