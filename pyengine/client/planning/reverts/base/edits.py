"""Decide whether the files that differ from the base can affect a change.

If not, the base plans the same change, and Terraform need not run. A doubt only costs that plan.
"""

from collections.abc import Collection
from pathlib import Path
from typing import Final

from pyengine.client.configuration.cutting.side_effects import runs_code
from pyengine.client.configuration.files.input_files import find_inputs, users_of_file
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import CONFIGURATION
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.provider.lockfile import LOCK_FILE
from pyengine.settings.project_file import PROJECT_FILE

# The readers of each data file take a search of all items.
_MAX_DATA_FILES: Final = 20


class Edits:
    """The files in which the checkout differs from a base."""

    def __init__(self, root: RootModule, variables: Variables, files: Collection[Path]) -> None:
        self._root, self._variables, self._files = root, variables, files
        self._data_files = [
            path for path in files if not path.name.endswith((*CONFIGURATION, LOCK_FILE))
        ]
        self.has_project_file = any(path.name == PROJECT_FILE for path in files)
        # A block that is deleted from an override file leaves no trace in the checkout.
        has_override = any(path.name.partition(".")[0].endswith("override") for path in files)
        has_submodule = any(path.is_dir() for path in files)
        self._affects_all = has_override or has_submodule or len(self._data_files) > _MAX_DATA_FILES

        self._readers: set[Node] = set()
        for path in () if self._affects_all else self._data_files:
            self._readers |= users_of_file(root.configuration, variables, path)

    def may_affect(self, node: Node) -> bool:
        """Return whether the base may plan a block or an output differently."""
        configuration = self._root.configuration
        if self._affects_all or configuration.unreadable:
            return True
        if node not in configuration:
            return any(path.name.endswith(CONFIGURATION) for path in self._files)

        needs = configuration.closure([node])
        needs |= self._root.statements.about(each for each in needs if each.is_object)
        if self._data_files and any(map(runs_code, needs)):  # a program may read any file
            return True
        is_read = not self._readers.isdisjoint(needs)
        return is_read or bool(find_inputs(configuration, self._variables, self._files, needs))


def read_edits(root: RootModule, variables: Variables, base: str) -> Edits | None:
    """Return the committed and the uncommitted edits since a commit, or None if git fails."""
    tree = root.work_tree
    committed = tree.committed_edits(base) if tree else None
    if tree is None or committed is None:
        return None
    return Edits(root, variables, {*committed, *tree.uncommitted})
