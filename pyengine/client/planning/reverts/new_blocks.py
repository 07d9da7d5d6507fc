"""Find the blocks that a plan adds, and that a colleague's checkout therefore lacks.

The state does not tell such a block from an old one whose loop was empty. But a branch cannot have
added a block if it has edited neither its file nor that of a module call around it.
"""

from collections.abc import Iterable
from pathlib import Path

from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan


def find_new_blocks(root: RootModule, plan: Plan, blocks: Iterable[Node]) -> set[Node]:
    """Return those of some blocks that may be new."""
    empty = {block for block in blocks if block in root.configuration and not plan.state.has(block)}
    tree = root.work_tree
    if not empty or tree is None or tree.merge_base is None:
        return empty
    committed = tree.committed_edits(tree.merge_base)
    edited = {*tree.uncommitted, *(committed or ())}
    if committed is None or not edited:  # this may be the default branch
        return empty
    return {block for block in empty if not edited.isdisjoint(_find_paths(root, block))}


def _find_paths(root: RootModule, block: Node) -> set[Path]:
    """Return the files of a block and of its calls, with their parents, which may be submodules."""
    paths = set()
    for node in (block, *map(parent, enclosing(block.module))):
        directory = root.configuration.module(node.module)
        for file in directory.files_of(node.key):
            path = directory.path / file.name
            paths.update([path, path.resolve(), *path.resolve().parents])
    return paths
