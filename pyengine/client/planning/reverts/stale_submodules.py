"""Find the objects for which a checkout has a run's commit, but older files of a submodule."""

from collections.abc import Sequence
from pathlib import Path

from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history, submodules
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.last_runs import LastRun


def find_outdated_objects(
    root: RootModule, variables: Variables, tree: WorkTree, runs: Sequence[LastRun]
) -> set[str]:
    """Return the runs' objects that read a stale submodule, which the run may have had newer."""
    found: set[str] = set()
    for submodule in tree.stale_submodules if runs else ():
        contained = history.find_contained(tree, {run.git_commit for run in runs})
        objects = []
        for run in runs:
            is_known = run.git_commit in contained and run.source and run.source.uncommitted == []
            if not (is_known and submodules.has_version_of(tree.top, submodule, run.git_commit)):
                objects += run.addresses

        files = submodules.list_files(submodule)
        blocks = set(map(node_of, objects))
        readers = {node for node in blocks if _may_read(root, variables, node, files)}
        found.update(address for address in objects if node_of(address) in readers)
    return found


def _may_read(root: RootModule, variables: Variables, node: Node, files: list[Path]) -> bool:
    configuration = root.configuration
    if node in configuration:
        return bool(find_inputs(configuration, variables, files, configuration.closure([node])))
    # The newer version of a module may have added the block.
    return bool(node.module and find_inputs(configuration, variables, files))
