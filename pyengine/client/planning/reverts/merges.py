"""Find the runs whose edits have reached the checkout under other commits, as after a squash."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.history import Branch
from pyengine.client.git.replay import Replays, SelectInputs
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.last_runs import LastRun, read_later_runs


def find_merged_runs(
    root: RootModule, variables: Variables, tree: WorkTree, runs: Sequence[LastRun]
) -> set[str]:
    """Return the IDs of the runs whose edits are in later commits, or in the uncommitted files."""
    if not runs:
        return set()
    select_inputs = partial(find_inputs, root.configuration, variables)
    return _find_with_later_runs(root, tree, runs, root.replays, select_inputs)


def find_fetched_runs(root: RootModule, runs: Sequence[LastRun]) -> set[str]:
    """Return the IDs of those missing runs whose edits the target branch has."""
    tree = root.work_tree
    tip = history.find_newer_target(tree) if tree and runs else None
    if tree is None or tip is None:
        return set()
    target = replace(tree, commit=tip, uncommitted=[])
    return _find_with_later_runs(root, target, runs, Replays(), set)


def _find_with_later_runs(
    root: RootModule,
    tree: WorkTree,
    runs: Sequence[LastRun],
    replays: Replays,
    select_inputs: SelectInputs,
) -> set[str]:
    """Return the runs that are merged, by themselves or through a later run of their branch."""
    merged = _find_merged(tree, runs, replays, select_inputs)
    pairs = read_later_runs(root, [run for run in runs if run.run_id not in merged])
    merged_later = _find_merged(tree, [later for _, later in pairs], replays, select_inputs)
    return merged | {run_id for run_id, later in pairs if later.run_id in merged_later}


def _find_merged(
    tree: WorkTree, runs: Sequence[LastRun], replays: Replays, select_inputs: SelectInputs
) -> set[str]:
    contained = find_shared_commits(tree, runs)
    branches = {run.run_id: branch for run in runs if (branch := _branch_of(tree, run, contained))}
    if not branches:
        return set()

    # Each job of a pipeline may generate the same file, and never commit it.
    own_edits = set((tree.uncommitted_edits(select_inputs(tree.uncommitted)) or {}).values())
    for run_id, branch in branches.items():
        branches[run_id] = Branch(branch.base, branch.edits - own_edits)

    unseen = history.find_unmerged(tree, branches.values())
    rests = {
        run_id: Branch(branch.base, frozenset(unseen[branch]))
        for run_id, branch in branches.items()
        if branch in unseen
    }
    replayed = replays.find_merged(tree, list(rests.values()), select_inputs)
    return {run_id for run_id in branches if run_id not in rests or rests[run_id] in replayed}


def find_shared_commits(tree: WorkTree, runs: Sequence[LastRun]) -> set[str]:
    """Return the commits of this checkout on which some runs have built."""
    commits = {commit for run in runs for commit in (*run.ancestors, run.base) if commit}
    return history.find_contained(tree, commits)


def _branch_of(tree: WorkTree, run: LastRun, contained: set[str]) -> Branch | None:
    """Return the edits that the history needs beyond a commit that it contains, if known."""
    source, earlier = run.source, run.git_branch
    if run.is_clean and run.git_commit in contained:
        return Branch(run.git_commit, frozenset())
    if source is None:
        is_known = earlier and earlier.base in contained
        return Branch(earlier.base, frozenset(earlier.edits)) if earlier and is_known else None
    if source.uncommitted is None:
        return None
    if run.git_commit in contained:
        return Branch(run.git_commit, frozenset(source.uncommitted))
    if source.base is None or source.base not in contained:
        return None

    edits = frozenset(source.committed + source.uncommitted)
    shared = next((commit for commit in source.ancestors if commit in contained), source.base)
    newest = history.find_newest(tree, {shared, source.base})
    if newest == source.base:
        # A branch without edits proves nothing: it may undo commits that the base lacks.
        return Branch(source.base, edits) if edits else None

    # Both have commits that the target lacks, as on a stacked or a long-lived branch.
    present = tree.committed_edits(source.base, shared) or {}
    undoing = tree.committed_edits(shared, source.base) or {}
    restored = set(source.restored).intersection(undoing.values())
    needed = edits.difference(present.values()) | restored
    return Branch(newest or source.base, needed) if edits or restored else None
