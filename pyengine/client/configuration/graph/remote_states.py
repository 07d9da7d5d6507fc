"""Find the `terraform_remote_state` blocks of a configuration, and the outputs that it uses."""

from collections.abc import Collection, Iterable
from typing import Final

from pyengine.client.configuration.graph.demands import NO_FIELD, NO_VALUE
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.value_flow import ValueFlow
from pyengine.client.configuration.syntax.addresses import Node

_TYPE: Final = "data.terraform_remote_state."


def remote_states(configuration: Configuration) -> list[Node]:
    """Return the blocks of all modules, including those inside `check` blocks."""
    return data_sources(configuration, "terraform_remote_state")


def data_sources(configuration: Configuration, data_type: str) -> list[Node]:
    """Return the data sources of one type, in all modules and inside `check` blocks."""
    checks = configuration.nodes("check")
    scoped = [Node(check.module, configuration.fact(check, "data") or "") for check in checks]
    nodes = (*configuration.nodes("data"), *scoped)
    return [node for node in nodes if node.key.startswith(f"data.{data_type}.")]


def is_remote_state(node: Node) -> bool:
    """Return whether an item is a `terraform_remote_state` block."""
    return node.key.startswith(_TYPE)


def outputs_read(dependents: Dependents, node: Node) -> set[str] | None:
    """Return the names of the outputs that are taken from a block, or None if any may be."""
    configuration = dependents.configuration
    if configuration.unreadable or node not in configuration:
        return None
    flow = ValueFlow(configuration)
    users = flow.users_of(node, dependents)
    return _output_names(flow.uses_of(node, users, users, with_types=True))


def readers_of(dependents: Dependents, outputs: Collection[str]) -> set[Node]:
    """Return the items that may take an output with one of these names from a remote state."""
    configuration, readers = dependents.configuration, set()
    flow = ValueFlow(configuration)
    for node in remote_states(configuration):
        if configuration.unreadable:
            readers.add(node)
        users = flow.users_of(node, dependents)
        for user in users:
            names = _output_names(flow.uses_of(node, [user], users, with_types=True))
            if names is None or not names.isdisjoint(outputs):
                readers.add(user)
    return readers


def unaffected_outputs(dependents: Dependents, changed: Collection[str]) -> set[str]:
    """Return the root outputs that depend on no remote state's output with one of these names."""
    configuration, affected = dependents.configuration, readers_of(dependents, changed)
    outputs = [] if configuration.unreadable else configuration.root("output")
    return {
        output.name for output in outputs if affected.isdisjoint(configuration.closure([output]))
    }


def _output_names(paths: Iterable[tuple[str, ...]]) -> set[str] | None:
    names = set()
    for path in paths:
        match path:
            case () | ("outputs",):
                return None
            case "outputs", name, *_ if name not in (NO_FIELD, NO_VALUE):
                names.add(name)
    return names
