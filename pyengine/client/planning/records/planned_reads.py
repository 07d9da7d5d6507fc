"""Find the states that a plan's `terraform_remote_state` data sources have really read."""

from collections.abc import Iterator
from contextlib import suppress

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.remote_state_urls import reading_blocks
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.prior_state import PriorState
from pyengine.errors import KilolockError
from pyengine.settings import split_state_url


def planned_urls(configuration: Configuration, plan: Plan) -> set[tuple[Node, str]]:
    """Return the addresses that Terraform has read, or will read in the apply, by data source."""
    nodes = reading_blocks(configuration)
    found = {(node, url) for node in nodes for _, url in _urls_read(plan.state, node)}
    for change in (change for change in plan.changes if change.node in nodes):
        config = (change.after or {}).get("config")  # a plan with -destroy has no value
        if isinstance(config, list):  # a plan file has its type first
            config = config[1]
        if isinstance(config, dict) and isinstance(config.get("address"), str):
            found.add((change.node, config["address"]))
    return found


def states_read(state: PriorState, node: Node) -> Iterator[tuple[str, str]]:
    """Yield the address of each instance that reads from Kilolock, with the name of that state."""
    for address, url in _urls_read(state, node):
        with suppress(KilolockError):  # another server
            if name := split_state_url(url)[1]:
                yield address, name


def _urls_read(state: PriorState, node: Node) -> Iterator[tuple[str, str]]:
    """Yield each instance with an `http` backend, and its URL."""
    for address, values in state.instances(node):
        config = values.get("config") or {}
        if config.keys() == {"value", "type"}:  # as a state stores a value of any type
            config = config["value"] or {}
        if values.get("backend") == "http":
            yield address, str(config.get("address"))
