"""Find the attributes of a resource that its block does not set, and that no expression can read.

A search for an attribute's name would not do: `jsonencode(x.y["a"])` reads it without naming it.
"""

from functools import cache

from pyengine.client.configuration.graph.dependencies import ALL, ORDER
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.value_flow import ValueFlow
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.block_arguments import configured_arguments


class AttributeReads:
    """The attributes that a configuration uses."""

    def __init__(self, dependents: Dependents) -> None:
        self._dependents, self._configuration = dependents, dependents.configuration
        self._flow, self._used = ValueFlow(self._configuration), cache(self._find_used)

    def unused(self, resource: Node, names: set[str]) -> set[str]:
        """Return those of some attributes that a block does not set, and that nothing can read."""
        used = self._used(resource)
        return set() if ALL in used or ALL in names else names - used

    def _find_used(self, resource: Node) -> set[str]:
        if resource not in self._configuration or self._configuration.unreadable:
            return {ALL}
        arguments = set(configured_arguments(self._configuration, resource))
        if "_" in arguments:  # a block named _ has further arguments
            return {ALL}
        # The graph has the attribute of a plain reference, so such a user needs no parsing.
        direct = self._dependents.of(resource)
        plain = {user for user, _ in direct} - {user for user, use in direct if use == ALL}
        users = self._flow.users_of(resource, self._dependents, without=plain)
        paths = self._flow.uses_of(resource, users, users, with_types=False)
        named = {use for _, use in direct if use not in (ALL, ORDER)}
        return arguments | named | {path[0] if path else ALL for path in paths}
