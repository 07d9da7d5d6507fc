"""Look up the inputs of a plan: the values that reach its changes from outside its configuration.

The rule: a value is an input if it is known when the plan is made, and could differ at the apply
without an edit of the configuration. A value that only the apply will know is not an input.

For example, a plan creates `aws_vpc.main`, and sets `name = "${var.env}-${aws_vpc.main.id}"`. The
review cannot show that name. But `var.env` is an input, so the apply stops if it has another value.
The ID is not one, because the apply creates it. If the VPC existed already, its ID would be one.

This file only returns the name and the value of what an expression reads. bound_inputs.py chooses
the inputs to compare, and free_inputs.py names what is read but cannot be compared.

The names of inputs are what a stop reports, and what `unbound_attributes` takes:

    var.tag
    module.web.data.aws_ami.base.id
    data.terraform_remote_state.net.outputs.vpc_id
    data.terraform_remote_state.net.outputs.(names)
    aws_instance.bastion.public_ip
    aws_iam_user.team.(instances)
    file:build/image.txt
    file(local.path) in local.settings
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cache, cached_property
from pathlib import Path
from typing import NamedTuple

from pyengine.client.configuration.files.computed_paths import ComputedPaths
from pyengine.client.configuration.graph.dependencies import ALL, Configuration
from pyengine.client.configuration.graph.remote_states import is_remote_state
from pyengine.client.configuration.graph.value_flow import (
    INSTANCES,
    AnyRead,
    FileRead,
    Read,
    Untraced,
)
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.syntax.expressions import MODULE
from pyengine.client.configuration.values.data_files import literal_path
from pyengine.client.configuration.values.evaluation import Value, Values
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.values.masking import PlanValues
from pyengine.client.policies.plan_json import Json, PriorResource, decode_values, true_paths
from pyengine.client.roots.reviewing.digests import is_switch, password_variables
from pyengine.facts.secret_names import SECRET, secrecy


class Input(NamedTuple):
    """The value of an input. For a data source or a resource, it is a map by instance address."""

    value: Json
    is_secret: bool = False


class PlanInputs:
    """Looks up the inputs of one plan."""

    def __init__(
        self,
        configuration: Configuration,
        variables: Variables,
        planned: PlanValues,
        reviewed: Iterable[ChangeRecord],
        unbound: Sequence[str],
    ) -> None:
        """`reviewed` has the changes of the review, and `unbound` its `unbound_attributes`."""
        self._configuration, self._planned, self._unbound = configuration, planned, unbound
        self._reviewed = {change.address: change for change in reviewed if not change.deposed}
        self._variables, self._evaluated = variables, Values(configuration, variables)
        self._computed_paths = ComputedPaths(configuration, variables)
        self._paths = cache(self._find_paths)
        self._instances: defaultdict[Node, list[PriorResource]] = defaultdict(list)
        for resource in planned.plan_json.prior_resources():
            if not resource.deposed_key:
                self._instances[node_of(resource.address)].append(resource)
        # The data sources that only the apply reads, wholly or in some instances.
        changes = planned.plan_json.resource_changes
        self.deferred = {node_of(change.address) for change in changes if change.mode == "data"}

    def name_of(self, read: AnyRead) -> str:
        """Return the name of the input that a read takes, or the start of all their names."""
        return name_input(self._configuration, read)

    def of(self, read: AnyRead) -> dict[str, Input]:
        """Return the known inputs that a read takes, by name."""
        if isinstance(read, Untraced):
            return {}
        if isinstance(read, FileRead):
            return self.listing_of(read) if read.function == "fileset" else self._contents(read)
        if read.node.kind == "var" and not read.node.module:
            return {read.node.key: self._variable(read.node)}
        if read.node.kind == "data" and read.node not in self.deferred:
            return self._results(read)
        return self._kept_attributes(read) if read.node.kind == "resource" else {}

    def partly_unknown(self, read: Read) -> list[str]:
        """Return the names of the upstream outputs that cannot be bound in a loop over states.

        All instances of a `terraform_remote_state` share one input for each output. If the output
        of one upstream state is still unknown, `of` leaves out that input. The known values of the
        other states are then not compared either, so the review must name them as free.
        """
        instances = self._instances[read.node]
        if len(instances) < 2:
            return []
        names = (".".join([show(read.node), *path]) for path in _select(read, instances))
        return [name for name in names if name in self._planned.unknown_inputs]

    def files_of(self, read: FileRead) -> list[Path] | None:
        """Return the files that a call reads in all instances, or None if kl cannot tell."""
        paths, module = self._paths(read), read.item.module
        if paths is None:
            return None
        return [literal_path(self._configuration, module, path) for path in paths]

    def listing_of(self, read: FileRead) -> dict[str, Input]:
        """Return the input for a call of `fileset`, or none if kl cannot list its files.

        It has the results of all such calls in the same item.
        """
        names = []
        for item in self._configuration.items(read.item):
            listings = self._computed_paths.listings(read.item, item)
            if listings is None:
                return {}
            names += [listing.names for listing in listings]
        return {self.name_of(read): Input(names)} if names else {}

    def _find_paths(self, read: FileRead) -> list[str] | None:
        if read.is_literal:
            return [read.pattern]
        if not read.expression:
            return None
        term = terms.parse(f"({read.expression}\n)")
        paths = self._computed_paths.of_term(read.item, term)
        if paths is None:
            return None
        return [
            path
            for path in paths
            if _name_path(self._configuration, read, path) not in self._unbound
        ]

    def _contents(self, read: FileRead) -> dict[str, Input]:
        files = self.files_of(read)
        if files is None:
            return {}
        digests = [digest and digest.hex() for digest in map(content_digest, files)]
        return {self.name_of(read): Input(digests[0] if read.is_literal else digests)}

    def _variable(self, variable: Node) -> Input:
        value = self._value_of(variable)
        declared = self._configuration.fact(variable, "sensitive")
        if declared is not None:
            return Input(value, declared != "false")
        is_password = variable.name in self._passwords and not is_switch(value)
        return Input(value, is_password or variable.key in self._planned.secret_inputs)

    def _value_of(self, variable: Node) -> Json:
        """A plan file has no defaults, so kl evaluates them. The files' digests bind the others."""
        if variable.name in self._variables.texts or self._variables.unreadable:
            return self._planned.plan_json.variables.get(variable.name, {}).get("value")
        default = self._evaluated.of(variable.key)
        return default if _is_json(default) else "(its default)"

    @cached_property
    def _passwords(self) -> set[str]:
        return password_variables(self._configuration.module(""), ())

    def _results(self, read: Read) -> dict[str, Input]:
        """Return a part of a data source. Of the whole, each attribute or output is one input."""
        instances = self._instances[read.node]
        if not instances:  # the apply must not have one either
            return {self.name_of(read): Input({})}
        marked = set()
        for instance in instances:
            marked |= {path[0] for path in true_paths(instance.sensitive_values) if path}

        inputs = {}
        if is_remote_state(read.node) and selection_of(read) == ("outputs",):
            inputs[f"{self.name_of(read)}.(names)"] = Input(_output_names(instances))
        for path, value in _select(read, instances).items():
            name = ".".join([show(read.node), *path])
            is_marked = path[0] in marked or name in self._planned.secret_inputs
            if name not in self._planned.unknown_inputs:
                inputs[name] = Input(value, is_marked or secrecy(path[-1]) >= SECRET)
        return inputs

    def _kept_attributes(self, read: Read) -> dict[str, Input]:
        """Return the attributes of a resource that the review leaves as they are.

        Drift or another run may change them. None counts as a secret, because all jobs share them.
        Another run may also add an instance, so even a read of no kept attribute is an input.
        """
        instances = self._instances[read.node]
        unchanged = {instance.address for instance in instances} - self._reviewed.keys()
        inputs = {self.name_of(read): Input(sorted(unchanged))}
        for path, values in _select(read, instances).items():
            kept = {key: value for key, value in values.items() if self._keeps(key, path[0])}
            if kept and path != INSTANCES:
                inputs[".".join([show(read.node), *path])] = Input(kept)
        return inputs

    def _keeps(self, address: str, attribute: str) -> bool:
        change = self._reviewed.get(address)
        if change is None:
            return True
        is_in_place = change.actions in (("update",), ("no-op",))
        return is_in_place and {attribute, ALL}.isdisjoint(change.attributes)


