"""Find the arguments that each resource block sets.

A state cannot tell a security group's inline rule from one that was added by hand, so the server
needs these names to judge drift. When in doubt, an argument counts as set.
"""

from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet

from pyengine.client.configuration.graph.bodies import is_dynamic, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.values.evaluation import Values


def configured_arguments(configuration: Configuration, node: Node) -> list[str]:
    """Return the names of the arguments and nested blocks of a resource, except literal nulls."""
    return sorted(read_body(configuration, node).given) if node.kind == "resource" else []


def find_set_arguments(
    values: Values, wanted: Mapping[str, AbstractSet[str]], is_certain: Callable[[Node], bool]
) -> dict[str, list[str]]:
    """Return each block's arguments by its address, except those that no instance sets.

    Only the `wanted` arguments of each type are evaluated, with the root module's `values`.
    `is_certain` says whether the variables of a block have the values that its applies get.
    """
    found = {}
    for node in values.configuration.nodes("resource"):
        body = read_body(values.configuration, node)
        names = set(body.given)
        for name in names & wanted.get(node.type, frozenset()):
            is_unset = all(_is_unset(each, body[name]) for each in values.instances_of(node))
            if is_unset and is_certain(node):
                names.remove(name)
        found[show(node)] = sorted(names)
    return found


def _is_unset(instance: Values, member: terms.Term) -> bool:
    """Return whether a member is null, or consists of dynamic blocks over nothing."""
    value = instance.of(member)
    return value == [] if is_dynamic(member) else value is None
