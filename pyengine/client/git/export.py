"""Write the files of a commit to a directory outside the checkout."""

import os
import tempfile
from functools import partial
from pathlib import Path
from typing import Final

from pyengine.client.git.command import output
from pyengine.client.git.submodules import read_recorded

# With these, writing an index runs no hook, and leaves nothing in the repository.
_SETTINGS: Final = (
    *("-c", "core.hooksPath=/dev/null"),
    *("-c", "core.fsmonitor=false"),
    *("-c", "core.splitIndex=false"),
    *("-c", "index.sparse=false"),
    *("-c", "submodule.recurse=false"),
)
# With these, a file of Git LFS is written as its pointer.
_WITHOUT_LFS: Final = (
    *("-c", "filter.lfs.process="),
    *("-c", "filter.lfs.smudge="),
    *("-c", "filter.lfs.required=false"),
)
_LFS_POINTER: Final = b"version https://git-lfs.github.com/spec/"


def export(top: Path, commit: str, destination: Path) -> bool:
    """Write a commit with its submodules, as this checkout would. Return whether git succeeded.

    What the checkout leaves out is not downloaded: the files outside a sparse checkout, and the
    content of skipped LFS files.
    """
    if not _write_files(top, commit, destination):
        return False
    return all(
        export(submodule, recorded, destination / submodule.relative_to(top))
        for submodule, recorded in read_recorded(top, commit).items()
    )


def _write_files(top: Path, commit: str, destination: Path) -> bool:
    destination.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        variables = {"GIT_INDEX_FILE": f"{temporary}/index", "GIT_LFS_SKIP_SMUDGE": "0"}
        git = partial(output, top, *_SETTINGS, f"--work-tree={destination}", variables=variables)
        # With -u, git obeys the sparse patterns, and fetches all missing files in one request.
        if git(*_WITHOUT_LFS, "read-tree", "--reset", "-u", commit) is None:
            return False

        wanted = []
        for name in (git("ls-files", "-z", ":(attr:filter=lfs)") or b"").split(b"\0")[:-1]:
            copy = destination / os.fsdecode(name)
            if copy.exists() and _has_content(top / os.fsdecode(name)):
                copy.unlink()
                wanted.append(name)
        return not wanted or git("checkout-index", "--stdin", lines=wanted) is not None


def _has_content(path: Path) -> bool:
    """Return whether the checkout has downloaded an LFS file."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(len(_LFS_POINTER)) != _LFS_POINTER