def name_input(configuration: Configuration, read: AnyRead) -> str:
    """Return the name of the input that a read takes, or the start of all their names."""
    if isinstance(read, Untraced):
        return read.name
    if isinstance(read, Read):
        return ".".join([show(read.node), *selection_of(read)])
    return _name_path(configuration, read, read.pattern) if read.is_literal else read.describe()


def is_listed(name: str, unbound: Sequence[str]) -> bool:
    """Return whether the entries of `unbound_attributes` cover an input."""
    # The entry "data" means an argument with that name, and not all data sources.
    return any(start in unbound for start in starts_of(name) if start != "data")


def starts_of(name: str) -> list[str]:
    """Return the names that cover an input: its own, and those of the values around it."""
    if name.startswith("file:"):
        return [name]
    steps = name.split(".")
    return [".".join(steps[:length]) for length in range(1, len(steps) + 1)]


def selection_of(read: Read) -> tuple[str, ...]:
    """Return the steps to the attribute that a read takes, or to one key of it."""
    if is_remote_state(read.node) and read.path[:1] not in (("outputs",), INSTANCES):
        return ("outputs",)
    return read.path[:2]


def _name_path(configuration: Configuration, read: FileRead, pattern: str) -> str:
    directory = configuration.module_path(read.item.module)
    return f"file:{os.path.normpath(pattern.replace(MODULE, directory))}"


def _output_names(instances: list[PriorResource]) -> dict[str, list[str]]:
    """Return which outputs each instance of a remote state has. A new one has no input yet."""
    return {
        instance.address: sorted(decode_values(instance.values).get("outputs") or ())
        for instance in instances
    }


def _is_json(value: Value) -> bool:
    """Return whether an evaluated value has neither an unknown part nor a set."""
    if isinstance(value, dict | list):
        return all(map(_is_json, value.values() if isinstance(value, dict) else value))
    return value is None or isinstance(value, str | int)


def _select(read: Read, instances: list[PriorResource]) -> dict[tuple[str, ...], dict[str, Json]]:
    """Return the values that a read takes, by their path and by the address of their instance."""
    selected = selection_of(read)
    is_whole = selected == ("outputs",) if is_remote_state(read.node) else not selected
    values: defaultdict[tuple[str, ...], dict[str, Json]] = defaultdict(dict)
    for instance in instances:
        value = decode_values(instance.values)
        for step in selected:
            value = value.get(step) if isinstance(value, dict) else None
        if not is_whole:
            values[selected][instance.address] = value
            continue
        for key in value or ():
            values[*selected, key][instance.address] = value[key]
    return values
