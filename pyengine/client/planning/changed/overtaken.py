"""Find the running applies whose edits this checkout has had, and has edited again.

If that edit is a rollback, the plan has no change for it until the other run has saved. A checkout
that has never had a run's edits cannot roll them back, so it applies beside that run.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.run_inputs import hash_digests
from pyengine.client.planning.reverts.base.edits import Edits
from pyengine.client.planning.reverts.last_runs import LastRun
from pyengine.client.planning.reverts.merges import find_merged_runs
from pyengine.client.planning.reverts.source import RunSource, Work, name_checkout
from pyengine.text.wording import listed


class _Running(Struct, frozen=True):
    """A row of kl.running_applies."""

    run_id: str
    actor: str
    git_commit: str
    source: RunSource
    blocks: list[str]

    @property
    def is_job(self) -> bool:
        """Return whether the run's uncommitted files are generated, and are nobody's edits."""
        return self.source.work not in (None, Work())

    def as_last_run(self) -> LastRun:
        """Return the run in the form in which the history is searched for it."""
        return LastRun(
            self.run_id,
            self.actor,
            is_own=False,
            is_certain=True,
            applied_at="",
            git_commit=self.git_commit,
            git_branch=None,
            source=self.source,
            addresses=self.blocks,
        )


def name_overtaken(root: RootModule, outline: Outline, flags: Sequence[str]) -> str | None:
    """Object if this checkout has edited a block again, which a running apply is still changing."""
    tree = root.work_tree
    if not outline.applying or tree is None:
        return None
    rows = root.state.call("running_applies", slice=root.state.slice_name)
    variables = Variables(root.directory, flags)
    for run in msgspec.convert(rows, list[_Running]):
        blocks = _find_comparable_blocks(root, variables, tree, run)
        if not blocks:
            continue
        digests = hash_digests(root, blocks, flags)
        if edited := root.state.call("differing_inputs", run_id=run.run_id, digests=digests):
            return (
                f"{run.actor} is still applying an earlier version of {listed(edited)}, so"
                " this plan may lack your edit; apply again when that run has ended, or stop it"
                f" first: {root.command('abort', run.run_id)}"
            )
    return None


def _find_comparable_blocks(
    root: RootModule, variables: Variables, tree: WorkTree, run: _Running
) -> list[Node]:
    """Return those blocks of a run for which other inputs mean a later edit in this checkout."""
    blocks = list(map(node_of, run.blocks))
    checkout = name_checkout(root, tree)
    if checkout and checkout == run.source.checkout:
        return blocks
    if find_merged_runs(root, variables, tree, [run.as_last_run()]):
        return blocks

    if run.is_job and history.find_contained(tree, [run.git_commit]):
        # Its generated files alone can make the inputs differ.
        files: set[Path] = set(tree.committed_edits(run.git_commit) or ())
        if checkout:
            files.update(tree.uncommitted)
        return list(filter(Edits(root, variables, files).may_affect, blocks))
    return []
