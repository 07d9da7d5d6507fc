"""Bind the values that a review cannot compare, through the inputs (inputs.py) that reach them.

These depend on their inputs:

- An argument with an unknown part, and a changed output with one.
- Other changed outputs, provisioners and actions. Only their variables count, because an output
  such as the caller's role differs in every job.
- A masked argument whose digest differs because of a *free* input: a secret, unless the plan had
  -bind-secrets, or one in `unbound_attributes`. So a new password does not free the tag beside it.

A data source is an input by its results. It stands for the inputs of its own arguments if the
review has no results, if it returns another free secret, or if it only composes a document of a
free input.

The plan records a digest of each input that may matter (`record`). The apply has the same files, so
it can follow the references again (`compare`).
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Final

import msgspec

from pyengine._workflows.configuration.addresses import Node, node_of
from pyengine._workflows.configuration.graph import ALL, Configuration
from pyengine._workflows.configuration.secret_flow import is_login
from pyengine._workflows.configuration.value_flow import FileRead, Part, Read, Reads, ValueFlow
from pyengine._workflows.planning.summary import ChangeRecord
from pyengine._workflows.planning.values.diff import ChangeValues
from pyengine._workflows.planning.values.masking import COMPOSING, PlanValues
from pyengine._workflows.policies.plan_json import Json
from pyengine._workflows.policies.plans import true_paths
from pyengine._workflows.roots.outcome import BoundInput
from pyengine._workflows.roots.reviewing.digests import count_filled, keyed_hash
from pyengine._workflows.roots.reviewing.inputs import Input, PlanInputs

_encode: Final = msgspec.json.Encoder(order="sorted").encode
# By the kind of a block, the members that take effect although a review shows no values of them.
_COMMANDS: Final = {
    "resource": ("provisioner", "connection"),
    "output": ("value",),
    "action": ("config",),
}
# An entry for an argument also leads into its copies, as in unreviewed_values.sql.
_ORIGINALS: Final = {"tags_all": "tags", "terraform_labels": "labels", "effective_labels": "labels"}


@dataclass(frozen=True)
class Differences:
    """The names of a review's inputs, and of those that differ in its apply."""

    recorded: set[str]
    bound: set[str] = field(default_factory=set)
    free: set[str] = field(default_factory=set)
    # The secrets that have lost a value.
    emptied: set[str] = field(default_factory=set)


