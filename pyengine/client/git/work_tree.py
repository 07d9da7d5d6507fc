"""The commit that is checked out, and the edits that the default branch or that commit lacks.

An *edit* is a hash of a file's path and of its new content. A squash merge or a rebase gives a
branch's edits another commit, but keeps these hashes, so history.py can find them again.
"""

import hashlib
import os
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from pyengine.client.git import default_branch, find_shared_branch, submodules
from pyengine.client.git.command import failure, output, paths, words

# These flags make `git diff` and `git log` print two fields for each edited file. The first starts
# with a colon, and ends with the ID of the new blob and a status. The second is the path.
RAW: Final = ("--raw", "-z", "--no-abbrev", "--no-renames", "--no-relative")
_LINE_DIFF: Final = (
    *("--literal-pathspecs", "diff", "--unified=0", "--text"),
    *("--no-color", "--no-ext-diff", "--no-textconv"),
)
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
    # The name of the branch into which its pull request will be merged.
    target_name: str | None = None

    @cached_property
    def target(self) -> str | None:
        """Return the ref of the pull request's target if git has it, or else the default branch."""
        named = find_shared_branch(self.top, self.target_name) if self.target_name else None
        return named or default_branch(self.top)

    def find_target_name(self) -> str | None:
        """Return the name of the branch that `target` stands for, such as "main"."""
        found = words(self.top, "rev-parse", "--abbrev-ref", self.target) if self.target else []
        return found[0].removeprefix("origin/") if found else None

    @property
    def lacks_target(self) -> bool:
        """Return whether the pull request's target branch has not been fetched."""
        return bool(self.target_name) and not (self.target or "").endswith(f"/{self.target_name}")

    @cached_property
    def merge_base(self) -> str | None:
        """Return the last commit that the target also has, if that is known."""
        found = words(self.top, "merge-base", self.target, self.commit) if self.target else []
        return found[0] if found else None

    @cached_property
    def stale_submodules(self) -> list[Path]:
        """Return the submodules that lack the commit which this one records for them."""
        return list(submodules.find_stale(self.top))

    def committed_edits(self, start: str, end: str | None = None) -> dict[Path, str] | None:
        """Return the edits from one commit to another or to this one, or None if git fails."""
        printed = output(self.top, "diff", *RAW, start, end or self.commit, "--")
        if printed is None:
            return None
        parts = printed.split(b"\0")[:-1]
        edits = {}
        for description, name in zip(parts[::2], parts[1::2], strict=True):
            edits[self.top / os.fsdecode(name)] = hash_edit(new_blob(description), name)
        return edits

    def touched_files(self, base: str) -> set[Path]:
        """Return the files that any commit since an earlier one has edited."""
        log = ("log", "--format=", "--no-show-signature", "--name-only", "-z", "--no-renames")
        return set(paths(self.top, *log, f"{base}..{self.commit}", "--"))

    def takes_back_lines(self, path: Path, start: str, end: str) -> bool:
        """Return whether the checkout undoes any line of a file's edits between two commits."""
        added, removed = self._edited_lines(path, start, end)
        added_since, removed_since = self._edited_lines(path, end)
        return bool(added & removed_since or removed & added_since)

    def _edited_lines(self, path: Path, *commits: str) -> tuple[set[bytes], set[bytes]]:
        """Return the added and the removed lines of a file."""
        name = os.fspath(path.relative_to(self.top))
        printed = output(self.top, *_LINE_DIFF, *commits, "--", name) or b""
        lines = printed.partition(b"\n@@")[2].split(b"\n")
        added = {line[1:] for line in lines if line.startswith(b"+")}
        removed = {line[1:] for line in lines if line.startswith(b"-")}
        return added, removed

    def untracked_files(self, *, ignored: bool) -> list[Path]:
        """Return the ignored files and directories, or else the other untracked files."""
        kind = ("--ignored", "--directory") if ignored else ()
        return paths(self.top, "ls-files", "-z", "--others", "--exclude-standard", *kind)

    def uncommitted_edits(self, files: Iterable[Path]) -> dict[Path, str] | None:
        """Return the edits that committing some files would make, or None if git cannot tell."""
        names = {path: os.fsencode(path.relative_to(self.top)) for path in files}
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


def read_work_tree(directory: Path, target_name: str | None = None) -> WorkTree | None:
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
        target_name,
    )


def find_refusal(directory: Path) -> str | None:
    """Return why git cannot read a directory's checkout. A lack of commits is no reason."""
    return failure(directory, *_STATUS)


def new_blob(description: bytes) -> bytes:
    """Return the ID of the new content from the first field of a file in the format `RAW`."""
    return description.split()[-2]


def hash_edit(blob: bytes, name: bytes) -> str:
    """Return the edit that gives a content to a file. Stored runs have these hashes."""
    return hashlib.sha256(blob + name).hexdigest()[:16]
