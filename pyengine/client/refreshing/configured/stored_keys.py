"""Take the instance keys of a dependency from the state, if a missing variable decides them.

Terraform plans a block with unknown arguments, but not with an unknown `count` or `for_each`.
"""

from collections.abc import Set as AbstractSet

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.value_flow import Read, ValueFlow
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule
from pyengine.client.terraform.state_blocks import Key, StoredKeys, read_keys


def find_stored_keys(
    module: MirroredModule, cut: Cut, pinned: AbstractSet[Node], unknown: AbstractSet[Node]
) -> dict[Node, set[Key]]:
    """Return the keys of the kept blocks and module calls that `unknown` variables repeat.

    A block is left out if the state does not tell its keys. So is a resource that is not `pinned`,
    with the module calls around it, because its drift may be a missing key.
    """
    configuration = module.configuration
    planned = {node for node in cut.keep - pinned if node.kind == "resource"}
    planned |= {parent(outer) for node in planned for outer in enclosing(node.module)}
    repeated = [
        node for node in cut.keep - planned if _is_repeated_by(configuration, node, unknown)
    ]
    if not repeated:
        return {}
    stored = read_keys(module.pull())
    if any(node in stored and node not in configuration for node in cut.reads | cut.writes):
        return {}  # a move is pending
    found = {}
    for node in repeated:
        keys = _common_keys(stored, node)
        if keys is not None and _fits(configuration.repetition(node), keys):
            found[node] = keys
    return found


def _is_repeated_by(configuration: Configuration, node: Node, variables: AbstractSet[Node]) -> bool:
    """Return whether a `count` or `for_each` reads some variables, and not through a resource."""
    is_stored = node.is_object or node.kind == "module"
    if not variables or not is_stored or not (repetition := configuration.repetition(node)):
        return False
    reads = ValueFlow(configuration).reads(node, Part((repetition,)))
    sources = (read.node for read in reads if isinstance(read, Read))
    return not variables.isdisjoint(configuration.needs_beside_resources(sources))


def _common_keys(stored: StoredKeys, node: Node) -> set[Key] | None:
    """Return the keys that a block has in every instance of its module, or None if they differ."""
    if node not in stored:
        return set()  # as with `count = var.create ? 1 : 0`
    first, *others = stored[node].values()
    modules = sum(map(len, stored[parent(node.module)].values())) if node.module else 1
    return first if others == [first] * (modules - 1) else None


def _fits(repetition: str, keys: set[Key]) -> bool:
    """Return whether a `count` or `for_each` can give exactly these keys."""
    if repetition == "count":
        return keys == set(range(len(keys)))
    return all(isinstance(key, str) for key in keys)
