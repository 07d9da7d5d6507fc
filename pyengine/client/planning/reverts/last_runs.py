"""Read the runs that last changed some objects. See sql/functions/plans/last_runs.sql."""

from collections.abc import Iterable, Sequence

import msgspec
from msgspec import Struct

from pyengine.client.actors import actor_of, is_unnamed_job
from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.syntax.addresses import Node, addresses
from pyengine.client.planning.concurrency.changes import describe_objects
from pyengine.client.planning.concurrency.retags import is_unbound_retag, list_unbound_tags
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.source import (
    RunSource,
    Work,
    describe_work,
    name_branch,
)
from pyengine.client.pull_requests import PullRequest
from pyengine.client.terraform.plan import PlannedChange
from pyengine.errors import KilolockError


class _RecordedBranch(Struct, frozen=True):
    """The committed edits of a run, as the info of a run without a source has them."""

    base: str
    edits: list[str]


class LastRun(Struct, frozen=True):
    """A row of kl.last_runs."""

    run_id: str
    actor: str
    # The command is for the same pull request or, unless both have one, has the same actor.
    is_own: bool
    # False if encrypted or pruned versions may have changed the objects since.
    is_certain: bool
    applied_at: str
    git_commit: str
    git_branch: _RecordedBranch | None
    # None if the run has recorded none, as for a plan that Terraform has saved by itself.
    source: RunSource | None
    addresses: list[str]
    # Without -skip-reverts, this command may undo the run.
    only_warns: bool = False

    @property
    def base(self) -> str | None:
        """Return the last commit that the run's target branch also had."""
        if self.source:
            return self.source.base
        return self.git_branch.base if self.git_branch else None

    @property
    def is_clean(self) -> bool:
        """Return whether the run's commit has all its edits, as far as they were recorded."""
        return self.source is None or self.source.uncommitted == []

    @property
    def is_own_draft(self) -> bool:
        """Return whether the user has applied uncommitted edits, which may be on any branch now."""
        return self.is_own and not self.is_clean

    @property
    def branch(self) -> str | None:
        """Return the name of the run's branch."""
        return self.source.branch if self.source else None

    @property
    def pull_request(self) -> PullRequest | None:
        """Return the pull request that the run has applied."""
        return self.source.work.pull_request if self.source and self.source.work else None

    @property
    def ancestors(self) -> list[str]:
        """Return the run's commit and its recorded ancestors, newest first."""
        return self.source.ancestors if self.source and self.source.ancestors else [self.git_commit]


def read_last_runs(
    root: RootModule,
    changes: Sequence[PlannedChange],
    blocks: Iterable[Node] = (),
    *,
    ignored_runs: Iterable[str] = (),
    clean_commits: Iterable[str] = (),
    work: Work | None = None,
) -> list[LastRun]:
    """Return the last runs of some changes' objects, and of all stored objects of some blocks.

    The newest comes first. `work` is that of a saved plan, and replaces the command's.
    """
    changes = [change for change in changes if not is_unbound_retag(root, change)]
    if is_encrypted(root):
        blocks = {*blocks, *(change.node for change in changes)}
        changes = []
    objects, block_addresses = describe_objects(changes), addresses(blocks)
    if not (objects or block_addresses):
        return []

    try:
        rows = root.state.call(
            "last_runs",
            objects=objects,
            blocks=block_addresses,
            actor=actor_of(root.settings),
            is_unnamed_job=is_unnamed_job(root.settings),
            clean_commits=sorted(clean_commits),
            ignored_runs=sorted(ignored_runs),
            unbound_tags=list_unbound_tags(root),
            slice=root.state.slice_name,
            work=msgspec.to_builtins(work or describe_work(root)),
        )
    except KilolockError as exc:
        if exc.code != "state_not_found":
            raise
        return []
    return msgspec.convert(rows, list[LastRun])


def read_later_runs(root: RootModule, runs: Sequence[LastRun]) -> list[tuple[str, LastRun]]:
    """Return the later runs whose merge also counts for one of some runs, with that one's ID."""
    by_id = {run.run_id: run for run in runs if run.source and run.source.files}
    rows = []
    if by_id:
        limit = {"slice": root.state.slice_name} if root.state.has_slice_token else {}
        rows = root.state.call("later_runs", runs=list(by_id), **limit)

    found = []
    for row in rows:
        later = msgspec.structs.replace(
            by_id[row["earlier_id"]],
            run_id=row["run_id"],
            git_commit=row["git_commit"],
            source=msgspec.convert(row["source"], RunSource),
        )
        found.append((row["earlier_id"], later))
    return found


def is_same_branch(root: RootModule, run: LastRun) -> bool:
    """Return whether a run has applied this pull request or branch, as before an amend."""
    if root.work_tree is None:
        return False
    if (ours := root.pull_request) and (theirs := run.pull_request):
        return (ours.number, ours.url) == (theirs.number, theirs.url)
    return run.is_own and run.branch is not None and run.branch == name_branch(root)


def may_be_same_branch(root: RootModule, run: LastRun) -> bool:
    """Return whether a run and this command are a pull request and a checkout of its branch.

    One person often has another name in each, but two people may also choose one name for a branch.
    """
    pulls = [pull for pull in (root.pull_request, run.pull_request) if pull]
    has_same_name = run.branch is not None and run.branch == name_branch(root)
    return len(pulls) == 1 and has_same_name and run.branch != pulls[0].target


def is_encrypted(root: RootModule) -> bool:
    """Return whether the server must learn no instance key of the state."""
    return root.binary.is_tofu and find_encryption(root.configuration) is not None
