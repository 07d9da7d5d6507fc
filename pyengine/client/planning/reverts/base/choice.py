"""Choose the base for each suspect: the newest commit of the checkout that is not its own work.

The merge base alone may be too old. Suppose that Ann reverts a release of a long-lived branch. The
default branch never had that release, and so agrees with her run. Bob's plan brings it back, which
would look like his own edit. So the commits on which her run has built count, too.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.last_runs import (
    LastRun,
    is_same_branch,
    may_be_same_branch,
    read_last_runs,
)
from pyengine.client.planning.reverts.merges import find_shared_commits
from pyengine.client.planning.reverts.source import describe_work
from pyengine.client.terraform.plan import PlannedChange


class Base(NamedTuple):
    """The base for one object."""

    # None if no one candidate contains all the others.
    commit: str | None
    # False if the change may be the branch's own although this commit plans it, too.
    can_confirm: bool = True


def is_on_branch(root: RootModule, variables: Variables, tree: WorkTree) -> bool:
    """Return whether the checkout is more than a commit of the default branch."""
    if root.pull_request or tree.merge_base != tree.commit:
        return True
    if describe_work(root).is_default_job:
        return False  # its uncommitted files are generated
    return bool(find_inputs(root.configuration, variables, tree.uncommitted))


def find_start(tree: WorkTree, *, is_branch: bool) -> str | None:
    """Return the merge base or, on the default branch, the previous commit."""
    if is_branch:
        return None if tree.lacks_target else tree.merge_base
    return history.first_parents(tree, 2)[-1]


def choose_bases(
    root: RootModule,
    tree: WorkTree,
    start: str,
    runs: Sequence[LastRun],
    changes: Sequence[PlannedChange],
) -> dict[str, Base]:
    """Return the base for each object of some runs."""
    if not runs:
        return {}
    earlier_runs = read_last_runs(root, changes, ignored_runs=[run.run_id for run in runs])
    earlier_by_object = {address: run for run in earlier_runs for address in run.addresses}
    shared = find_shared_commits(tree, [*runs, *earlier_runs])
    newer = shared - history.find_contained(replace(tree, commit=start), shared)

    @cache
    def find_newest(*candidates: str | None) -> str | None:
        return history.find_newest(tree, {start, *newer.intersection(candidates)})

    bases = {}
    for run in runs:
        built_on = find_newest(run.base, *run.ancestors)
        for address in run.addresses:
            commit, may_be_own = built_on, may_be_same_branch(root, run)
            if earlier := earlier_by_object.get(address):
                commit = find_newest(earlier.git_commit, run.base, *run.ancestors)
                # The run has overwritten an edit of this branch, which the base then contains.
                may_be_own |= commit != built_on and is_same_branch(root, earlier)
            bases[address] = Base(commit, can_confirm=not may_be_own)
    return bases