class ReviewInputs:
    """The inputs that reach the changes of a review, with their values in one plan."""

    def __init__(
        self,
        configuration: Configuration,
        planned: PlanValues,
        changes: Iterable[ChangeRecord],
        values: Iterable[ChangeValues],
        unbound: Sequence[str],
    ) -> None:
        self._configuration, self._unbound = configuration, unbound
        self._flow = ValueFlow(configuration)
        self._inputs = PlanInputs(configuration, planned)
        self._look_up, self._reads = cache(self._inputs.of), cache(self._find_reads)
        # What the unknown values read, the masked ones with a digest, and all the rest.
        self._unknown: Reads = set()
        self._masked: Reads = set()
        self._commands: Reads = set()

        for entry in values:
            block = node_of(entry.address)
            for name in entry.hidden_attributes() if block.kind == "resource" else ():
                if name in entry.digests:
                    self._masked |= self._reads_of_masked(block, name)
                else:
                    self._unknown |= self._reads(block, name)
        for change in changes:
            block = node_of(change.address)
            output = planned.plan_json.output_changes.get(block.name)
            if block.kind == "output" and output and list(true_paths(output.after_unknown)):
                self._unknown |= self._reads(block, "value")
            elif block.kind != "resource" or "create" in change.actions:
                for name in _COMMANDS.get(block.kind, ()):
                    self._commands |= self._reads(block, name)

    def record(self, key: bytes, *, binds_secrets: bool) -> dict[str, BoundInput]:
        """Return the inputs for a review file."""
        inputs = self._collect(self._unknown | self._masked)
        commands = self._collect(self._commands)
        inputs |= {name: commands[name] for name in filter(is_variable, commands)}

        recorded = {}
        for name, found in sorted(inputs.items()):
            is_secret = found.is_secret and not self._is_listed(name)
            recorded[name] = BoundInput(
                _digest_of(key, name, found),
                is_free=self._is_listed(name) or (is_secret and not binds_secrets),
                filled=count_filled(found.value) if is_secret else 0,
            )
        return recorded

    def compare(self, key: bytes, reviewed: Mapping[str, BoundInput]) -> Differences:
        """Return how the inputs of an apply differ from the recorded ones."""
        current = self._collect(self._unknown | self._masked | self._commands)
        differences = Differences(set(reviewed))
        for name, bound in reviewed.items():
            found = current.get(name, Input(None))
            if _digest_of(key, name, found) != bound.digest:
                (differences.free if bound.is_free else differences.bound).add(name)
                if count_filled(found.value) < bound.filled:
                    differences.emptied.add(name)
        return differences

    def is_excused(self, block: Node, name: str, differences: Differences) -> bool:
        """Return whether something free explains another digest of a masked attribute."""
        names = {name, _ORIGINALS.get(name)}
        has_entry = any(path.partition(".")[0] in names for path in self._omitted(block))
        return has_entry or self._is_freed(self._reads_of_masked(block, name), differences)

    def find_causes(self, masked: Iterable[tuple[Node, str]], differences: Differences) -> set[str]:
        """Return the bound inputs that differ, and reach these or any value without a digest."""
        seen = self._unknown.union(self._commands, *(self._reads(*place) for place in masked))
        todo, causes = list(seen), set()
        while todo:
            read = todo.pop()
            start = self._inputs.name_of(read)
            recorded = {name for name in differences.recorded if _is_within(name, start)}
            source = read.node if isinstance(read, Read) and read.node.kind == "data" else None
            behind = self._behind(read) if source else set()
            if source and source.type.endswith(COMPOSING) and self._is_freed(behind, differences):
                recorded = set()
            causes |= recorded & differences.bound
            has_other_secret = not all(map(self._is_listed, recorded & differences.free))
            if has_other_secret or not recorded:
                todo += behind - seen
                seen |= behind
        return causes

    def _is_listed(self, name: str) -> bool:
        """The entry "data" is an argument of a Kubernetes secret."""
        return any(_is_within(name, entry) for entry in self._unbound if entry != "data")

    def _is_freed(self, reads: Reads, differences: Differences) -> bool:
        return not differences.free.isdisjoint(self._collect(reads))

    def _collect(self, reads: Reads) -> dict[str, Input]:
        """Return the inputs of some reads, and all those behind them."""
        inputs: dict[str, Input] = {}
        todo, seen = list(reads), set(reads)
        while todo:
            read = todo.pop()
            inputs |= self._look_up(read)
            todo += self._behind(read) - seen
            seen |= self._behind(read)
        return inputs

    def _behind(self, read: Read | FileRead) -> Reads:
        """Return the reads of a data source's arguments, or of the one that a resource returns."""
        if isinstance(read, FileRead) or not read.node.is_object or is_login(read.node):
            return set()
        is_one_argument = read.node.kind == "resource" and read.path
        return self._reads(read.node, read.path[0] if is_one_argument else ALL)

    def _reads_of_masked(self, block: Node, name: str) -> Reads:
        """A provider may compute an attribute that is no argument from any argument."""
        return self._reads(block, name if self._is_argument(block, name) else ALL)

    def _find_reads(self, block: Node, name: str) -> Reads:
        """Return what one member of a block reads, or all its arguments for ALL."""
        if block not in self._configuration:
            return set()
        names = self._flow.arguments(block) if name == ALL else [name]
        parts = {name: Part((), self._omitted(block)).below(name) for name in names}
        wanted = [Part((name,), part.omitted) for name, part in parts.items() if part]
        return set().union(*(self._flow.reads(block, part) for part in wanted))

    def _is_argument(self, block: Node, name: str) -> bool:
        return block in self._configuration and bool(self._flow.arguments(block) & {name, ALL})

    def _omitted(self, block: Node) -> frozenset[str]:
        paths = self._unbound if block.is_object else ()
        return frozenset(path.removeprefix(f"{block.type}.") for path in paths)


def is_variable(name: str) -> bool:
    """Return whether an input is a root variable."""
    return name.startswith("var.")


def _digest_of(key: bytes, name: str, found: Input) -> str:
    return keyed_hash(key, "input", name, _encode(_as_strings(found.value)).decode())[:32]


def _as_strings(value: Json) -> Json:
    """A plan has a variable as it was given: true by its default, but "true" by TF_VAR_NAME."""
    if isinstance(value, dict):
        return {key: _as_strings(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return list(map(_as_strings, value))
    if isinstance(value, bool):
        return "true" if value else "false"
    return None if value is None else str(value)


def _is_within(name: str, start: str) -> bool:
    return name == start or (name.startswith(f"{start}.") and not start.startswith("file:"))
