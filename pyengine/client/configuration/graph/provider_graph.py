"""Which provider configuration a block uses, resolved as Terraform does.

Terraform identifies a configuration by module, source and alias, and not by its local name. A
module has its own if it has a block with arguments. Otherwise an entry of the call's `providers`
applies, then an empty block, and for a default configuration finally that of the parent module.

A scoped plan runs on a reduced copy of the configuration. That copy must keep every item that
connects a resource to its provider. A `Node` names an item by its module, which is "" for the root
module, and by a key:

    kind       key                    item
    provider   provider.aws.west      a provider block
    required   required.aws           an entry of `required_providers`
    meta       meta.aws               a `provider_meta` block
    passed     module.net{aws.west}   an entry of a module call's `providers`

A *fact* is something that the parser has noted about an item, usually the text of an argument.
"""

from collections.abc import Iterator
from functools import cached_property
from typing import Final, Protocol, Self

from msgspec import Struct

from pyengine.client.configuration.syntax.addresses import Node, node_of, parent, show
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.syntax.expressions import is_template
from pyengine.client.configuration.syntax.items import Item
from pyengine.provider.address import parse_config_address, parse_source
from pyengine.provider.errors import ProviderError

_BUILT_IN: Final = "terraform.io/builtin/terraform"


class ProviderAddress(Struct, frozen=True, gc=False):
    """The identity of a provider configuration, comparable between files, states and plans."""

    # The module that has the configuration, in the form of `Node.module`.
    module: str
    # The source address without a default registry, such as "hashicorp/aws".
    source: str
    alias: str = ""

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Read an address from a state or a plan, and drop OpenTofu's instance key.

        Returns None for a legacy address.
        """
        try:
            found = parse_config_address(text)
        except ProviderError:
            return None
        module = node_of(found.module.removesuffix(".")).module
        return cls(module, found.source.short, (found.alias or "").removesuffix(found.key))

    def __str__(self) -> str:
        parts = (show(Node(self.module)), f'provider["{self.source}"]', self.alias)
        return ".".join(filter(None, parts))


class ItemLookup(Protocol):
    """The methods of `graph.Configuration` that the resolution of providers needs."""

    @property
    def unreadable(self) -> list[str]: ...

    def module(self, module: str) -> ModuleDirectory: ...

    def nodes(self, *kinds: str) -> list[Node]: ...

    def items(self, node: Node) -> list[Item]: ...

    def fact(self, node: Node, name: str) -> str | None: ...

    def __contains__(self, node: Node) -> bool: ...


class ProviderGraph:
    """The provider configurations of all modules."""

    def __init__(self, configuration: ItemLookup) -> None:
        self._configuration = configuration
        self._sources: dict[tuple[str, str], str] = {}
        self._resolved: dict[tuple[str, str], tuple[ProviderAddress, list[Node]]] = {}

    def of(self, block: Node) -> ProviderAddress:
        """Return the configuration of a resource or data source."""
        name = self._configuration.fact(block, "provider") or block.type.partition("_")[0]
        return self.resolve(block.module, name)[0]

    @property
    def installable(self) -> set[str]:
        """Return the providers that `init` must install, without the default registry."""
        nodes = self._configuration.nodes
        found = {self.of(node).source for node in nodes("resource", "data", "ephemeral", "action")}
        found.update(map(self.source_of, nodes("provider", "required")))
        return found - {_BUILT_IN}

    def resolve(self, module: str, name: str) -> tuple[ProviderAddress, list[Node]]:
        """Resolve a name such as "aws.west". Return its address, and the items that lead there."""
        if (module, name) not in self._resolved:
            self._resolved[module, name] = self._follow(module, name)
        return self._resolved[module, name]

    def _follow(self, module: str, name: str) -> tuple[ProviderAddress, list[Node]]:
        """Resolve a name in the order that the top of this file describes."""
        local, _, alias = name.partition(".")
        address = ProviderAddress(module, self.source(module, local), alias)
        nodes = list(self._items(address, local))
        blocks = [node for node in nodes if node.kind == "provider"]
        if not module or not all(map(self.is_empty, blocks)):
            return address, nodes
        above = parent(module).module
        if passed := self._passed(address):
            outer = self._configuration.items(passed)[-1].providers[0]
            nodes.append(passed)
        elif blocks or alias:
            return address, nodes
        else:
            outer = next(iter(self._local_names(above, address.source)), "")
            while not outer and above:  # this module has no name for the provider
                above = parent(above).module
                outer = next(iter(self._local_names(above, address.source)), "")
            if not outer:
                return ProviderAddress("", address.source), nodes
        address, further = self.resolve(above, outer)
        return address, nodes + further

    def _items(self, address: ProviderAddress, local: str) -> Iterator[Node]:
        """Yield the "required", "meta" and "provider" items of an address, in its own module."""
        for name in dict.fromkeys([local, *self._local_names(address.module, address.source)]):
            block = Node(address.module, f"provider.{name}.{address.alias}".removesuffix("."))
            if name == local or block in self._configuration:
                settings = (Node(address.module, f"{kind}.{name}") for kind in ("required", "meta"))
                yield from filter(self._configuration.__contains__, (*settings, block))

    def _passed(self, address: ProviderAddress) -> Node | None:
        """Return the entry of `providers` for an address. An override replaces the whole map."""
        call = parent(address.module)
        for name in (self._configuration.fact(call, "providers") or "").split():
            local, _, alias = name.partition(".")
            if (self.source(address.module, local), alias) == (address.source, address.alias):
                return Node(call.module, f"{call.key}{{{name}}}")
        return None

    def is_empty(self, block: Node) -> bool:
        """Return whether a provider block has no arguments for the provider."""
        return self._configuration.fact(block, "configured") is None

    @cached_property
    def has_computed_source(self) -> bool:
        """Return whether any source is computed, so that `resolve` may miss a block."""
        required = self._configuration.nodes("required")
        return any(is_template(self.source_of(node)) for node in required)

    @property
    def is_complete(self) -> bool:
        """Return whether kl knows every provider block and its source."""
        return not (self._configuration.unreadable or self.has_computed_source)

    def source(self, module: str, local: str) -> str:
        """Return the source address of a provider, without the default registry.

        For a computed source, that is a template, which equals no address
        (values/provider_sources.py).
        """
        if (module, local) not in self._sources:
            default = _BUILT_IN if local == "terraform" else local
            source = (
                self._configuration.fact(Node(module, f"required.{local}"), "source") or default
            )
            self._sources[module, local] = without_default_host(source)
        return self._sources[module, local]

    def source_of(self, node: Node) -> str:
        """Return the source for a provider block, a requirement or an entry of `providers`."""
        if node.kind == "passed":
            return self.source(node.called_module, node.parameter.partition(".")[0])
        return self.source(node.module, node.key.split(".")[1])

    def _local_names(self, module: str, source: str) -> list[str]:
        """Return the names that a module has for a provider."""
        keys = self._configuration.module(module).keys("required")
        names = [*(key.partition(".")[2] for key in keys), default_name(source)]
        return [name for name in dict.fromkeys(names) if self.source(module, name) == source]

    def blocks_of_state(self, address: ProviderAddress) -> list[Node]:
        """Return the items for the configuration that the state names for an object.

        Raises KeyError if it does not exist any more.
        """
        if Node(address.module) not in self._configuration:
            raise KeyError(address)
        names = self._local_names(address.module, address.source)
        nodes = [node for name in names for node in self._items(address, name)]
        # Only a default configuration of the root module exists without a block.
        needs_block = address.alias or address.module
        if needs_block and all(node.kind != "provider" for node in nodes):
            raise KeyError(address)
        return nodes


def default_name(source: str) -> str:
    """Return a provider's local name in a module that does not declare one."""
    try:
        return parse_source(source).type
    except ProviderError:  # Terraform reports it
        return source


def without_default_host(source: str) -> str:
    """Return a provider's source. The registries of both binaries count as one."""
    try:
        return parse_source(source).short
    except ProviderError:  # Terraform reports it
        return source
