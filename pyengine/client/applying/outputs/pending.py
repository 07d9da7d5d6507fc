"""Compute the root outputs that an apply did not write, and name those that kl must give up.

After a successful apply, `compute` plans and applies only those outputs. The server may withhold
them again, so this takes rounds. Nobody reviews these plans. Therefore kl gives up an output if
writing it would change a resource, reveal a secret, or undo another user's edit.

An output's *author* is the run that last wrote it. If that run had the same inputs for the output
(planning/records/run_inputs.py), there is no edit to undo, and the value from the current state is
the right one.
"""

import json
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.applying.outputs.scope import OutputScope, can_take_as_stored
from pyengine.client.applying.saved_plan import Manifest
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.changes import loses_sensitive
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.run_inputs import hash_digests
from pyengine.client.planning.reverts.search import find_missing_runs, objects_of
from pyengine.client.planning.reverts.values import find_losing_outputs
from pyengine.client.planning.rounds.one_round import NATIVE, PlanFailedError, Round
from pyengine.client.planning.scoping.hints import names
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError

# A round is *overtaken* if another apply changes an output's resources before the round writes it.
_MAX_ROUNDS: Final = 20
_SUPERSEDED: Final = "another apply changed it after the plan"
_WOULD_REVERT: Final = "it keeps its stored value, since this checkout would undo a change of it"
_FOREIGN: Final = "it reads what this apply has changed, and this checkout lacks its last edit"
_COINCIDES: Final = "this checkout and another have each changed it to the same value"
_DIFF: Final = re.compile(r"^Changes to Outputs:\n((?:(?: .*)?\n)*)", re.MULTILINE)


class _Unwritten(Struct, frozen=True):
    """The result of kl.unwritten_outputs."""

    skipped: list[str]
    superseded: list[str]
    seen_changed: list[str]
    reading_changes: list[str]
    base_no: int | None


class _Author(Struct, frozen=True):
    """A row of kl.output_authors."""

    address: str
    version_no: int
    run_id: str | None
    # None if the author has recorded no inputs.
    has_same_inputs: bool | None


