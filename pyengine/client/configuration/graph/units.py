"""Group blocks by the addresses with which -target can select their instances.

Terraform finds a block in a repeated module only by a key, or with the whole module. So the *unit*
of a block is the outermost module around it that has `count` or `for_each`, or else the block
itself. A unit is *keyed* if it has either. The first key in an object's address is its unit's.
"""

import re
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent, show
from pyengine.text.instance_keys import KEY_PATTERN

_UP_TO_FIRST_KEY: Final = re.compile(rf"[^\[]+{KEY_PATTERN}")


def unit_of(configuration: Configuration, node: Node) -> Node:
    """Return the unit of a block. A module that only the state has is a unit, too."""
    for module in enclosing(node.module):
        call = parent(module)
        if call not in configuration or configuration.repetition(call):
            return Node(module)
    return node


def is_keyed(configuration: Configuration, node: Node) -> bool:
    """Return whether a resource block may have instances with keys."""
    if node.kind != "resource":
        return False
    if node not in configuration:
        return True
    return unit_of(configuration, node) != node or bool(configuration.repetition(node))


def no_instance(unit: Node) -> str:
    """Return a target that selects nothing. Without any, Terraform plans a dependency whole."""
    return f'{show(unit)}["kl-none"]'


def unit_instance(address: str) -> str:
    """Return an object's address up to its first key, or all of it if it has none."""
    found = _UP_TO_FIRST_KEY.match(address)
    return found[0] if found else address
