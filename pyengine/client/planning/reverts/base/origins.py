"""Find out from the base whose change each suspect is.

| The base plans    | Origin    | Result                                                 |
|-------------------|-----------|--------------------------------------------------------|
| No change         | OWN       | It is no revert.                                       |
| The same change   | INHERITED | -skip-reverts leaves it out, if the history agrees.    |
| Another change    | MIXED     | It cannot be left out.                                 |
| Cannot be planned | UNKNOWN   | The history alone decides, and a notice says so.       |

A change is MIXED instead of UNKNOWN if it may roll back a run that was amended and then merged.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cache, cached_property, partial

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.block_arguments import configured_arguments
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.concurrency.retags import is_unbound_retag, without_unbound_values
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.base import choice
from pyengine.client.planning.reverts.base.comparison import (
    edits_every_value,
    is_same_change,
)
from pyengine.client.planning.reverts.base.copy import COPY_PREFIX
from pyengine.client.planning.reverts.base.edits import read_edits
from pyengine.client.planning.reverts.base.plan import BaseBlock, plan_base
from pyengine.client.planning.reverts.last_runs import LastRun
from pyengine.client.planning.reverts.search import Revert, objects_of, only_for
from pyengine.client.planning.reverts.source import hash_name
from pyengine.client.terraform.plan import PlannedChange


class Authorship(Enum):
    """Whose change it is. See the table above."""

    OWN = auto()
    INHERITED = auto()
    MIXED = auto()
    UNKNOWN = auto()


@dataclass(frozen=True)
class Judgement:
    """What the base says about one change of the checkout."""

    origin: Authorship
    # With UNKNOWN: why the base could not be planned.
    obstacle: str | None = None
    # The base's change, if it was planned.
    base_change: PlannedChange | None = None
    # The branch has another text for the block.
    is_edited: bool = False


class Origins:
    """The judgements of one plan. Its rounds share the plans of the base."""

    def __init__(
        self, root: RootModule, variables: Variables, flags: Sequence[str], obstacle: str | None
    ) -> None:
        """`obstacle` says why no cut of this root module can be planned."""
        self._root, self._variables, self._flags = root, variables, flags
        self._obstacle = obstacle
        self._judgements: dict[str, Judgement] = {}
        self._read_edits = cache(partial(read_edits, root, variables))
        # The planned blocks, by the commit of the base.
        self._blocks: defaultdict[str, dict[Node, BaseBlock]] = defaultdict(dict)
        # The runs that were known when those blocks were planned.
        self._run_ids: set[str] = set()

    @cached_property
    def is_on_branch(self) -> bool:
        """Return whether the checkout is more than a commit of the default branch."""
        tree = self._root.work_tree
        return tree is not None and choice.is_on_branch(self._root, self._variables, tree)

    def of(self, address: str) -> Judgement:
        """Return the latest judgement of an object."""
        reason = self._obstacle or "git cannot tell where this branch starts"
        return self._judgements.get(address, Judgement(Authorship.UNKNOWN, reason))

    def without_own(self, reverts: Sequence[Revert]) -> list[Revert]:
        """Leave out the objects whose change was found to be the branch's own."""
        kept = {each for each in objects_of(reverts) if self.of(each).origin is not Authorship.OWN}
        return only_for(kept, reverts)

    def judge(
        self,
        reverts: Sequence[Revert],
        changes: Sequence[PlannedChange],
        others: Sequence[str] = (),
    ) -> None:
        """Judge the changes of the reverts' objects, and of `others`, which have no run."""
        tree = self._root.work_tree
        for address in objects_of(reverts):
            self._judgements.pop(address, None)
        for address in objects_of(each for each in reverts if each.has_stale_submodule):
            self._judgements[address] = Judgement(Authorship.MIXED)
        if tree is None or self._obstacle or not (reverts or others):
            return
        start = choice.find_start(tree, is_branch=self.is_on_branch)
        if start is None:
            return

        # A run with unknown edits may have undone the last commit of the default branch on purpose.
        judged = [
            revert
            for revert in reverts
            if not revert.has_stale_submodule and (revert.is_missing or self.is_on_branch)
        ]
        runs, suspects = [revert.run for revert in judged], objects_of(judged)
        if new_runs := {run.run_id for run in runs} - self._run_ids:
            self._blocks.clear()  # those plans may have seen an earlier state
            self._run_ids |= new_runs

        suspect_changes = [change for change in changes if change.address in suspects]
        bases = choice.choose_bases(self._root, tree, start, runs, suspect_changes)
        self._judge_all(changes, bases | dict.fromkeys(others, choice.Base(start)))
        for run in runs:
            unknown = [each for each in run.addresses if self.of(each).origin is Authorship.UNKNOWN]
            if unknown and _may_roll_back(tree, run, start):
                for address in unknown:
                    self._judgements[address] = replace(self.of(address), origin=Authorship.MIXED)

    def _judge_all(self, changes: Sequence[PlannedChange], bases: dict[str, choice.Base]) -> None:
        by_commit = defaultdict(list)
        for change in changes:
            base = bases.get(change.address)
            if base and base.commit and not change.deposed:
                by_commit[base.commit].append(change)
        for commit, changes_of_commit in by_commit.items():
            self._judge_by(commit, changes_of_commit)

        for address, base in bases.items():
            if not base.can_confirm and self.of(address).origin is not Authorship.OWN:
                self._judgements[address] = replace(self.of(address), origin=Authorship.MIXED)

    def find_superseded(self, changes: Iterable[PlannedChange]) -> set[str]:
        """Return the objects in which the checkout edits every value that the base sets back."""
        configuration = self._root.configuration
        found = set()
        for change in changes:
            base_change = self.of(change.address).base_change
            if base_change is None or change.deposed:
                continue
            arguments: Iterable[str] = ()
            if change.is_managed and change.node in configuration:
                # An unknown value may hide another run's edit, unless it is a mere reference.
                if not all(find_unknown_arguments(self._root, base_change).values()):
                    continue
                arguments = configured_arguments(configuration, change.node)
            if edits_every_value(change, base_change, arguments):
                found.add(change.address)
        return found

    def _judge_by(self, base: str, changes: Sequence[PlannedChange]) -> None:
        root, edits = self._root, self._read_edits(base)
        if edits is None:
            return
        if root.declared_flags and edits.has_project_file:
            unknown = Judgement(Authorship.UNKNOWN, "its .kl.toml may declare other variables")
            self._judgements.update({change.address: unknown for change in changes})
            return

        blocks = self._blocks[base]
        stored = {node_of(change.stored_address) for change in changes}
        if affected := set(filter(edits.may_affect, stored - blocks.keys())):
            blocks |= plan_base(root, self._variables, self._flags, base, affected)
        for change in changes:
            block = blocks.get(node_of(change.stored_address))
            judgement = _compare(root, change, block) if block else Judgement(Authorship.INHERITED)
            self._judgements[change.address] = judgement


