"""Write the files of a commit to a directory outside the checkout."""

import tempfile
from pathlib import Path
from typing import Final

from pyengine._workflows.git.command import output
from pyengine._workflows.git.submodules import read_recorded

# With these, writing an index runs no hook, and leaves nothing in the repository.
_SETTINGS: Final = (
    *("-c", "core.hooksPath=/dev/null"),
    *("-c", "core.fsmonitor=false"),
    *("-c", "core.splitIndex=false"),
)


def export(top: Path, commit: str, destination: Path) -> bool:
    """Write a commit with its submodules, as a checkout would. Return whether git has succeeded."""
    with tempfile.TemporaryDirectory() as temporary:
        index = {"GIT_INDEX_FILE": f"{temporary}/index"}
        for args in (("read-tree", commit), ("checkout-index", "-a", f"--prefix={destination}/")):
            if output(top, *_SETTINGS, *args, variables=index) is None:
                return False
    return all(
        export(submodule, recorded, destination / submodule.relative_to(top))
        for submodule, recorded in read_recorded(top, commit).items()
    )
