"""Tell a block that this checkout has deleted from one that it has never had.

Both look the same to Terraform: the state has an object without a block. It was deleted here if the
checkout has the edits of the object's last run, and the history of its module has had the block.
The run alone would not do, because it may come from another root module with the same backend
address, from a file that git ignores, or from a newer download of a module.
"""

from collections.abc import Sequence

from pyengine.client.configuration.syntax.addresses import Node, node_of, parent
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.search import find_contained_objects
from pyengine.client.terraform.plan import PlannedChange


def find_own_deletions(
    root: RootModule, variables: Variables, changes: Sequence[PlannedChange]
) -> set[str]:
    """Return those objects of some destructions whose block was surely deleted in this checkout."""
    contained = find_contained_objects(root, variables, changes)
    known = {node for node in set(map(node_of, contained)) if _has_had(root, node)}
    return {address for address in contained if node_of(address) in known}


def _has_had(root: RootModule, block: Node) -> bool:
    """Search for the first line of a block, or of a missing call around it.

    Another spelling, such as JSON, only costs a stop.
    """
    configuration = root.configuration
    while block.module and parent(block.module) not in configuration:
        block = parent(block.module)
    words = block.key.split(".") if block.kind == "module" else ["resource", *block.key.split(".")]
    header = "^[[:space:]]*" + '"?[[:space:]]+"?'.join(words) + '"?[[:space:]]*[{]'
    return history.has_had_line(configuration.module(block.module).path, header, ["*.tf", "*.tofu"])
