"""The states and outputs that the `terraform_remote_state` data sources of a root module read."""

from dataclasses import dataclass
from functools import cached_property

from cli.configuration.addresses import Node
from cli.configuration.checkout import Checkout
from cli.configuration.evaluation import UNKNOWN, Value, Values, arguments
from cli.configuration.graph import Configuration
from cli.configuration.readers import Readers
from cli.configuration.remote_states import outputs_read, remote_states
from cli.roots.address import Address
from cli.terraform.plan_file import Plan


@dataclass(frozen=True)
class Read:
    """One instance of a data source. outputs: those that are used, or None for all."""

    node: Node
    backend: Value
    config: Value
    outputs: set[str] | None

    @property
    def url(self) -> Value:
        """Return the address of an `http` backend, None for another backend, or UNKNOWN."""
        if isinstance(self.backend, str) and self.backend != "http":
            return None
        is_known = self.backend == "http" and isinstance(self.config, dict)
        url = self.config.get("address") if is_known else None
        return url if isinstance(url, str) else UNKNOWN

    @cached_property
    def address(self) -> Address | None:
        """Return the state, if it is known and in Kilolock."""
        return Address.parse(self.url)


def reading_blocks(configuration: Configuration) -> list[Node]:
    """Return the data sources that can affect a plan. One inside a `check` block only warns."""
    return [node for node in remote_states(configuration) if node in configuration]


def find_reads(checkout: Checkout) -> list[Read]:
    """Return the reads of the root module and of its local modules."""
    found, readers = [], None
    for node in reading_blocks(checkout):
        readers = readers or Readers(checkout)
        given, outputs = (
            arguments(checkout.module(node.module), node.key),
            outputs_read(readers, node),
        )
        for module in Values(checkout, checkout.variables).in_module(node.module):
            for values in module.instances(given):
                backend, config = (
                    values.of(given.get(name, "?")) for name in ("backend", "config")
                )
                found.append(Read(node, backend, config, outputs))
    return found


def planned_urls(configuration: Configuration, plan: Plan) -> set[tuple[Node, str]]:
    """Return the addresses that Terraform has read during a plan, each with its data source."""
    urls, nodes = set(), reading_blocks(configuration)
    for node, values in ((each, found) for each in nodes for found in plan.state.values(each)):
        config = values.get("config") or {}
        if config.keys() == {"value", "type"}:  # as a state stores a dynamic value
            config = config["value"] or {}
        if values.get("backend") == "http":
            urls.add((node, str(config.get("address"))))
    return urls
