"""Read which files and which lines some commits have changed, with one git command for each."""

import io
import os
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from pyengine.client.git.command import output
from pyengine.client.git.work_tree import RAW

_DIFF: Final = ("--literal-pathspecs", "diff-tree", "--stdin", "-r", "--ignore-submodules")
_BLOBS: Final = re.compile(rb"index (\w+)\.\.(\w+)")
_RANGE: Final = re.compile(rb"@@ -(\d+)(?:,(\d+))? ")


class FileEdit(NamedTuple):
    """The change of one file between a commit and its first parent."""

    commit: str
    parent: str
    name: bytes
    old_blob: str
    new_blob: str


class Hunk(NamedTuple):
    """New lines, which replace the slice `start:end` of the old ones."""

    start: int
    end: int
    added: list[bytes]


def read_file_edits(top: Path, parents: Mapping[str, str]) -> Iterator[FileEdit]:
    """Yield the edits of some commits in their order. `parents` has the first parent of each."""
    pairs = [f"{commit} {parent}".encode() for commit, parent in parents.items()]
    fields = iter((output(top, *_DIFF, *RAW, lines=pairs) or b"").split(b"\0"))
    commit = ""
    for field in fields:
        if field.startswith(b":"):
            _, _, old_blob, new_blob, _ = field.decode().split()
            yield FileEdit(commit, parents[commit], next(fields), old_blob, new_blob)
        else:
            commit = field.decode()


def read_hunks(top: Path, edits: Collection[FileEdit]) -> dict[FileEdit, list[Hunk]]:
    """Return the hunks of each edit. A binary file has none."""
    if not edits:
        return {}
    pairs = {f"{edit.commit} {edit.parent}".encode() for edit in edits}
    names = {os.fsdecode(edit.name) for edit in edits}
    patch = output(top, *_DIFF, "-p", "-U0", "--full-index", "--", *names, lines=pairs)

    by_blobs: dict[tuple[str, str], list[Hunk]] = {}
    hunks: list[Hunk] = []
    for line in split_lines(patch or b""):
        if line.startswith(b"diff "):
            hunks = []
        elif blobs := _BLOBS.match(line):
            by_blobs[blobs[1].decode(), blobs[2].decode()] = hunks
        elif old := _RANGE.match(line):
            number, length = int(old[1]), int(old[2] or 1)
            start = number - 1 if length else number  # an insertion names the line before it
            hunks.append(Hunk(start, start + length, []))
        elif hunks and line.startswith(b"+"):
            hunks[-1].added.append(line[1:])
        elif line.startswith(b"\\") and (
            added := hunks[-1].added
        ):  # the file ends without a newline
            added[-1] = added[-1].removesuffix(b"\n")
    return {edit: by_blobs.get((edit.old_blob, edit.new_blob), []) for edit in edits}


def split_lines(text: bytes) -> list[bytes]:
    """Return the lines as git counts them: a carriage return alone ends none."""
    return io.BytesIO(text).readlines()
