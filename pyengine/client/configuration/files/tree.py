"""List the configuration directories of a repository, and look into them without parsing."""

import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from pyengine.hcl.module_directory import configuration_files

# The start of a provider block, in native or JSON syntax.
PROVIDER: Final = re.compile(rb'(?m)^\s*"?provider"?\s*(?:"[\w-]+"\s*\{|:\s*[{[])')
# A `source` argument with a relative path, as in the call of a local module.
LOCAL_CALL: Final = re.compile(rb'\bsource"?\s*[=:]\s*"(\.\.?/[^"\0]*)"')


def configuration_directories(
    top: Path, on_error: Callable[[OSError], None]
) -> Iterator[tuple[Path, list[str]]]:
    """Yield each directory with the names of its files. Hidden and linked ones are left out."""
    for directory, below, names in os.walk(top, onerror=on_error):
        below[:] = sorted(name for name in below if name[0] != "." and name != "node_modules")
        yield Path(directory), names


def configuration_text(directory: Path) -> bytes:
    """Return the text of all files that either binary could read."""
    files = configuration_files(directory)
    return b"\n".join(file.read_bytes() for file in files if file.is_file())
