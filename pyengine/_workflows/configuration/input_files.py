"""Choose, among the edited files of a checkout, those that a plan reads.

An edit of any other file, such as a README, cannot be the cause of a planned change. Nor does the
lock file count, because `init` edits it.
"""

from collections.abc import Collection, Container, Iterator
from pathlib import Path
from typing import Final

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.computed_paths import ComputedPaths
from pyengine._workflows.configuration.data_files import find_named
from pyengine._workflows.configuration.expressions import CONFIGURATION
from pyengine._workflows.configuration.file_sets import Listing
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.variables import Variables

_LOADED_BY_NAME: Final = (*CONFIGURATION, ".tfvars", ".tfvars.json")


def find_inputs(
    configuration: Configuration,
    variables: Variables,
    paths: Collection[Path],
    nodes: Container[Node] | None = None,
) -> set[Path]:
    """Return the files that declare some items, or that they read. The default is all items.

    The paths are absolute, and may name deleted files.
    """
    paths = [path for path in paths if not path.is_relative_to(configuration.data)]
    if not paths:
        return set()
    directories = {configuration.module(module).path for module in configuration.modules}
    loaded = {*_declaring_files(configuration, nodes), *variables.files, *variables.unreadable}

    found, others = set(), []
    for path in paths:
        has_loaded_name = path.parent in directories and path.name.endswith(_LOADED_BY_NAME)
        is_submodule = path.is_dir() and any(each.is_relative_to(path) for each in directories)
        if path.resolve() in loaded or is_submodule or (has_loaded_name and not path.exists()):
            found.add(path)
        elif not path.name.endswith(CONFIGURATION):
            others.append(path)
    if others:
        found |= find_named(configuration, variables, others, nodes)
        for listing in _listings(configuration, variables, nodes):
            # A listed file may be a symbolic link to the edited one.
            found |= {path.resolve() for path in listing.paths}.intersection(others)
            found.update(filter(listing.file_set.matches, others))
    return found


def _listings(
    configuration: Configuration, variables: Variables, nodes: Container[Node] | None
) -> Iterator[Listing]:
    """Yield the results of the items' calls of `fileset`, where kl can evaluate them."""
    readers = set()
    for module in configuration.modules:
        for file in configuration.module(module).files:
            readers |= {Node(module, key) for key, _ in file.read_files}
    computed_paths = ComputedPaths(configuration, variables)
    for node in readers:
        if nodes is None or node in nodes:
            for item in configuration.items(node):
                yield from computed_paths.listings(node, item) or ()


def _declaring_files(configuration: Configuration, nodes: Container[Node] | None) -> set[Path]:
    """Return the real paths of the configuration files that have any of the items."""
    found = set()
    for module in configuration.modules:
        directory = configuration.module(module)
        for file in directory.files:
            if nodes is None or any(Node(module, key) in nodes for key in file.all_keys):
                found.add(directory.path / file.name)
    return {path.resolve() for path in found}
