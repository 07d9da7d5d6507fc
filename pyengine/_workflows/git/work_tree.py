"""The commit that is checked out, and the edits that the default branch or that commit lacks.

An *edit* is a hash of a file's path and of its new content. A squash merge or a rebase gives a
branch's edits another commit, but keeps these hashes, so history.py can find them again.
"""

import hashlib
import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyengine._workflows.git import default_branch
from pyengine._workflows.git.command import output, words

# These flags make `git diff` and `git log` print two fields for each edited file. The first starts
# with a colon, and ends with the ID of the new blob and a status. The second is the path.
RAW: Final = ("--raw", "-z", "--no-abbrev", "--no-renames", "--no-relative")
_STATUS: Final = (
    *("--no-optional-locks", "status", "--porcelain", "-z", "--no-renames"),
    *("--untracked-files=all", "--", ":(exclude,glob)**/.terraform/**"),
)


@dataclass(frozen=True)
class WorkTree:
    """A checkout at one moment."""

    top: Path
    commit: str
    # None if HEAD is detached.
    branch: str | None
    is_shallow: bool
    # The files that differ from the commit, with the untracked ones that are not ignored.
    uncommitted: list[Path]

    def find_base(self) -> str | None:
        """Return the last commit that the default branch also has, if that is known."""
        default = default_branch(self.top)
        found = words(self.top, "merge-base", default, self.commit) if default else []
        return found[0] if found else None

    def committed_edits(self, base: str) -> dict[Path, str] | None:
        """Return the edits between an earlier commit and this one, or None if git fails."""
        printed = output(self.top, "diff", *RAW, base, self.commit, "--")
        if printed is None:
            return None
        parts = printed.split(b"\0")[:-1]
        edits = {}
        for description, name in zip(parts[::2], parts[1::2], strict=True):
            edits[self.top / os.fsdecode(name)] = hash_edit(new_blob(description), name)
        return edits

    def uncommitted_edits(self, paths: Iterable[Path]) -> dict[Path, str] | None:
        """Return the edits that committing some files would make, or None if git cannot tell."""
        names = {path: os.fsencode(path.relative_to(self.top)) for path in paths}
        existing = [path for path in names if path.exists()]
        blobs = dict.fromkeys(names, "0" * len(self.commit))  # as git shows a deleted file
        if existing:
            # git applies the same filters as in a commit, such as that for line endings.
            found = words(
                self.top, "hash-object", "--stdin-paths", lines=map(names.__getitem__, existing)
            )
            if len(found) != len(existing):
                return None
            blobs.update(zip(existing, found, strict=True))
        return {path: hash_edit(blobs[path].encode(), names[path]) for path in names}


def read_work_tree(directory: Path) -> WorkTree | None:
    """Return the checkout around a directory, or None if git finds no commit there."""
    questions = ("--show-toplevel", "--is-shallow-repository", "HEAD", "--abbrev-ref", "HEAD")
    printed = output(directory, "rev-parse", *questions)
    if printed is None:
        return None
    name, is_shallow, commit, branch = os.fsdecode(printed).rstrip("\n").rsplit("\n", 3)
    top = Path(name)
    status = output(top, *_STATUS)
    if status is None:
        return None
    # An entry has two letters and a space before its path.
    uncommitted = [top / os.fsdecode(entry[3:]) for entry in status.split(b"\0")[:-1]]
    return WorkTree(
        top,
        commit,
        branch if branch != "HEAD" and branch.isprintable() else None,
        is_shallow == "true",
        uncommitted,
    )


def new_blob(description: bytes) -> bytes:
    """Return the ID of the new content from the first field of a file in the format `RAW`."""
    return description.split()[-2]


def hash_edit(blob: bytes, name: bytes) -> str:
    """Return the edit that gives a content to a file. Stored runs have these hashes."""
    return hashlib.sha256(blob + name).hexdigest()[:16]