class PendingOutputs:
    """The outputs of one apply that may be wrong."""

    def __init__(self, root: RootModule) -> None:
        self._root = root
        # The outputs that must still be computed.
        self._pending: set[Node] = set()
        # Those that another apply has changed or deleted since the plan.
        self._superseded: set[Node] = set()
        # The resources whose changes may explain that.
        self._changed: set[Node] = set()
        # The outputs that read a change of this apply, as their authors have declared them.
        self._reading_changes: set[Node] = set()
        self._has_read = False
        # The version that the applied plan has read, if it has a temporary slice.
        self._base_no: int | None = None
        # The blocks whose instances come from the state (scope.py).
        self._as_stored: set[Node] = set()
        # The outputs that will not be written, by reason.
        self._given_up: dict[str, set[Node]] = {}

    def read(self, slice_name: str, apply_id: str | None = None) -> None:
        """Add the outputs that the last write to a slice, by the run `apply_id`, has left wrong."""
        found = msgspec.convert(
            self._root.state.call("unwritten_outputs", slice=slice_name, apply_id=apply_id),
            _Unwritten,
        )
        self._pending |= _nodes([*found.skipped, *found.superseded])
        self._superseded |= _nodes(found.superseded)
        self._changed.update(map(node_of, found.seen_changed))
        self._reading_changes |= _nodes(found.reading_changes)
        if not self._has_read:
            self._has_read, self._base_no = True, found.base_no

    def add(self, outputs: Iterable[str]) -> None:
        """Add the outputs with these names."""
        self._pending |= _nodes(outputs)

    def compute(
        self,
        manifest: Manifest,
        flags: Sequence[str],
        apply: Callable[[Round], bool],
        *,
        is_saved_plan: bool,
    ) -> None:
        """Plan and write the pending outputs, without changing the resources that they read.

        `apply` applies such a plan, and returns whether it has succeeded.
        """
        if not (self._pending or self._reading_changes):
            return
        root = self._root
        self._drop_unaffected(manifest)
        digests = hash_digests(root, self._pending | self._reading_changes, flags)
        self._give_up(self._find_foreign(digests, flags), _FOREIGN)
        if is_saved_plan:  # other files or variables would give values that nobody reviewed
            saved = {(address, inputs.digest) for address, inputs in manifest.inputs.items()}
            differing = {node_of(address) for address, _ in digests.items() - saved}
            self._give_up(
                differing & self._pending, "its files or variables may differ from the saved plan's"
            )

        self._as_stored = can_take_as_stored(root.configuration, map(node_of, manifest.hidden))
        plain_flags = terraform_flags.without(flags, *terraform_flags.JSON_OUTPUT, "-no-color")
        for _ in range(_MAX_ROUNDS):
            authors = self._read_authors(self._pending, digests)
            self._give_up(self._find_edited(authors), _SUPERSEDED)
            if not self._pending:
                return
            outputs = self._choose_outputs()
            last = self._plan(outputs, ["-no-color", *plain_flags], manifest)
            if last and self._is_safe(last, outputs, flags, manifest, digests):
                if last.has_changes and not apply(last):
                    return
                self._pending -= outputs
                self._superseded -= outputs
                if last.cut and last.has_changes:
                    self.read(last.run.name)  # the server may have withheld some again
                self._report_written(last)

    def give_up_all(self, manifest: Manifest, cause: KilolockError) -> None:
        """Give up all outputs that may be wrong, after an error that keeps kl from finding out."""
        doubtful = self._pending | self._reading_changes
        if manifest.lane == NATIVE and not self._has_read:
            changed = set(map(node_of, manifest.blocks))
            readers = self._root.dependents.reach(changed, through_resources=True)
            doubtful.update(filter(is_root_output, changed.union(readers)))
        reason = "the token expired" if cause.code == "unauthenticated" else "a request failed"
        self._give_up(doubtful, f"{reason} before kl could check it")

    def report(self, variable_flags: Sequence[str] = ()) -> set[Node]:
        """Report the outputs that were not written, and return those that may not lag."""
        reporter, lagging = self._root.reporter, self._root.settings.lagging_outputs
        self._give_up(set(self._pending), "the apply failed or was overtaken")
        for reason, outputs in self._given_up.items():
            reporter.notice(f"possibly not up to date: {names(outputs)} ({reason})")
        if self._given_up:
            command = " ".join([self._root.command("apply", "-changed"), *variable_flags])
            reporter.notice(
                f"to write these outputs, run in a checkout that has all applied edits: {command}"
            )
        return set().union(*self._given_up.values()) - _nodes(lagging)

    def _drop_unaffected(self, manifest: Manifest) -> None:
        """Leave a colleague's later value alone if this apply has changed nothing about it."""
        configuration = self._root.configuration
        changed = set(map(node_of, manifest.blocks))
        for output in self._superseded - self._reading_changes - changed:
            if output in configuration and configuration.closure([output]).isdisjoint(changed):
                self._pending.discard(output)

    def _find_foreign(self, digests: dict[str, str], flags: Sequence[str]) -> set[Node]:
        """Return the outputs that this apply has outdated, and that only a colleague can compute.

        An author with other inputs may also be older than this checkout, which then decides.
        """
        root = self._root
        authors = self._read_authors(self._reading_changes - self._pending, digests)
        self._reading_changes = set()
        differing = {node for node, author in authors.items() if not author.has_same_inputs}
        later = {node for node in differing if self._is_after_plan(authors[node])}
        if earlier := differing - later:
            reverts = find_missing_runs(root, Variables(root.directory, flags), blocks=earlier)
            return later | set(map(node_of, objects_of(reverts)))
        return later

    def _read_authors(self, outputs: set[Node], digests: dict[str, str]) -> dict[Node, _Author]:
        if not outputs:
            return {}
        state = self._root.state
        wanted = {show(output): digests.get(show(output), "") for output in outputs}
        rows = state.call("output_authors", digests=wanted, slice=state.slice_name)
        return {node_of(row.address): row for row in msgspec.convert(rows, list[_Author])}

    def _is_after_plan(self, author: _Author) -> bool:
        return self._base_no is not None and author.version_no > self._base_no

    def _find_edited(self, authors: dict[Node, _Author]) -> set[Node]:
        """Return the superseded outputs whose author has probably had a newer configuration."""
        configuration = self._root.configuration
        edited = set()
        for output in self._superseded & self._pending:
            has_same_inputs = authors[output].has_same_inputs if output in authors else None
            if has_same_inputs is None and output in configuration:
                # As for plain Terraform, only a change of its resources can explain the new value.
                has_same_inputs = not configuration.closure([output]).isdisjoint(self._changed)
            if not has_same_inputs:
                edited.add(output)
        return edited

    def _choose_outputs(self) -> set[Node]:
        """Return the outputs for the next round. Targets would drop one that reads no resource."""
        readers = {output for output in self._pending if self._needs(output) & self._as_stored}
        return readers or set(self._pending)

    def _needs(self, output: Node) -> set[Node]:
        configuration = self._root.configuration
        return configuration.closure([output]) if output in configuration else set()

    def _plan(self, outputs: set[Node], flags: Sequence[str], manifest: Manifest) -> Round | None:
        """Plan only some outputs. If that fails, give up at least one, or prepare another way."""
        root = self._root
        strategy = None
        try:
            strategy = OutputScope(root, outputs, flags, manifest.hidden, self._as_stored)
            last = Planner(root, quiet=True).plan(strategy)
        except (KilolockError, PlanFailedError):
            changing = strategy.stuck if strategy else set()
        else:
            changing = {change.node for change in last.plan.managed}
            # After a cut, a plan of the real directory would need a wider lock than the apply had.
            has_same_lane = last.lane == manifest.lane
            is_complete = all(each in last.plan.evaluated for each in strategy.scope.nodes)
            if has_same_lane and is_complete and not (changing or last.plan.invocations):
                return last

        if keyed := can_take_as_stored(root.configuration, changing) - self._as_stored:
            self._as_stored |= keyed
            return None
        changing = root.statements.connected(changing)
        for output in sorted(outputs):
            if reads := self._needs(output) & changing:
                self._give_up({output}, f"this checkout would also change {names(reads)}")
        if outputs <= self._pending:  # no single output is to blame
            self._give_up(outputs, "it cannot be planned on its own")
        return None

    def _is_safe(
        self,
        last: Round,
        outputs: set[Node],
        flags: Sequence[str],
        manifest: Manifest,
        digests: dict[str, str],
    ) -> bool:
        """Give up the outputs that a plan must not write. Return whether there were none."""
        self._give_up(self._find_exposed(last), "it is sensitive only in the state")
        self._give_up(self._find_losing(last, flags, manifest, digests), _WOULD_REVERT)
        unchanged = outputs - {change.node for change in last.plan.changes}
        self._give_up(self._find_coinciding(unchanged, manifest, digests), _COINCIDES)
        return outputs <= self._pending

    def _find_coinciding(
        self, unchanged: set[Node], manifest: Manifest, digests: dict[str, str]
    ) -> set[Node]:
        """Return the outputs that only seem right, like a count that two branches have raised."""
        equal = _nodes(manifest.equal_outputs)
        edited = unchanged & equal.union(map(node_of, manifest.blocks))
        return {
            output
            for output, author in self._read_authors(edited, digests).items()
            if author.has_same_inputs is False and (output in equal or self._is_after_plan(author))
        }

    def _find_losing(
        self, last: Round, flags: Sequence[str], manifest: Manifest, digests: dict[str, str]
    ) -> set[Node]:
        """Return the outputs that would lose a change which this checkout lacks."""
        changes = [change for change in last.plan.changes if change.node in self._pending]
        authors = self._read_authors({change.node for change in changes}, digests)
        # With the same inputs, a value is still wrong if the plan has not seen all objects.
        hidden = set(map(node_of, last.options.hidden))
        settled = {
            output
            for output, author in authors.items()
            if author.has_same_inputs and hidden.isdisjoint(self._needs(output))
        }
        later_runs = [
            author.run_id
            for author in authors.values()
            if author.run_id and author.has_same_inputs is False and self._is_after_plan(author)
        ]
        doubtful = [change for change in changes if change.node not in settled]
        runs = [*later_runs, *(manifest.skipped_runs or ())]
        return find_losing_outputs(self._root, flags, doubtful, runs)

    def _find_exposed(self, last: Round) -> set[Node]:
        """Return the outputs that would lose `sensitive`, which needs a reviewed plan."""
        root, plan = self._root, last.plan
        if last.cut is None:
            return {change.node for change in plan.changes if loses_sensitive(root, plan, change)}
        stored = root.state.call("read_outputs", slice=last.run.name)
        sensitive = [name for name in stored if stored[name]["sensitive"]]
        for found in root.state.call("list_slices", slice=last.run.name):
            sensitive += found["removed_sensitive"]
        return {
            node
            for node in _nodes(sensitive)
            if node in root.configuration and root.configuration.fact(node, "sensitive") != "true"
        }

    def _give_up(self, outputs: set[Node], reason: str) -> None:
        if outputs:
            self._given_up.setdefault(reason, set()).update(outputs)
            self._pending -= outputs

    def _report_written(self, last: Round) -> None:
        """Show Terraform's diff, since the plan that the user saw did not have these values."""
        changed = {change.node for change in last.plan.changes if is_root_output(change.node)}
        if written := changed.difference(self._pending, *self._given_up.values()):
            self._root.reporter.notice(
                f"updated from this checkout after the apply: {names(written)}"
            )
            for diff in _DIFF.findall(last.output.decode(errors="replace")):
                for line in diff.rstrip().splitlines():
                    self._root.reporter.notice(line)


def advise_lagging(root: RootModule, unwritten: Iterable[Node]) -> str:
    """Return the line of .kl.toml with which some unwritten outputs would not fail an apply."""
    entries = [*root.settings.lagging_outputs, *sorted(output.name for output in unwritten)]
    return (
        "if these outputs may keep their stored values until the merge, set in .kl.toml:"
        f" lagging_outputs = {json.dumps(entries, ensure_ascii=False)}"
    )


def _nodes(outputs: Iterable[str]) -> set[Node]:
    return set(map(Node.root_output, outputs))
