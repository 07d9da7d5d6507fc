"""Find the orphans: resources that are in the state, but not in the configuration.

A full plan would destroy, move or forget them. A scoped plan sees only a part of the state, so kl
must request them from the server, together with their providers and dependents.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

import msgspec
from msgspec import Struct

from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.errors import KilolockError


class _Orphan(Struct, frozen=True):
    """A row of kl.unconfigured_resources."""

    address: str
    # The provider addresses that the state records for the resource.
    providers: list[str]
    create_before_destroy: bool
    # The resources that depended on it when they were last written.
    dependents: list[str]


class Orphans:
    """The orphans of one root module, with their providers and dependents from the state."""

    def __init__(self, root: RootModule) -> None:
        """Query the server. Raises `state_not_found` if the state was deleted."""
        self._configuration, self._statements = root.configuration, root.statements
        # The reason if the orphans cannot be determined. All sets are then empty.
        self.unknown: str | None = None
        self._root = root
        rows = []
        try:
            rows = self._query(self._configuration.objects)
        except KilolockError as exc:
            if exc.code == "state_not_found":
                root.state.call("require_not_deleted")  # a plan would create everything again
            elif exc.code == "unsupported_capability":
                self.unknown = "the state is encrypted"
            else:
                raise
        if self._configuration.unreadable:
            rows, self.unknown = [], f"{self._configuration.unreadable[0]} cannot be read"
        self._found = {node_of(row.address): row for row in rows}
        self.all = set(self._found)
        # The orphans that no `moved` block leads to a block of the configuration.
        self.deleted = {node for node in self.all if not self.destinations(node)}

    def leave_out(self, nodes: set[Node]) -> set[Node]:
        """Ignore some orphans from now on, and return those that there were."""
        found = self.all & nodes
        self.all, self.deleted = self.all - found, self.deleted - found
        return found

    @cached_property
    def outputs(self) -> set[Node]:
        """Return the root outputs that only the state has."""
        if self.unknown:
            return set()
        state = self._root.state
        stored = state.call("state_outline", slice=state.slice_name)["outputs"]
        return {Node("", key) for key in stored}.difference(self._configuration.root("output"))

    def destinations(self, node: Node) -> set[Node]:
        """Return the blocks to which the objects at an address move."""
        return {other for other in self._statements.later([node]) if other in self._configuration}

    def is_announced(self, node: Node) -> bool:
        """Return whether a `removed` block covers an orphan."""
        about = self._statements.about(self._statements.later([node]))
        return any(statement.kind == "removed" for statement in about)

    def dependents(self, nodes: Iterable[Node], *, created_first: bool = False) -> set[Node]:
        """Return the blocks that used these orphans at their last apply, by current address.

        With `created_first`, only orphans with `create_before_destroy` count. Terraform destroys
        those last.
        """
        found: set[Node] = set()
        for node in nodes:
            orphan = self._found.get(node)
            if orphan is None or (created_first and not orphan.create_before_destroy):
                continue
            for dependent in map(node_of, orphan.dependents):
                found.update(self.destinations(dependent) or [dependent])
        return found

    def users_of(self, nodes: set[Node]) -> set[Node]:
        """Return the orphans that used these blocks at their last apply."""
        if not nodes or not self.deleted:
            return set()
        # The query lists dependents only for orphans, so ask as if these blocks were deleted.
        rows = self._query(node for node in self._configuration.objects if node not in nodes)
        users: set[Node] = set()
        for row in rows:
            if node_of(row.address) in nodes:
                users.update(map(node_of, row.dependents))
        return users & self.deleted

    def with_objects(self, nodes: set[Node]) -> set[Node]:
        """Return those of some blocks for which the state may have objects, before any move."""
        if not nodes or self.unknown:
            return nodes
        try:
            rows = self._query(node for node in self._configuration.objects if node not in nodes)
        except KilolockError as exc:
            if exc.code != "state_not_found":
                raise
            return set()
        return nodes & self._statements.later(node_of(row.address) for row in rows)

    def _query(self, known: Iterable[Node]) -> list[_Orphan]:
        rows = self._root.state.call(
            "unconfigured_resources",
            addresses=list(map(show, known)),
            slice=self._root.state.slice_name,
        )
        return msgspec.convert(rows, list[_Orphan])

    def providers(self, nodes: Iterable[Node]) -> set[Node]:
        """Return the provider blocks that destroy these orphans. Raises FallbackError."""
        found = set()
        for node, address in self._providers(nodes):
            try:
                found.update(self._configuration.providers.blocks_of_state(address))
            except KeyError:
                reason = f"the provider configuration of {show(node)} does not exist any more"
                raise FallbackError(reason) from None
        return found

    def sources(self, nodes: Iterable[Node]) -> frozenset[str]:
        """Return the sources of the providers of these orphans. Raises FallbackError."""
        return frozenset(address.source for _, address in self._providers(nodes))

    def _providers(self, nodes: Iterable[Node]) -> Iterator[tuple[Node, ProviderAddress]]:
        for node in self.all.intersection(nodes):
            for address in map(ProviderAddress.parse, self._found[node].providers):
                if address is None:
                    raise FallbackError(f"the state has a legacy provider address for {show(node)}")
                yield node, address
