"""Bind the values that a review cannot compare, through the inputs (inputs.py) that reach them.

These depend on their inputs:

- An argument with an unknown part, and a changed output with one.
- Other changed outputs, provisioners and actions. Only their variables count, because an output
  such as the caller's role differs in every job.
- A masked argument whose digest differs because of a *free* input: a secret, unless the plan had
  -bind-secrets, or one in `unbound_attributes`. So a new password does not free the tag beside it.

A data source is an input by its results. If the review has none, or a free input explains other
ones, it stands for the inputs of its own arguments.

The plan records a digest of each input that may matter (`record`). The apply has the same files, so
it can follow the references again (`InputComparison`).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Final

import msgspec

from cli.configuration.addresses import Node, node_of
from cli.configuration.graph import ALL, Configuration
from cli.configuration.remote_states import is_remote_state
from cli.configuration.value_flow import FileRead, Read, Reads, ValueFlow
from cli.planning.summary import ChangeRecord
from cli.planning.values.diff import ChangeValues
from cli.planning.values.masking import PlanValues
from cli.policies.plan_json import Json
from cli.policies.plans import true_paths
from cli.roots.outcome import BoundInput
from cli.roots.reviewing.digests import count_filled, keyed_hash
from cli.roots.reviewing.inputs import Input, PlanInputs

_encode: Final = msgspec.json.Encoder(order="sorted").encode


class InputFlow:
    """The inputs that reach the changes of a review, with their values in one plan."""

    def __init__(
        self, configuration: Configuration, planned: PlanValues, unbound: Sequence[str]
    ) -> None:
        self._configuration, self._unbound = configuration, unbound
        self._flow = ValueFlow(configuration)
        self._inputs = PlanInputs(configuration, planned)
        self._output_changes = planned.plan_json.output_changes
        self.of = cache(self._inputs.of)
        self.name_of = self._inputs.name_of
        self.reads = cache(self._reads)

    def record(
        self,
        key: bytes,
        changes: Iterable[ChangeRecord],
        values: Iterable[ChangeValues],
        *,
        binds_secrets: bool,
    ) -> dict[str, BoundInput]:
        """Return the inputs for a review file."""
        reads: Reads = set()
        for block, name, has_digest in hidden_attributes(values):
            reads |= self.reads_of_masked(block, name) if has_digest else self.reads(block, name)
        commands: Reads = set()
        for block, name in commands_of(changes):
            output = self._output_changes.get(block.name) if block.kind == "output" else None
            is_unknown = output and any(True for _ in true_paths(output.after_unknown))
            (reads if is_unknown else commands).update(self.reads(block, name))

        inputs = self.collect(reads)
        inputs |= {
            name: found for name, found in self.collect(commands).items() if is_variable(name)
        }
        return {
            name: BoundInput(
                digest_of(key, name, found),
                is_free=(found.is_secret and not binds_secrets) or self._is_listed(name),
                filled=count_filled(found.value) if found.is_secret else 0,
            )
            for name, found in sorted(inputs.items())
        }

    def collect(self, reads: Reads) -> dict[str, Input]:
        """Return the inputs of some reads, and all those behind them."""
        inputs: dict[str, Input] = {}
        todo, seen = list(reads), set(reads)
        while todo:
            read = todo.pop()
            inputs |= self.of(read)
            todo += self.behind(read) - seen
            seen.update(todo)
        return inputs

    def behind(self, read: Read | FileRead) -> Reads:
        """Return the reads of a data source's arguments, or of the one that a resource returns.

        The arguments of a remote state only say how to connect, like those of a provider.
        """
        if isinstance(read, FileRead) or not read.node.is_object or is_remote_state(read.node):
            return set()
        is_one_argument = read.node.kind == "resource" and read.path
        return self.reads(read.node, read.path[0] if is_one_argument else ALL)

    def reads_of_masked(self, block: Node, name: str) -> Reads:
        """A provider may compute an attribute that is no argument from any argument."""
        return self.reads(block, name if self._is_argument(block, name) else ALL)

    def has_entry(self, block: Node, name: str) -> bool:
        """Return whether `unbound_attributes` may free a part of an attribute."""
        omitted = self._omitted(block)
        if not self._is_argument(block, name):  # such as tags_all
            return not all(map(_names_input, omitted))
        return any(path.partition(".")[0] == name for path in omitted)

    def _reads(self, block: Node, name: str) -> Reads:
        """Return what one member of a block reads, or all its arguments for ALL."""
        if block not in self._configuration:
            return set()
        names = self._flow.arguments(block) if name == ALL else [name]
        return self._flow.reads(block, names, self._omitted(block))

    def _is_argument(self, block: Node, name: str) -> bool:
        return block in self._configuration and bool(self._flow.arguments(block) & {name, ALL})

    def _omitted(self, block: Node) -> frozenset[str]:
        paths = self._unbound if block.is_object else ()
        return frozenset(path.removeprefix(f"{block.type}.") for path in paths)

    def _is_listed(self, name: str) -> bool:
        return any(_is_within(name, entry) for entry in self._unbound if _names_input(entry))


class InputComparison:
    """The differences between the inputs of an apply and the reviewed ones."""

    def __init__(
        self,
        flow: InputFlow,
        key: bytes,
        changes: Iterable[ChangeRecord],
        values: Iterable[ChangeValues],
        reviewed: Mapping[str, BoundInput],
    ) -> None:
        self._flow, self._reviewed = flow, reviewed
        # The reads that are bound in any case.
        self._required: Reads = set()
        masked: Reads = set()
        for block, name in commands_of(changes):
            self._required |= flow.reads(block, name)
        for block, name, has_digest in hidden_attributes(values):
            if has_digest:
                masked |= flow.reads_of_masked(block, name)
            else:
                self._required |= flow.reads(block, name)

        current = flow.collect(self._required | masked)
        differing = {}
        for name, bound in reviewed.items():
            found = current.get(name, Input(None))
            if digest_of(key, name, found) != bound.digest:
                differing[name] = found
        self._differing = differing.keys()
        # The free inputs that differ, and the secret ones that have lost a value.
        self.freed = sorted(name for name in differing if reviewed[name].is_free)
        self.emptied = sorted(
            name
            for name in differing
            if count_filled(differing[name].value) < reviewed[name].filled
        )

    def excuse(self, block: Node, name: str) -> bool:
        """Bind a masked attribute by its other inputs, if something free explains its digest."""
        flow = self._flow
        is_excused = flow.has_entry(block, name) or self._is_freed(
            flow.reads_of_masked(block, name)
        )
        if is_excused:
            self._required |= flow.reads(block, name)
        return is_excused

    def causes(self, block: Node, name: str) -> list[str]:
        """Return the bound inputs of a masked attribute that differ."""
        return self._violations(self._flow.reads_of_masked(block, name))

    def violations(self) -> list[str]:
        """Return the bound inputs that differ. Call `excuse` for each differing digest first."""
        return self._violations(self._required)

    def _violations(self, reads: Reads) -> list[str]:
        found = set()
        todo, seen = list(reads), set(reads)
        while todo:
            read = todo.pop()
            start = self._flow.name_of(read)
            recorded = {name for name in self._reviewed if _is_within(name, start)}
            differing = recorded & self._differing
            is_data = isinstance(read, Read) and read.node.kind == "data"
            behind = self._flow.behind(read) if is_data else set()
            if behind and (not recorded or (differing and self._is_freed(behind))):
                todo += behind - seen
                seen |= behind
            else:
                found |= differing
        return sorted(found.difference(self.freed))

    def _is_freed(self, reads: Reads) -> bool:
        return bool(self.freed) and not self._flow.collect(reads).keys().isdisjoint(self.freed)


def hidden_attributes(values: Iterable[ChangeValues]) -> set[tuple[Node, str, bool]]:
    """Return the attributes of resources with an unknown or masked part, and if it has a digest."""
    found = set()
    for entry in values:
        block = node_of(entry.address)
        if block.kind == "resource":
            found |= {(block, name, name in entry.digests) for name in entry.hidden_attributes()}
    return found


def commands_of(changes: Iterable[ChangeRecord]) -> Iterator[tuple[Node, str]]:
    """Yield the blocks and their members that take effect, although a review shows no values."""
    for change in changes:
        if change.kind == "output":
            yield node_of(change.address), "value"
        elif change.kind == "action":
            yield node_of(change.address), "config"
        elif "create" in change.actions:
            yield node_of(change.address), "provisioner"


def is_variable(name: str) -> bool:
    """Return whether an input is a root variable."""
    return name.startswith("var.")


def digest_of(key: bytes, name: str, found: Input) -> str:
    """Return the HMAC of an input."""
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


def _names_input(entry: str) -> bool:
    """A Kubernetes secret has an argument `data`, but the name of a data source has three parts."""
    is_data_source = entry.startswith(("data.", "module.")) and entry.count(".") > 1
    return is_data_source or entry.startswith(("var.", "file:"))


def _is_within(name: str, start: str) -> bool:
    return name == start or (name.startswith(f"{start}.") and not start.startswith("file:"))
