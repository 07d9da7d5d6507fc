"""What a refresh takes from its root module to judge drift.

That is the blocks' `ignore_changes`, and the arguments that they set.
sql/functions/drift/about_drift.sql has the model.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.ignore_changes import ignored_paths
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.values.block_arguments import find_set_arguments
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.roots.discovering.mirrored import doubtful_variables
from pyengine.client.terraform import flags as terraform_flags
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Root


class _SharedArgument(Struct):
    type: str
    argument: str


def add_drift_inputs(
    root: Root, configuration: Configuration, flags: Sequence[str], use: Callable[[Any], Any]
) -> Root:
    """Return `root` with these inputs. `use` runs a coroutine function with a client."""
    all_flags = terraform_flags.collect("plan", flags)
    shared = defaultdict(set)
    for row in use(
        lambda client: Session(client).call(list[_SharedArgument], "list_shared_arguments")
    ):
        shared[row.type].add(row.argument)
    values = Values(configuration, Variables(root.directory, all_flags))
    blocks = find_set_arguments(
        values, shared, lambda block: find_doubt(configuration, all_flags, block) is None
    )
    ignored = {
        show(node): paths
        for node in configuration.nodes("resource")
        if (paths := ignored_paths(configuration, node))
    }
    return replace(root, ignore_changes=ignored, arguments=blocks)


def find_doubt(configuration: Configuration, flags: Sequence[str], block: Node) -> str | None:
    """Say why a block's variables may have other values here than in its applies.

    The arguments of other resources do not count, because the block reads their stored values.
    """
    needed = configuration.needs_beside_resources(
        read for read, _ in configuration.edges(block, guesses=False)
    )
    for doubt in doubtful_variables(configuration, flags, needed).values():
        return f"its block needs {doubt}"
    return None