def _may_roll_back(tree: WorkTree, run: LastRun, start: str) -> bool:
    """Return whether the branch undoes a line that one of the run's files has got from a merge."""
    if not (run.source and run.base and history.find_contained(tree, [run.base])):
        return False
    return any(
        tree.takes_back_lines(path, run.base, start)
        for path in tree.committed_edits(run.base, start) or ()
        if hash_name(tree, path) in run.source.files
    )


def _compare(root: RootModule, own: PlannedChange, block: BaseBlock) -> Judgement:
    if block.obstacle:
        origin = Authorship.MIXED if block.is_deleted else Authorship.UNKNOWN
        return Judgement(origin, block.obstacle, is_edited=block.is_edited)

    base = block.changes.get(own.stored_address)
    is_stored = not (own.actions == ("create",) or own.is_import)
    if block.is_absent and is_stored:
        base = replace(own, actions=("delete",))
    if base is None or is_unbound_retag(root, base):
        return Judgement(Authorship.OWN)
    if COPY_PREFIX in repr(base.after):
        return Judgement(Authorship.UNKNOWN, "its values contain the path of the checkout")
    is_same = is_same_change(without_unbound_values(root, own), base)
    origin = Authorship.INHERITED if is_same else Authorship.MIXED
    return Judgement(origin, base_change=base, is_edited=block.is_edited)
