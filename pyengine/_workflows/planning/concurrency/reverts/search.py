"""Find the runs whose changes a plan would revert.

The checkout has a run's edits if one of these holds:

1. It contains the run's commit, and has the edits that were uncommitted then. Those do not count
   for the run's own actor, who may have edited the files again.
2. It contains a clean commit whose later plan has found the object unchanged (clean_plans.py).
3. It has each file as the run had it, as after a squash merge or a rebase. Lines are not compared.

Otherwise the change is a revert. Only a revert with evidence stops an apply.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec import Struct

from pyengine._workflows.actors import actor_of, is_unnamed_job
from pyengine._workflows.configuration.addresses import Node, addresses
from pyengine._workflows.configuration.cut import find_encryption
from pyengine._workflows.configuration.data_files import repository_of
from pyengine._workflows.configuration.input_files import find_inputs
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.git import history
from pyengine._workflows.git.history import Branch
from pyengine._workflows.git.work_tree import WorkTree
from pyengine._workflows.planning.concurrency.changes import describe_objects, find_undoing_changes
from pyengine._workflows.planning.concurrency.reverts.source import Source, name_repository
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.terraform.plan import Plan, PlannedChange
from pyengine.errors import KilolockError


class _RecordedBranch(Struct, frozen=True):
    """The committed edits of a run, as earlier releases recorded them."""

    base: str
    edits: list[str]


class LastRun(Struct, frozen=True):
    """A row of kl.last_runs."""

    run_id: str
    actor: str
    # The command has the same actor.
    is_own: bool
    # False if encrypted or pruned versions may have changed the objects since.
    is_certain: bool
    applied_at: str
    git_commit: str
    git_branch: _RecordedBranch | None
    # None for a run of an earlier release, or for a plan that Terraform has saved by itself.
    source: Source | None
    addresses: list[str]


@dataclass(frozen=True)
class Revert:
    """A run whose changes a plan may undo."""

    run: LastRun
    # The checkout surely lacks the run's edits.
    is_missing: bool

    @property
    def stops_apply(self) -> bool:
        """Return whether there is evidence that the plan undoes a colleague's work."""
        return self.is_missing and self.run.is_certain and not self.run.is_own


def find_reverts(
    root: RootModule, variables: Variables, plan: Plan, *, with_doubts: bool = False
) -> list[Revert]:
    """Return the reverts of a plan. `with_doubts` adds the runs that a shallow clone cannot see."""
    changes = find_undoing_changes(root, plan)
    return find_missing_runs(root, variables, changes, with_doubts=with_doubts)


def find_missing_runs(
    root: RootModule,
    variables: Variables,
    changes: Sequence[PlannedChange] = (),
    blocks: Iterable[Node] = (),
    *,
    with_doubts: bool = False,
    ignored_runs: Iterable[str] = (),
    trusts_own_files: bool = True,
) -> list[Revert]:
    """Like `find_reverts`, for some changes and for all stored objects of some blocks.

    With `ignored_runs`, this finds the runs that came before those. Without `trusts_own_files`, the
    actor's own uncommitted edits must be present, too.
    """
    wanted = _describe_wanted(root, changes, blocks) | {"ignored_runs": sorted(ignored_runs)}
    tree = root.work_tree
    if tree is None:
        is_unreadable_checkout = with_doubts and repository_of(root.directory)
        runs = _read_last_runs(root, wanted) if is_unreadable_checkout else []
        return [Revert(run, is_missing=False) for run in runs]

    runs = _read_last_runs(root, wanted)
    commits = {run.git_commit for run in runs} | {_base_of(run) or "" for run in runs}
    contained = history.find_contained(tree, commits)
    runs = [
        run for run in runs if not _is_contained(run, contained, trusts_own_files=trusts_own_files)
    ]
    if runs and (clean := history.find_contained(tree, _read_clean_commits(root))):
        # A run that has ended meanwhile makes the plan stale, so it need not be judged.
        doubtful = {run.run_id for run in runs}
        runs = [run for run in _read_last_runs(root, wanted, clean) if run.run_id in doubtful]
    runs = _without_merged(root, variables, tree, runs, contained)

    reverts = []
    for run in _without_unrelated(tree, runs):
        is_visible = not tree.is_shallow or not contained.isdisjoint(
            {run.git_commit, _base_of(run)}
        )
        if is_visible or with_doubts:
            reverts.append(Revert(run, is_visible and _has_recorded_edits(run, contained)))
    return reverts


