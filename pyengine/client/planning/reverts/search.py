"""Find the runs whose changes a plan would revert.

The checkout has a run's edits if one of these holds, and no stale submodule takes them away:

1. It contains the run's commit, and has the edits that were uncommitted then. Those do not count
   for the user's own run, whose files may have been edited again.
2. It contains a clean commit whose later plan has found the object unchanged (clean_plans.py).
3. It has the run's edits under other commits, as after a squash merge or a rebase (merges.py).

Otherwise the change is a revert, unless a plan of the base disproves that. Only a revert with
evidence stops an apply.
"""

from collections.abc import Collection, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import msgspec

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.concurrency.changes import find_undoing_changes
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.last_runs import (
    LastRun,
    is_same_branch,
    read_last_runs,
)
from pyengine.client.planning.reverts.merges import find_merged_runs
from pyengine.client.planning.reverts.source import RunSource, name_repository
from pyengine.client.planning.reverts.stale_submodules import find_outdated_objects
from pyengine.client.terraform.plan import Plan, PlannedChange


@dataclass(frozen=True)
class Revert:
    """A run whose changes a plan may undo."""

    run: LastRun
    # The checkout surely lacks the run's edits.
    is_missing: bool
    # The objects read a submodule that is behind the commit which the checkout records.
    has_stale_submodule: bool = False
    # A job of the default branch has edited the same values in its own commit.
    is_superseded: bool = False

    @property
    def stops_apply(self) -> bool:
        """Return whether there is evidence that the plan undoes a colleague's work."""
        is_allowed = self.run.is_own or self.run.only_warns or self.is_superseded
        return self.is_missing and self.run.is_certain and not is_allowed


def find_reverts(
    root: RootModule, variables: Variables, plan: Plan, *, with_doubts: bool = False
) -> list[Revert]:
    """Return the reverts of a plan. `with_doubts` adds the runs that git cannot look for."""
    changes = find_undoing_changes(root, plan)
    return find_missing_runs(root, variables, changes, with_doubts=with_doubts)


def find_missing_runs(
    root: RootModule,
    variables: Variables,
    changes: Sequence[PlannedChange] = (),
    blocks: Collection[Node] = (),
    *,
    with_doubts: bool = False,
    ignored_runs: Collection[str] = (),
    trusts_own_files: bool = True,
) -> list[Revert]:
    """Like `find_reverts`, for some changes and for all stored objects of some blocks.

    With `ignored_runs`, this finds the runs that came before those. Without `trusts_own_files`, the
    actor's own uncommitted edits must be present, too.
    """
    read = partial(read_last_runs, root, changes, blocks, ignored_runs=ignored_runs)
    tree = root.work_tree
    if tree is None:
        runs = read() if with_doubts and root.git_refusal else []
        return [Revert(run, is_missing=False) for run in runs]

    runs = read()
    outdated = find_outdated_objects(root, variables, tree, runs)
    stale = only_for(outdated, (Revert(run, True, has_stale_submodule=True) for run in runs))

    commits = {run.git_commit for run in runs} | {run.base or "" for run in runs}
    contained = history.find_contained(tree, commits)
    runs = [
        run for run in runs if not _is_contained(run, contained, trusts_own_files=trusts_own_files)
    ]
    if runs and (clean := history.find_contained(tree, read_clean_commits(root))):
        # A run that has ended meanwhile makes the plan stale, so it need not be judged.
        doubtful = {run.run_id for run in runs}
        runs = [run for run in read(clean_commits=clean) if run.run_id in doubtful]
    merged = find_merged_runs(root, variables, tree, runs)

    reverts = []
    for run in _without_unrelated(tree, [run for run in runs if run.run_id not in merged]):
        is_visible = not tree.is_shallow or not contained.isdisjoint({run.git_commit, run.base})
        if is_visible or with_doubts:
            reverts.append(Revert(run, is_visible and _has_recorded_edits(run, contained)))
    return stale + only_for(objects_of(reverts) - outdated, reverts)


def find_contained_objects(
    root: RootModule, variables: Variables, changes: Sequence[PlannedChange]
) -> set[str]:
    """Return the objects that have a last run, and all of whose edits this checkout surely has."""
    if root.work_tree is None or not changes:
        return set()
    runs = _without_unrelated(root.work_tree, read_last_runs(root, changes))
    missing = find_missing_runs(root, variables, changes, with_doubts=True, trusts_own_files=False)
    return {each for run in runs if run.is_certain for each in run.addresses} - objects_of(missing)


def of_other_branches(root: RootModule, reverts: Iterable[Revert]) -> list[Revert]:
    """Leave out the runs that have applied an earlier version of this branch."""
    return [
        revert
        for revert in reverts
        if revert.has_stale_submodule or not is_same_branch(root, revert.run)
    ]


def objects_of(reverts: Iterable[Revert]) -> set[str]:
    """Return the addresses of all reverted objects."""
    return {address for revert in reverts for address in revert.run.addresses}


def only_for(objects: Container[str], reverts: Iterable[Revert]) -> list[Revert]:
    """Return the reverts as far as they concern some objects."""
    found = []
    for revert in reverts:
        kept = [address for address in revert.run.addresses if address in objects]
        if kept:
            found.append(replace(revert, run=msgspec.structs.replace(revert.run, addresses=kept)))
    return found


def with_superseded(objects: Collection[str], reverts: Sequence[Revert]) -> list[Revert]:
    """Set `Revert.is_superseded` for some objects."""
    superseded = [replace(revert, is_superseded=True) for revert in only_for(objects, reverts)]
    return only_for(objects_of(reverts).difference(objects), reverts) + superseded


def read_clean_commits(root: RootModule) -> list[str]:
    """Return the commits that have a clean plan of the state."""
    return list(root.state.call("clean_commits", slice=root.state.slice_name))


def _is_contained(run: LastRun, contained: set[str], *, trusts_own_files: bool) -> bool:
    """Return whether the run's commit is in the history, and has all edits that count."""
    return run.git_commit in contained and (run.is_clean or (run.is_own and trusts_own_files))


def _has_recorded_edits(run: LastRun, contained: set[str]) -> bool:
    """Return whether the record of a run suffices to find its edits in a history that has them."""
    if run.source is None or run.source.uncommitted is None:
        return False
    return run.git_commit in contained or run.source.base is not None


def _without_unrelated(tree: WorkTree, runs: list[LastRun]) -> list[LastRun]:
    """Leave out the runs from another history, which no update of the checkout would bring."""
    if not runs:
        return []
    first_commits, repository = set(history.first_commits(tree)), name_repository(tree)

    def is_unrelated(source: RunSource) -> bool:
        if source.first_commits and first_commits:
            return first_commits.isdisjoint(source.first_commits)
        return bool(source.repository and repository) and source.repository != repository

    return [run for run in runs if not (run.source and is_unrelated(run.source))]
