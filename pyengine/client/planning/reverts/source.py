"""Describe the commit and the edits from which a plan is made, so that others can look for them.

git/work_tree.py defines an edit. The description is made with the plan, because the apply of a
saved plan may run in another checkout.
"""

import os
import socket
from collections.abc import Container
from pathlib import Path
from typing import Final

from msgspec import Struct

from pyengine.client import git
from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git.history import first_commits, first_parents, merged_commits
from pyengine.client.git.work_tree import WorkTree, hash_edit
from pyengine.client.invocation import is_ci_job
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.inventory import repository_name
from pyengine.client.planning.rounds.one_round import Coverage, Round
from pyengine.client.pull_requests import PullRequest
from pyengine.text.pasted import read_trimmed

# More edited files than this are not recorded.
_MOST_EDITS: Final = 200
_MAX_ANCESTORS: Final = 50


class Work(Struct, frozen=True):
    """What a command runs for. sql/functions/plans/whose_run.sql compares two of these."""

    pull_request: PullRequest | None = None
    # For a CI job outside a pull request: whether its commit is on the default branch ("default"),
    # on another one ("branch"), or in a clone without a default branch ("unknown").
    job: str | None = None

    @property
    def is_default_job(self) -> bool:
        """Return whether this is a CI job on a commit of the default branch."""
        return self.job == "default"


class RunSource(Struct, frozen=True):
    """What a run records beside its commit. The field names are stored, also in saved plans."""

    # The name of the branch. In a pull request, the local name does not count.
    branch: str | None = None
    # The last commit that the target branch also had, and the committed edits since. An edit is
    # left out if its file has an uncommitted one. None: they could not be recorded.
    base: str | None = None
    committed: list[str] = []
    # None: they could not be recorded. No view may show these, since a short secret could be
    # guessed from the hash of its file.
    uncommitted: list[str] | None = None
    # These tell an unrelated history apart. A shallow clone has only the name of its repository.
    first_commits: list[str] = []
    repository: str | None = None
    # The result of `_find_ancestors`.
    ancestors: list[str] = []
    # The edits with which the branch has given files the base's content again. Only a checkout that
    # shares earlier commits of the branch needs them.
    restored: list[str] = []
    # The hashes of the edited files' names, and whether the plan has covered all objects. Both are
    # for sql/functions/plans/later_runs.sql.
    files: list[str] = []
    is_complete: bool = False
    # None for a stored run that has recorded only its actor.
    work: Work | None = None
    # The result of `name_checkout`.
    checkout: str | None = None


def describe_work(root: RootModule) -> Work:
    """Return what this command runs for."""
    tree = root.work_tree
    if root.pull_request or tree is None or not is_ci_job(os.environ):
        return Work(root.pull_request)
    if tree.target is None:
        return Work(job="unknown")
    return Work(job="default" if tree.merge_base == tree.commit else "branch")


def name_branch(root: RootModule) -> str | None:
    """Return the branch that the command plans."""
    if root.pull_request:
        return root.pull_request.branch
    if root.work_tree and root.work_tree.branch:
        return root.work_tree.branch
    # GitLab detaches HEAD. The jobs of the default branch stay nameless, to spare one another.
    name = read_trimmed(os.environ, "CI_COMMIT_BRANCH")
    return name if name and describe_work(root).job == "branch" else None


def describe_source(
    root: RootModule, variables: Variables, last: Round, coverage: Coverage
) -> RunSource | None:
    """Return the source of a plan, or None if it has no commit or no changes.

    The empty plan of a pull request has one, because it stands for that request's earlier runs.
    """
    tree = root.work_tree
    if tree is None or not (last.has_changes or last.defers_outputs or root.pull_request):
        return None

    nodes = _items_read(root, last)
    edited = find_inputs(root.configuration, variables, tree.uncommitted, nodes)
    uncommitted = tree.uncommitted_edits(edited) if len(edited) <= _MOST_EDITS else None

    base = tree.merge_base
    if root.pull_request:  # it is merged as a whole
        nodes = None
    committed = _find_committed(root, variables, tree, base, nodes) if base else None
    is_recorded = committed is not None and uncommitted is not None
    files = edited.union(committed or ()) if is_recorded else set()
    return RunSource(
        branch=name_branch(root),
        base=None if committed is None else base,
        committed=sorted(edit for path, edit in (committed or {}).items() if path not in edited),
        uncommitted=None if uncommitted is None else sorted(uncommitted.values()),
        first_commits=first_commits(tree),
        repository=name_repository(tree),
        ancestors=_find_ancestors(root, tree),
        restored=_find_restored(root, variables, tree, committed, nodes),
        files=sorted(hash_name(tree, path) for path in files),
        is_complete=coverage.is_complete and not coverage.omitted,
        work=describe_work(root),
        checkout=name_checkout(root, tree),
    )


def name_checkout(root: RootModule, tree: WorkTree) -> str | None:
    """Return what stands for an engineer's checkout. Jobs have none: runners share such names."""
    if root.pull_request or is_ci_job(os.environ):
        return None
    return hash_edit(socket.gethostname().encode(), os.fsencode(tree.top))


def hash_name(tree: WorkTree, path: Path) -> str:
    """Return what stands for a file in `RunSource.files`."""
    return hash_edit(b"", os.fsencode(path.relative_to(tree.top)))


def name_repository(tree: WorkTree) -> str | None:
    """Return the name of the repository that a checkout was cloned from, unless that is local."""
    name = repository_name(git.origin_url(tree.top) or "")
    return name if name[:1].isalnum() else None


def _find_ancestors(root: RootModule, tree: WorkTree) -> list[str]:
    """Return the commit and its last first parents, newest first.

    A pull request is often planned in a temporary merge, whose first parents are only the target's.
    The commits of its branch then come before those.
    """
    commits = first_parents(tree, _MAX_ANCESTORS)
    if root.pull_request and commits[1:2] == [tree.merge_base]:
        commits[1:1] = merged_commits(tree, _MAX_ANCESTORS)
    return commits


def _items_read(root: RootModule, last: Round) -> Container[Node] | None:
    """Return the items that decide a plan, or None for all. A removed block was in any file."""
    if last.cut and all(change.node in root.configuration for change in last.plan.changes):
        return last.cut.keep
    return None


def _find_committed(
    root: RootModule, variables: Variables, tree: WorkTree, base: str, nodes: Container[Node] | None
) -> dict[Path, str] | None:
    """Return the edits of the branch in the files that the plan reads.

    If it seems to read none of them, all count, because a provider or a program may read any file.
    """
    edits = tree.committed_edits(base) if base != tree.commit else {}
    if not edits:
        return edits
    inputs = find_inputs(root.configuration, variables, edits, nodes) or edits
    return {path: edits[path] for path in inputs} if len(inputs) <= _MOST_EDITS else None


def _find_restored(
    root: RootModule,
    variables: Variables,
    tree: WorkTree,
    committed: dict[Path, str] | None,
    nodes: Container[Node] | None,
) -> list[str]:
    """Return the edits of the input files that the branch has changed, and then changed back."""
    if committed is None or tree.merge_base is None or tree.merge_base == tree.commit:
        return []
    files = tree.touched_files(tree.merge_base).difference(committed, tree.uncommitted)
    inputs = find_inputs(root.configuration, variables, files, nodes)
    edits = tree.uncommitted_edits(path for path in inputs if not path.is_dir())
    return sorted(edits.values()) if edits else []
