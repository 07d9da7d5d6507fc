"""Recognize the blocks that do more than read when Terraform plans them.

kl leaves them out of the plans that the user has not asked for.
"""

from collections.abc import Set as AbstractSet
from fnmatch import fnmatchcase
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node

_READ_IN_PLAN: Final = ("data", "ephemeral")
_RUNNING_CODE: Final = (
    *("external", "*_external", "shell_*", "local_command", "command", "ssh_*", "*_invocation"),
    "azapi_resource_action",
)


def runs_code(node: Node) -> bool:
    """Return whether the plan of an item runs a program, or invokes a function."""
    is_read = node.kind in _READ_IN_PLAN
    return is_read and any(fnmatchcase(node.type, pattern) for pattern in _RUNNING_CODE)


def find_needless_code(configuration: Configuration, kept: AbstractSet[Node]) -> Node | None:
    """Return an item that runs code, unless a provider block needs it, as for its credentials."""
    helpers = configuration.closure(node for node in kept if node.kind == "provider")
    return min(filter(runs_code, kept - helpers), default=None)


def writes_files(node: Node) -> bool:
    """Return whether the plan of an item writes a file."""
    return node.kind in _READ_IN_PLAN and node.type == "archive_file"
