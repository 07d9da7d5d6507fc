"""The files that a string in the configuration names. A provider may read them while it plans."""

import hashlib
import os
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.expressions import MODULE
from pyengine.client.configuration.values.data_files import literal_path, repository_of, walk

# A directory with this many files is not hashed, so a block that names it is always planned.
_MOST_FILES: Final = 10_000


class NamedFiles:
    """Finds the regular files inside the repository that strings name."""

    def __init__(self, configuration: Configuration) -> None:
        self._configuration, self._root = configuration, configuration.directory
        self._repository = repository_of(self._root)
        # Most strings are not paths, and a set is faster than the file system.
        self._starts = {*map(str.lower, os.listdir(self._root)), "", ".", "..", "~", MODULE}  # noqa: PTH208
        self._below = cache(self._list)

    def find(self, module: str, pattern: str) -> list[Path] | None:
        """Return the files for a pattern of `literal_paths`, or None if there are too many."""
        if pattern.partition("/")[0].lower() not in self._starts:
            return []
        path = literal_path(self._configuration, module, pattern)
        # Without git, the checkout may begin anywhere above the root module.
        is_inside = path.is_relative_to(self._repository or self._root)
        if not is_inside and (self._repository or pattern.startswith(("/", "~"))):
            return []
        if os.path.isfile(path):  # noqa: PTH113 - never raises
            return [path]
        return self._below(path) if pattern.endswith("/") else []

    def _list(self, directory: Path) -> list[Path] | None:
        paths = list(islice(walk(directory, follow_links=True), _MOST_FILES))
        return None if len(paths) == _MOST_FILES else sorted(filter(os.path.isfile, paths))


def content_digest(path: Path) -> bytes | None:
    """Return the hash of a regular file, or None if it cannot be read."""
    try:
        if not path.is_file():  # reading a pipe would take its content from Terraform
            return None
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").digest()
    except OSError:
        return None
