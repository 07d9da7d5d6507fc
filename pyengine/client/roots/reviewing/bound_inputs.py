"""Bind the values that a review cannot compare, through the inputs (inputs.py) that reach them.

These depend on their inputs:

- An argument with an unknown part.
- Changed outputs, provisioners and actions, of which a review shows no values.
- Provider blocks and write-only arguments (hidden_arguments.py), of which a plan has no values.
- A masked argument whose digest differs because of a *free* input: one in `unbound_attributes`, or
  a secret with -bind-secrets=false. So a new password does not free the tag beside it.

A data source is an input by its results. It stands for the inputs of its own arguments if the
review has no results, if it returns another free secret or a provider's credentials, or if it only
composes a document of a free input. An ephemeral resource always does. So does the argument of a
resource whose reviewed change is made already, because another run may have stored another value.

The plan records a digest of each input that may matter (`record`). The apply has the same files, so
it can follow the references again (`compare`). free_inputs.py names what has no digest.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Final

import msgspec

from pyengine.client.configuration.graph.bodies import provisioned_actions, read_body
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.remote_states import is_remote_state
from pyengine.client.configuration.graph.secret_flow import is_login
from pyengine.client.configuration.graph.value_flow import (
    AnyRead,
    FileRead,
    Read,
    Reads,
    Untraced,
    ValueFlow,
)
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.values.diff import ChangeValues
from pyengine.client.planning.values.masking import COMPOSING, PlanValues
from pyengine.client.policies.plan_json import Json
from pyengine.client.policies.plans import is_change
from pyengine.client.roots.outcome import BoundInput
from pyengine.client.roots.reviewing.digests import count_filled, keyed_hash
from pyengine.client.roots.reviewing.hidden_arguments import Argument
from pyengine.client.roots.reviewing.inputs import Input, PlanInputs, is_listed, starts_of
from pyengine.client.roots.reviewing.provider_inputs import read_provider

_encode: Final = msgspec.json.Encoder(order="sorted").encode
# By the kind of a block, the members that take effect although a review shows no values of them.
_UNSHOWN: Final = {
    "resource": ("provisioner", "connection"),
    "removed": ("provisioner", "connection"),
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

    def within(self, start: str) -> set[str]:
        """Return the recorded input with a name, and those below that name."""
        return self._by_start.get(start, set())

    @cached_property
    def _by_start(self) -> dict[str, set[str]]:
        found = defaultdict(set)
        for name in self.recorded:
            for start in starts_of(name):
                found[start].add(name)
        return found


class ReviewInputs:
    """The inputs that reach the changes of a review, with their values in one plan."""

    def __init__(
        self,
        module: RootModule,
        variables: Variables,
        planned: PlanValues,
        changes: Sequence[ChangeRecord],
        values: Iterable[ChangeValues],
        hidden_arguments: Iterable[Argument],
        unbound: Sequence[str],
        *,
        reads_schemas: bool = False,
    ) -> None:
        """`reads_schemas` is for `record`, which decides what a provider's credentials are."""
        self._binary = module.binary if reads_schemas else None
        self._module, self._configuration, self._unbound = module, module.configuration, unbound
        self._flow, self._variables = ValueFlow(self._configuration), variables
        self.of_plan = PlanInputs(self._configuration, variables, planned, changes, unbound)
        self._look_up, self.reads = cache(self.of_plan.of), cache(self._find_reads)
        # What the values without a digest read, and the masked attributes that have one.
        self._unknown: Reads = set()
        self._masked: set[tuple[Node, str]] = set()
        # The results of data sources with which providers log in.
        self.credentials: Reads = set()
        self._outputs: list[Node] = []
        self._applied = _find_applied(changes, planned)

        if self._configuration.unreadable:  # any variable may reach any argument
            self._unknown = {Read(Node("", f"var.{name}")) for name in planned.plan_json.variables}
            return
        for block, name in hidden_arguments:
            is_provider = block.kind == "provider"
            self._unknown |= self._add_provider(block) if is_provider else self.reads(block, name)
        for entry in values:
            block = node_of(entry.address)
            for name in entry.hidden_attributes() if block.kind == "resource" else ():
                if name in entry.digests:
                    self._masked.add((block, name))
                else:
                    self._unknown |= self.reads(block, name)
        self._unknown |= self._reads_of_unshown(changes)
        self._outputs = [node_of(change.address) for change in changes if change.kind == "output"]

    def record(self, key: bytes, *, binds_secrets: bool) -> dict[str, BoundInput]:
        """Return the inputs for a review file."""
        recorded = {}
        for name, found in sorted(self._collect(self._all_reads()).items()):
            is_secret = found.is_secret and not self.is_listed(name)
            recorded[name] = BoundInput(
                _digest_of(key, name, found),
                is_free=self.is_listed(name) or (is_secret and not binds_secrets),
                filled=count_filled(found.value) if is_secret else 0,
            )
        return recorded

    def compare(self, key: bytes, reviewed: Mapping[str, BoundInput]) -> Differences:
        """Return how the inputs of an apply differ from the recorded ones."""
        current = self._collect(self._all_reads())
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
        causes = set()
        for _, recorded in self._trace(masked, differences):
            causes |= recorded & differences.bound
        return causes

    def reaching_outputs(self) -> set[str]:
        """Return the inputs of the changed outputs, on which other roots may rely."""
        return set(self._collect(set().union(*map(self._reads_of_members, self._outputs))))

    def find_deciding(self, recorded: Mapping[str, BoundInput]) -> Reads:
        """Return the reads for which no digest of a value vouches, if every free input differs."""
        free = {name for name, bound in recorded.items() if bound.is_free}
        differences = Differences(set(recorded), free=free)
        excused = [place for place in self._masked if self.is_excused(*place, differences)]
        return {read for read, _ in self._trace(excused, differences)}

    def is_from_other_runs(self, block: Node, name: str) -> bool:
        """Return whether an attribute reads what runs have stored, and nothing that a job sets."""
        reads = self._with_behind(self.reads(block, name))
        return any(map(_is_stored, reads)) and not any(map(self._may_be_set_by_job, reads))

    def are_from_other_runs(self, names: Iterable[str]) -> bool:
        """Return whether one of these inputs is an upstream output, or a part of a resource."""
        reads = self._with_behind(self._all_reads())
        stored = {self.of_plan.name_of(read) for read in reads if _is_stored(read)}
        return any(not stored.isdisjoint(starts_of(name)) for name in names)

    def is_listed(self, name: str) -> bool:
        """Return whether `unbound_attributes` has an input."""
        return is_listed(name, self._unbound)

    def _may_be_set_by_job(self, read: AnyRead) -> bool:
        """Return whether two jobs can read other values with the same configuration and states."""
        if isinstance(read, Read) and read.node.kind == "var":
            return not read.node.module and self._variables.is_given(read.node.name)
        return not _is_stored(read)

    def _add_provider(self, provider: Node) -> Reads:
        """Record a provider's credentials. Return the reads of its settings, and of theirs."""
        settings, credentials = read_provider(
            self._configuration, self._flow, provider, self._unbound, self._binary
        )
        self.credentials |= credentials
        return settings.union(*map(self._behind, credentials))

    def _trace(
        self, masked: Iterable[tuple[Node, str]], differences: Differences
    ) -> Iterator[tuple[AnyRead, set[str]]]:
        """Yield the reads of these and of all values without a digest, each with its inputs."""
        seen = self._unknown.union(*(self.reads(*place) for place in masked))
        todo = list(seen)
        while todo:
            read = todo.pop()
            recorded = differences.within(self.of_plan.name_of(read))
            source = read.node if isinstance(read, Read) and read.node.kind == "data" else None
            is_applied = isinstance(read, Read) and read.node in self._applied
            has_arguments = source or is_applied or isinstance(read, Untraced)
            behind = self._behind(read) if has_arguments else set()
            if source and source.type.endswith(COMPOSING) and self._is_freed(behind, differences):
                recorded = set()
            yield read, recorded
            has_other_secret = not all(map(self.is_listed, recorded & differences.free))
            if has_other_secret or is_applied or not recorded:
                todo += behind - seen
                seen |= behind

    def _reads_of_unshown(self, changes: Sequence[ChangeRecord]) -> Reads:
        """Return the reads of the outputs, provisioners and actions of some changes."""
        destroyed = {node_of(change.address) for change in changes if change.destroys}
        # These include the `removed` blocks, which may have provisioners.
        running = self._module.statements.about(destroyed)
        for change in changes:
            if change.kind == "output" and change.actions == ("delete",):
                continue
            if change.kind != "resource" or "create" in change.actions:
                running.add(node_of(change.address))
        reads = set().union(*map(self._reads_of_members, running))
        return reads.union(*map(self._reads_on_destroy, destroyed - running))

    def _reads_of_members(self, block: Node) -> Reads:
        return set().union(*(self.reads(block, name) for name in _UNSHOWN.get(block.kind, ())))

    def _reads_on_destroy(self, block: Node) -> Reads:
        """A destroy-time provisioner may refer to no other item, but it may call a function."""
        if "delete" not in provisioned_actions(read_body(self._configuration, block)):
            return set()
        reads: Reads = set()
        for read in self._reads_of_members(block):
            if isinstance(read, FileRead) and read.item == block:
                # The configuration may lack the destroyed instance, so no path can be evaluated.
                reads.add(read._replace(expression=""))
            elif isinstance(read, Untraced) and not read.is_ephemeral:
                reads.add(read)
        return reads

    def _is_freed(self, reads: Reads, differences: Differences) -> bool:
        return bool(differences.free) and not differences.free.isdisjoint(self._collect(reads))

    def _all_reads(self) -> Reads:
        masked = (self._reads_of_masked(*place) for place in self._masked)
        return self._unknown.union(*masked)

    def _collect(self, reads: Reads) -> dict[str, Input]:
        """Return the inputs of some reads, and all those behind them."""
        inputs: dict[str, Input] = {}
        for read in self._with_behind(reads):
            inputs |= self._look_up(read)
        return inputs

    def _with_behind(self, reads: Reads) -> Reads:
        todo, seen = list(reads), set(reads)
        while todo:
            behind = self._behind(todo.pop())
            todo += behind - seen
            seen |= behind
        return seen

    def _behind(self, read: AnyRead) -> Reads:
        """Return the reads of a data source's arguments, or of the one that a resource returns."""
        if isinstance(read, Untraced) and read.is_ephemeral and not is_variable(read.name):
            return self.reads(node_of(read.name), ALL)
        if not isinstance(read, Read) or not read.node.is_object or is_login(read.node):
            return set()
        is_one_argument = read.node.kind == "resource" and read.path
        return self.reads(read.node, read.path[0] if is_one_argument else ALL)

    def _reads_of_masked(self, block: Node, name: str) -> Reads:
        """A provider may compute an attribute that is no argument from any argument."""
        return self.reads(block, name if self._is_argument(block, name) else ALL)

    def _find_reads(self, block: Node, name: str) -> Reads:
        """Return what one member of a block reads, or all its arguments for ALL."""
        if block not in self._configuration:
            return set()
        names = self._flow.arguments(block) if name == ALL else [name]
        parts = {name: Part((), self._omitted(block)).below(name) for name in names}
        wanted = [Part((name,), part.omitted) for name, part in parts.items() if part]
        return set().union(*(self._flow.reads(block, part) for part in wanted))

    def _is_argument(self, block: Node, name: str) -> bool:
        return block in self._configuration and name in self._flow.arguments(block)

    def _omitted(self, block: Node) -> frozenset[str]:
        paths = self._unbound if block.is_object else ()
        return frozenset(path.removeprefix(f"{block.type}.") for path in paths)


def is_variable(name: str) -> bool:
    """Return whether an input is a root variable."""
    return name.startswith("var.")


def _find_applied(reviewed: Sequence[ChangeRecord], planned: PlanValues) -> set[Node]:
    """Return the resources with a reviewed change that the plan no longer has."""
    pending = {each.address for each in planned.plan_json.resource_changes if is_change(each)}
    addresses = {change.address for change in reviewed if change.kind == "resource"}
    return set(map(node_of, addresses - pending))


def _is_stored(read: AnyRead) -> bool:
    """Return whether a read takes an upstream output or a resource, which all jobs share."""
    return isinstance(read, Read) and (read.node.kind == "resource" or is_remote_state(read.node))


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
