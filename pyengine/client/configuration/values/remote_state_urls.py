"""Evaluate which states the `terraform_remote_state` data sources of a configuration read."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import outputs_read, remote_states
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.evaluation import UNKNOWN, Value, Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.settings.state_url import StateUrl


@dataclass(frozen=True)
class StateRead:
    """One instance of a `terraform_remote_state` data source."""

    node: Node
    # The address of an `http` backend, None for another backend, or UNKNOWN.
    url: Value
    # The names of the outputs that the configuration uses, or None if it may use any.
    outputs: set[str] | None = None

    @cached_property
    def address(self) -> StateUrl | None:
        """Return the state, if it is known and in Kilolock."""
        return StateUrl.parse(self.url)


def reading_blocks(configuration: Configuration) -> list[Node]:
    """Return the data sources that can affect a plan. One inside a `check` block only warns."""
    return [node for node in remote_states(configuration) if node in configuration]


def find_reads(configuration: Configuration, variables: Variables) -> list[StateRead]:
    """Return the reads of the root module and of its modules."""
    found: list[StateRead] = []
    dependents = None
    for node in reading_blocks(configuration):
        dependents = dependents or Dependents(configuration)
        outputs = outputs_read(dependents, node)
        found += (StateRead(node, url, outputs) for url in urls_of(configuration, variables, node))
    return found


def urls_of(configuration: Configuration, variables: Variables, node: Node) -> Iterator[Value]:
    """Yield the `StateRead.url` of each instance of a data source."""
    given = read_body(configuration, node)
    for instance in Values(configuration, variables).instances_of(node):
        yield _url(instance.of(given.get("backend")), instance.of(given.get("config")))


def _url(backend: Value, config: Value) -> Value:
    if isinstance(backend, str) and backend != "http":
        return None
    url = config.get("address") if backend == "http" and isinstance(config, dict) else None
    return url if isinstance(url, str) else UNKNOWN
