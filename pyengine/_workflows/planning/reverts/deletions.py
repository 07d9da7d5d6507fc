"""Tell a block that this checkout has deleted from one that it has never had.

Both look the same to Terraform: the state has an object without a block. It was deleted here if the
checkout has the edits of the object's last run, and this directory's history has had the block.
The run alone would not do, because it may come from another root module with the same backend
address, or from a file that git ignores.
"""

from collections.abc import Sequence

from pyengine._workflows.configuration.addresses import Node, node_of
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.git import history
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.reverts.search import find_contained_objects
from pyengine._workflows.terraform.plan import PlannedChange


def find_own_deletions(
    root: RootModule, variables: Variables, changes: Sequence[PlannedChange]
) -> set[str]:
    """Return those objects of some destructions whose block was surely deleted in this checkout."""
    contained = find_contained_objects(root, variables, changes)
    blocks = {_outermost_block(node_of(address)) for address in contained}
    known = {block for block in blocks if block in root.configuration or _has_had(root, block)}
    return {address for address in contained if _outermost_block(node_of(address)) in known}


def _outermost_block(node: Node) -> Node:
    """Return the root module's block for a resource: its own, or a module call."""
    return Node("", f"module.{node.module.partition('.')[0]}") if node.module else node


def _has_had(root: RootModule, block: Node) -> bool:
    """Search for the block's first line. Another spelling, such as JSON, only costs a stop."""
    words = block.key.split(".") if block.kind == "module" else ["resource", *block.key.split(".")]
    header = "^[[:space:]]*" + '"?[[:space:]]+"?'.join(words) + '"?[[:space:]]*[{]'
    return history.has_had_line(root.directory, header, ["*.tf", "*.tofu"])
