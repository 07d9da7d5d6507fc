"""Find the submodules that lack the commit which the checkout records for them.

`git pull` updates that record, but by default leaves the submodule's files as they are.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from pyengine.client.git.command import output, paths, words


def find_stale(top: Path) -> Iterator[Path]:
    """Yield the submodules that lack their recorded commit, also inside other submodules."""
    for directory, commit in read_recorded(top, "HEAD").items():
        if _contains(directory, commit):
            yield from find_stale(directory)
        else:
            yield directory


def has_version_of(top: Path, submodule: Path, commit: str) -> bool:
    """Return whether a submodule contains what a commit of the outer repository records for it."""
    recorded = words(top, "rev-parse", "--verify", f"{commit}:{submodule.relative_to(top)}")
    return bool(recorded) and _contains(submodule, recorded[0])


def list_files(submodule: Path) -> list[Path]:
    """Return the tracked files of a submodule."""
    return paths(submodule, "ls-files", "-z", "--recurse-submodules")


def read_recorded(top: Path, commit: str) -> dict[Path, str]:
    """Return the commit that a commit records for each submodule that is checked out."""
    if not (top / ".gitmodules").exists():
        return {}
    recorded = {}
    for entry in (output(top, "ls-tree", "-r", "-d", "-z", commit) or b"").split(b"\0")[:-1]:
        description, _, name = os.fsdecode(entry).partition("\t")
        _, kind, target = description.split()
        if kind == "commit" and (top / name / ".git").exists():
            recorded[top / name] = target
    return recorded


def _contains(submodule: Path, commit: str) -> bool:
    return output(submodule, "merge-base", "--is-ancestor", commit, "HEAD") is not None
