"""Decide whether a plan may destroy an *unrecorded* object, whose last write has no commit.

A colleague may have imported it for an open branch, or it may be older than kl and removed on
purpose. It is *foreign*, and stays, unless this checkout has once had it: the base has it, or a
plan of a contained commit has found it unchanged (sql/functions/plans/once_configured.sql).
"""

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass

from pyengine.client.git import history
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.base.origins import Authorship, Judgement, Origins
from pyengine.client.planning.reverts.last_runs import is_encrypted, read_last_runs
from pyengine.client.planning.reverts.search import read_clean_commits
from pyengine.client.terraform.plan import PlannedChange


@dataclass(frozen=True)
class Unrecorded:
    """The destructions of unrecorded objects that no clean plan has cleared."""

    changes: Sequence[PlannedChange] = ()
    # The contained commits that have a clean plan. None if kl cannot look for them: in a shallow
    # clone, or for an encrypted state. The plan then only gets a notice.
    clean_commits: Sequence[str] | None = None

    @property
    def addresses(self) -> list[str]:
        """Return the addresses of the objects."""
        return [change.address for change in self.changes]

    def find_foreign(self, origins: Origins) -> list[PlannedChange]:
        """Return the destructions to leave out, once the base has judged them."""
        if self.clean_commits is None:
            return []
        return [change for change in self.changes if self._is_foreign(origins.of(change.address))]

    def _is_foreign(self, judgement: Judgement) -> bool:
        if judgement.origin is Authorship.UNKNOWN:
            return bool(self.clean_commits)  # without the base, their plans alone decide
        if judgement.base_change:
            return judgement.base_change.actions == ("delete",)
        return judgement.origin is Authorship.INHERITED


def find_unrecorded(
    root: RootModule, changes: Iterable[PlannedChange], recorded: Container[str]
) -> Unrecorded:
    """Search the changes of a round. The objects in `recorded` are known to have a commit."""
    removals = [
        change
        for change in changes
        if change.is_managed and change.actions == ("delete",) and not change.deposed
        if change.address not in recorded
    ]
    with_commit = {address for run in read_last_runs(root, removals) for address in run.addresses}
    removals = [change for change in removals if change.address not in with_commit]
    tree = root.work_tree
    if not removals or tree is None or tree.is_shallow or is_encrypted(root):
        return Unrecorded(removals)

    commits = sorted(history.find_contained(tree, read_clean_commits(root)))
    stored = [change.stored_address for change in removals]
    state = root.state
    cleared = set(
        state.call("once_configured", addresses=stored, commits=commits, slice=state.slice_name)
    )
    return Unrecorded([each for each in removals if each.stored_address not in cleared], commits)
