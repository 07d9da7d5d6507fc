"""Find, check and copy unpacked provider packages.

A plugin cache, an unpacked mirror and .terraform/providers have the same layout. A package's *name*
is its relative path in any of them: HOST/NAMESPACE/TYPE/VERSION/PLATFORM.
"""

import ctypes
import fcntl
import os
import shutil
import stat
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from pyengine.errors import KilolockError
from pyengine.provider.address import parse_source
from pyengine.provider.discovery import can_run, user_cache
from pyengine.provider.lockfile import package_hash, record_package_hash

_FICLONE: Final = 0x40049409  # from linux/fs.h; fcntl has this name only since Python 3.12


def list_packages(directory: Path) -> set[Path]:
    """Return the names of the packages of all platforms, including links whose target is gone."""
    found = directory.glob("[!.]*/*/*/*/*") if os.access(directory, os.R_OK) else ()
    return {path.relative_to(directory) for path in found if path.is_symlink() or path.is_dir()}


def is_runnable(directory: Path, name: Path) -> bool:
    """Return whether a package has a plugin that can run. No checksum covers permissions."""
    try:
        return can_run(directory / name, parse_source(name.parents[1].as_posix()))
    except KilolockError:  # the name is not that of a provider
        return False


def put_copy(source: Path, directory: Path, name: Path) -> None:
    """Make a package a copy of `source`, in place of whatever has its name."""
    digest = package_hash(source, user_cache())
    with _staging(directory) as staging:
        copy = Path(staging, "new")
        shutil.copytree(source, copy, copy_function=_clone_or_copy)
        for path in (copy, *copy.rglob("*")):  # `source` may be read-only, but `init` overwrites
            path.chmod(path.stat().st_mode | stat.S_IWUSR)
        _swap(copy, directory / name)

    # Hashing each root's copy of a large provider would take longer than its plan.
    if package_hash(source, user_cache()) == digest:  # it has not changed meanwhile
        record_package_hash(directory / name, user_cache(), digest)


def put_link(source: Path, directory: Path, name: Path) -> None:
    """Make a package a symbolic link to `source`, in place of whatever has its name."""
    with _staging(directory) as staging:
        link = Path(staging, "new")
        link.symlink_to(source)
        _swap(link, directory / name)


def _staging(directory: Path) -> tempfile.TemporaryDirectory[str]:
    directory.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(prefix=".kl-", dir=directory)


def _swap(staged: Path, package: Path) -> None:
    """Only rename, so that no process sees half a package, and a running plugin keeps its file."""
    package.parent.mkdir(parents=True, exist_ok=True)
    with suppress(FileNotFoundError):
        package.rename(staged.with_name("old"))
    staged.rename(package)


def _clone_or_copy(source: str, target: str) -> None:
    """Never make a hard link: `init` overwrites files in place, and would change both."""
    if _clone(source, target):
        shutil.copymode(source, target)
    else:
        shutil.copy(source, target)


def _clone(source: str, target: str) -> bool:
    """Let two files share their blocks until one is changed, as APFS, Btrfs and XFS can."""
    if sys.platform == "darwin":
        status: int = ctypes.CDLL(None).clonefile(os.fsencode(source), os.fsencode(target), 0)
        return status == 0
    try:
        with Path(source).open("rb") as original, Path(target).open("wb") as clone:
            fcntl.ioctl(clone, _FICLONE, original.fileno())
    except OSError:
        return False
    return True
