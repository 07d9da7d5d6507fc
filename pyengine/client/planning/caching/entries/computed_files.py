"""Let a loop skip entries although its values come from files whose paths kl cannot evaluate.

Such a block is always planned, because its fingerprint lacks those files. An entry needs no hash of
them: Terraform reads them for the table. But the table and the plan must have seen the same files,
so nothing in their directories may be written while kl runs.
"""

import os
import time
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Final

from pyengine.client.configuration.files.fingerprints import Fingerprints
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import ANY
from pyengine.client.configuration.values.data_files import is_vague, literal_path

_MOST_FILES: Final = 10_000


class ComputedFiles:
    """Watches the directories of computed paths, such as "files/${name}", from its creation on."""

    def __init__(self, configuration: Configuration, fingerprints: Fingerprints) -> None:
        self._configuration, self._fingerprints = configuration, fingerprints
        self._since = time.time_ns()
        self._watched: set[Path] = set()
        self._can_watch = cache(self._is_quiet)

    def watch(self, block: Node) -> bool:
        """Watch the files that a block's fingerprint lacks. Return whether that is possible."""
        paths = self._fingerprints.computed_paths(block)
        if not paths:
            return False
        directories = set()
        for module, pattern in paths:
            directory = pattern.partition(ANY)[0].rpartition("/")[0]
            if is_vague(directory):  # kl and Terraform write in the root module's directory
                return False
            directories.add(literal_path(self._configuration, module, directory))
        if not all(map(self._can_watch, directories)):
            return False
        self._watched |= directories
        return True

    def were_written(self) -> bool:
        """Return whether a watched file may have been written, added or deleted."""
        return not all(map(self._is_quiet, self._watched))

    def _is_quiet(self, directory: Path) -> bool:
        below = (
            Path(parent, name)
            for parent, directories, files in os.walk(directory, followlinks=True)
            for name in (*directories, *files)
        )
        paths = [directory, *islice(below, _MOST_FILES)]
        try:
            is_older = all(path.stat().st_ctime_ns < self._since for path in paths)
        except OSError:
            return False
        return is_older and len(paths) <= _MOST_FILES
