"""The inputs of a plan: the values from outside its configuration and its state.

Their names are what a stop reports, and what `unbound_attributes` takes:

    var.tag
    module.web.data.aws_ami.base.id
    data.terraform_remote_state.net.outputs.vpc_id
    file:build/image.txt
"""

import hashlib
import os
from collections import defaultdict
from functools import cached_property
from typing import NamedTuple

from pyengine._secret_names import SECRET, secrecy
from pyengine._workflows.configuration.addresses import Node, node_of, show
from pyengine._workflows.configuration.data_files import literal_path
from pyengine._workflows.configuration.expressions import MODULE
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.remote_states import is_remote_state
from pyengine._workflows.configuration.value_flow import FileRead, Read
from pyengine._workflows.planning.values.masking import PlanValues
from pyengine._workflows.policies.plan_json import Json, PriorResource, decode_values
from pyengine._workflows.policies.plans import true_paths
from pyengine._workflows.roots.reviewing.digests import is_switch, password_variables


class Input(NamedTuple):
    """The value of an input. For a data source, it is a map by instance address."""

    value: Json
    is_secret: bool = False


class PlanInputs:
    """Looks up the inputs of one plan."""

    def __init__(self, configuration: Configuration, planned: PlanValues) -> None:
        self._configuration, self._planned = configuration, planned
        self._instances: defaultdict[Node, list[PriorResource]] = defaultdict(list)
        for resource in planned.plan_json.prior_resources():
            if resource.mode == "data":
                self._instances[node_of(resource.address)].append(resource)
        # The data sources that only the apply reads, wholly or in some instances.
        changes = planned.plan_json.resource_changes
        self._deferred = {node_of(change.address) for change in changes if change.mode == "data"}

    def name_of(self, read: Read | FileRead) -> str:
        """Return the name of the input that a read takes, or the start of all their names."""
        if isinstance(read, FileRead):
            directory = self._configuration.module_path(read.module)
            return f"file:{os.path.normpath(read.pattern.replace(MODULE, directory))}"
        return ".".join([show(read.node), *_selection(read)])

    def of(self, read: Read | FileRead) -> dict[str, Input]:
        """Return the known inputs that a read takes, by name. A resource has none."""
        if isinstance(read, FileRead):
            path = literal_path(self._configuration, read.module, read.pattern)
            content = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else None
            return {self.name_of(read): Input(content)}
        if read.node.kind == "var" and not read.node.module:
            return {read.node.key: self._variable(read.node)}
        if read.node.kind == "data" and read.node not in self._deferred:
            return self._results(read)
        return {}

    def _variable(self, variable: Node) -> Input:
        value = self._planned.plan_json.variables.get(variable.name, {}).get("value")
        declared = self._configuration.fact(variable, "sensitive")
        if declared is not None:
            return Input(value, declared != "false")
        is_password = variable.name in self._passwords and not is_switch(value)
        return Input(value, is_password or variable.key in self._planned.secret_inputs)

    @cached_property
    def _passwords(self) -> set[str]:
        return password_variables(self._configuration.module(""), ())

    def _results(self, read: Read) -> dict[str, Input]:
        """Return a part of a data source. Of the whole, each attribute or output is one input."""
        selected = _selection(read)
        is_whole = selected == ("outputs",) if is_remote_state(read.node) else not selected
        values: defaultdict[tuple[str, ...], dict[str, Json]] = defaultdict(dict)
        marked = set()
        for instance in self._instances[read.node]:
            marked |= {path[0] for path in true_paths(instance.sensitive_values) if path}
            value = decode_values(instance.values)
            for step in selected:
                value = value.get(step) if isinstance(value, dict) else None
            for key in value or () if is_whole else ():
                values[*selected, key][instance.address] = value[key]
            if not is_whole:
                values[selected][instance.address] = value

        inputs = {}
        for path, value in values.items():
            name = ".".join([show(read.node), *path])
            is_marked = path[0] in marked or name in self._planned.secret_inputs
            if name not in self._planned.unknown_inputs:
                inputs[name] = Input(value, is_marked or secrecy(path[-1]) >= SECRET)
        return inputs


def _selection(read: Read) -> tuple[str, ...]:
    """Return the steps to the attribute that a read takes, or to one key of it."""
    if is_remote_state(read.node) and read.path[:1] != ("outputs",):
        return ("outputs",)
    return read.path[:2]