def recall_reverts(root: RootModule, plan: Plan, saved: Mapping[str, bool]) -> list[Revert]:
    """Return the reverts of a saved plan, which an update of the checkout has not changed.

    `saved` has `Revert.is_missing` for the ID of each run that the plan's own checkout lacked.
    """
    changes = find_undoing_changes(root, plan) if saved else []
    runs = _read_last_runs(root, _describe_wanted(root, changes, ()))
    return [Revert(run, saved[run.run_id]) for run in runs if run.run_id in saved]


def is_encrypted(root: RootModule) -> bool:
    """Return whether the server must learn no instance key of the state."""
    return root.binary.is_tofu and find_encryption(root.configuration) is not None


def _describe_wanted(
    root: RootModule, changes: Sequence[PlannedChange], blocks: Iterable[Node]
) -> dict[str, list[Any]]:
    """Return the arguments of kl.last_runs that select the objects."""
    if is_encrypted(root):
        return {"objects": [], "blocks": addresses({*blocks, *(each.node for each in changes)})}
    return {"objects": describe_objects(changes), "blocks": addresses(blocks)}


def _read_last_runs(
    root: RootModule, wanted: Mapping[str, list[Any]], clean_commits: Iterable[str] = ()
) -> list[LastRun]:
    if not (wanted["objects"] or wanted["blocks"]):
        return []
    try:
        rows = root.state.call(
            "last_runs",
            **wanted,
            actor=actor_of(root.settings),
            is_unnamed_job=is_unnamed_job(root.settings),
            clean_commits=sorted(clean_commits),
            slice=root.state.slice_name,
        )
    except KilolockError as exc:
        if exc.code == "server_too_old":
            root.reporter.notice(
                "the server is too old to check whether this plan reverts an apply"
            )
        elif exc.code != "state_not_found":
            raise
        return []
    return msgspec.convert(rows, list[LastRun])


def _read_clean_commits(root: RootModule) -> list[str]:
    return list(root.state.call("clean_commits", slice=root.state.slice_name))


def _base_of(run: LastRun) -> str | None:
    if run.source:
        return run.source.base
    return run.git_branch.base if run.git_branch else None


def _is_contained(run: LastRun, contained: set[str], *, trusts_own_files: bool) -> bool:
    """Return whether the run's commit is in the history, and has all edits that count."""
    is_clean = run.source is None or run.source.uncommitted == []
    return run.git_commit in contained and (is_clean or (run.is_own and trusts_own_files))


def _has_recorded_edits(run: LastRun, contained: set[str]) -> bool:
    """Return whether the record of a run suffices to find its edits in a history that has them."""
    if run.source is None or run.source.uncommitted is None:
        return False
    return run.git_commit in contained or run.source.base is not None


def _branch_of(run: LastRun, contained: set[str]) -> Branch | None:
    """Return the edits that the history needs beyond a commit that it contains, if any."""
    source, earlier = run.source, run.git_branch
    if source is None:
        is_known = earlier and earlier.base in contained
        return Branch(earlier.base, frozenset(earlier.edits)) if earlier and is_known else None
    if source.uncommitted is None:
        return None
    if run.git_commit in contained:
        return Branch(run.git_commit, frozenset(source.uncommitted))
    if source.base and source.base in contained:
        return Branch(source.base, frozenset(source.committed + source.uncommitted))
    return None


def _without_merged(
    root: RootModule, variables: Variables, tree: WorkTree, runs: list[LastRun], contained: set[str]
) -> list[LastRun]:
    """Leave out the runs whose edits are in later commits, or in this checkout's own files."""
    branches = {run.run_id: branch for run in runs if (branch := _branch_of(run, contained))}
    if not branches:
        return runs
    # Each job of a pipeline may generate the same file, and never commit it.
    edited = find_inputs(root.configuration, variables, tree.uncommitted)
    own_edits = set((tree.uncommitted_edits(edited) or {}).values())
    for run_id, branch in branches.items():
        branches[run_id] = Branch(branch.base, branch.edits - own_edits)

    merged = history.find_merged(tree, branches.values())
    return [run for run in runs if branches.get(run.run_id) not in merged]


def _without_unrelated(tree: WorkTree, runs: list[LastRun]) -> list[LastRun]:
    """Leave out the runs from another history, which no update of the checkout would bring."""
    if not runs:
        return []
    first_commits, repository = set(history.first_commits(tree)), name_repository(tree)

    def is_unrelated(source: Source) -> bool:
        if source.first_commits and first_commits:
            return first_commits.isdisjoint(source.first_commits)
        return bool(source.repository and repository) and source.repository != repository

    return [run for run in runs if not (run.source and is_unrelated(run.source))]
