"""Find the local files that the blocks of an unknown type may read, such as a symbol library.

kl cannot interpret these blocks, so it follows the paths in their text, and then the paths in the
HCL files that it finds there. It does not take the whole checkout: jobs write logs, plans and
variable files into it, and those must not stop the apply of a review. Only if a path is
computed, it takes the data files that git tracks below the root and its modules.
"""

import os
import re
from collections.abc import Container, Iterator
from pathlib import Path
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import ANY, MODULE, NO_DATA, file_calls
from pyengine.client.configuration.syntax.items import UNKNOWN_BLOCKS
from pyengine.hcl.module_directory import configuration_files
from pyengine.provider.lockfile import LOCK_FILE

_RELATIVE_PATH: Final = re.compile(rb'"(\.\.?(?:/[^"\0\n]*)?)"')
_SYMBOL_FILE: Final = ".sym.hcl"


def find_unknown_files(
    configuration: Configuration, nodes: Container[Node] | None = None
) -> set[Path]:
    """Return the real paths of the files. With `nodes`, only those blocks count."""
    todo: list[Path] = []
    for module in configuration.modules if configuration.unknown else ():
        if nodes is None or Node(module, UNKNOWN_BLOCKS) in nodes:
            directory = configuration.module(module)
            for text in _unknown_texts(configuration, module):
                todo += _named_files(configuration, directory.path, text)

    found = set()
    while todo:
        path = todo.pop()
        if path not in found:
            found.add(path)
            if path.suffix == ".hcl" and os.access(path, os.R_OK):
                todo += _named_files(configuration, path.parent, path.read_bytes())
    return {path.resolve() for path in found}


def library_files(configuration: Configuration, directory: Path) -> list[Path]:
    """Return the files of a directory that an unknown block may load.

    Jobs and plans write beside a module and above the root, so there only symbol files count.
    """
    if not (directory.is_dir() and os.access(directory, os.R_OK)):
        return []
    is_above_root = configuration.directory.resolve().is_relative_to(directory.resolve())
    ending = _SYMBOL_FILE if is_above_root or configuration_files(directory) else ""
    paths = (path for path in directory.iterdir() if not path.name.startswith("."))
    return sorted(path for path in paths if path.name.endswith(ending) and path.is_file())


def _unknown_texts(configuration: Configuration, module: str) -> Iterator[bytes]:
    directory = configuration.module(module)
    for file in directory.files_of(UNKNOWN_BLOCKS):
        for item in file.items("terraform"):
            if item.key == UNKNOWN_BLOCKS:
                yield directory.sources[file.name][item.start : item.end]


def _named_files(configuration: Configuration, directory: Path, text: bytes) -> Iterator[Path]:
    """Yield the files that some text in a directory names. File functions start at the root."""
    paths = [directory / os.fsdecode(path) for path in _RELATIVE_PATH.findall(text)]
    patterns = {pattern.replace(MODULE, str(directory)) for _, pattern in file_calls(text)}
    paths += [configuration.directory / pattern for pattern in patterns if ANY not in pattern]
    if any(ANY in pattern for pattern in patterns):
        yield from _tracked_data_files(configuration, directory)
    for path in paths:
        if os.path.isfile(path):  # noqa: PTH113 - a string may be too long for a file name
            yield path.resolve()
        elif os.path.isdir(path):  # noqa: PTH112
            yield from library_files(configuration, path.resolve())


def _tracked_data_files(configuration: Configuration, library: Path) -> Iterator[Path]:
    """Yield the tracked files below a library and the modules, which a computed path may mean."""
    modules = (configuration.module(module).path for module in configuration.modules)
    directories = {path.resolve() for path in (library, *modules)}
    for path in git.list_tracked(configuration.directory.resolve()):
        is_data = not path.name.endswith((*NO_DATA, LOCK_FILE))
        if is_data and not directories.isdisjoint(path.parents) and path.is_file():
            yield path.resolve()
