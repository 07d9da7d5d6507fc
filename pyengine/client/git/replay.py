"""Recognize a squash merge whose files other merges have edited, too.

Ann and Bob each add a line to one file, and Ann's branch is merged first. No commit then has the
file as Bob applied it. But his squash, *replayed* alone on his base, gives exactly that file.
Unlike a patch ID, this tells apart equal lines in two places.

A wrong replay only gives a hash that no run has recorded.
"""

import hashlib
import os
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from pyengine.client.git.command import output, words
from pyengine.client.git.history import Branch
from pyengine.client.git.patches import FileEdit, Hunk, read_file_edits, read_hunks, split_lines
from pyengine.client.git.work_tree import WorkTree, hash_edit

# A merge usually follows soon after its base. These limit the commits and the file edits that are
# examined after one base, and the bases of one command.
_MAX_COMMITS: Final = 1000
_MAX_EDITS: Final = 200
_MAX_BASES: Final = 25

# Returns those files that the configuration reads.
SelectInputs = Callable[[Collection[Path]], set[Path]]


class Replays:
    """The replays of one command, each of whose rounds looks for the same branches."""

    def __init__(self) -> None:
        # For each base, the edits that the later commits would have made directly on it.
        self._edits: dict[str, set[str]] = {}

    def find_merged(
        self, tree: WorkTree, branches: Sequence[Branch], select_inputs: SelectInputs
    ) -> set[Branch]:
        """Return the branches whose edits all result from replays. Pass the newest first."""
        unseen = dict.fromkeys(each.base for each in branches if each.base not in self._edits)
        bases = list(unseen)[: _MAX_BASES - len(self._edits)]
        for base in bases:
            self._edits[base] = set()
        if earlier := [base for base in bases if base != tree.commit]:
            for chain in _find_chains(tree, earlier):
                self._replay_chain(tree.top, chain, earlier, select_inputs)
        return {each for each in branches if each.edits <= self._edits.get(each.base, set())}

    def _replay_chain(
        self, top: Path, chain: list[str], bases: Iterable[str], select_inputs: SelectInputs
    ) -> None:
        position = {commit: index for index, commit in enumerate(chain)}
        following = {
            base: range(position[base] + 1, len(chain))[:_MAX_COMMITS]
            for base in position.keys() & bases
        }
        examined = sorted({index for indexes in following.values() for index in indexes})
        parents = {chain[index]: chain[index - 1] for index in examined}

        edits = _of_repeated_files(read_file_edits(top, parents))
        paths = {name: top / os.fsdecode(name) for name in {edit.name for edit in edits}}
        inputs = select_inputs(paths.values())
        edits = [edit for edit in edits if paths[edit.name] in inputs]

        windows = {}
        for base, indexes in following.items():
            later = (edit for edit in edits if position[edit.commit] in indexes)
            windows[base] = _of_repeated_files(islice(later, _MAX_EDITS))
        hunks = read_hunks(top, {edit for window in windows.values() for edit in window})
        for base, window in windows.items():
            self._edits[base].update(_replay_all(top, window, hunks))


def _find_chains(tree: WorkTree, bases: Sequence[str]) -> list[list[str]]:
    """Return the first-parent histories since the bases, each with its oldest commit first.

    A branch that has merged the default branch has that one's squashes only in a second parent.
    """
    oldest = words(tree.top, "merge-base", "--octopus", *bases)
    before = [f"{commit}^@" for commit in oldest]
    chains: list[list[str]] = []
    for head in (tree.commit, tree.merge_base):
        if head and not any(head in chain for chain in chains):
            listing = ("rev-list", "--first-parent", "--reverse", head, "--not", *before, "--")
            chains.append(words(tree.top, *listing))
    return chains


def _of_repeated_files(edits: Iterable[FileEdit]) -> list[FileEdit]:
    """Leave out the files with a single edit, which history.py finds without a replay."""
    edits = list(edits)
    numbers = Counter(edit.name for edit in edits)
    return [edit for edit in edits if numbers[edit.name] > 1]


def _replay_all(
    top: Path, edits: Iterable[FileEdit], hunks: dict[FileEdit, list[Hunk]]
) -> Iterator[str]:
    """Yield the hash of each edit as if it were the first of its file."""
    files: dict[bytes, _File] = {}
    for edit in edits:
        if edit.name not in files:
            base = split_lines(output(top, "cat-file", "blob", edit.old_blob) or b"")
            files[edit.name] = _File(base, [_Line(text, index) for index, text in enumerate(base)])
        elif (text := files[edit.name].replay(hunks[edit])) is not None:
            algorithm = "sha1" if len(edit.old_blob) == 40 else "sha256"
            blob = hashlib.new(algorithm, b"blob %d\0%s" % (len(text), text), usedforsecurity=False)
            yield hash_edit(blob.hexdigest().encode(), edit.name)
        files[edit.name].advance(hunks[edit])


class _Line(NamedTuple):
    text: bytes
    # Its index in the base's file, or None if a later commit has added it.
    origin: int | None


@dataclass
class _File:
    """A file in the base, and after the commits so far."""

    base: list[bytes]
    lines: list[_Line]

    def replay(self, hunks: Sequence[Hunk]) -> bytes | None:
        """Return the base's text with the next commit's hunks, unless they need other commits."""
        result = list(self.base)
        for hunk in reversed(hunks):
            removed = [line.origin for line in self.lines[hunk.start : hunk.end]]
            start = removed[0] if removed else self._find_place(hunk)
            if start is None or removed != list(range(start, start + len(removed))):
                return None
            result[start : start + len(removed)] = hunk.added
        return b"".join(result)

    def advance(self, hunks: Sequence[Hunk]) -> None:
        """Apply the next commit's hunks. A line that is edited in place keeps its origin."""
        for hunk in reversed(hunks):
            origins = [line.origin for line in self.lines[hunk.start : hunk.end]]
            if len(origins) != len(hunk.added):
                origins = [None] * len(hunk.added)
            self.lines[hunk.start : hunk.end] = map(_Line, hunk.added, origins)

    def _find_place(self, insertion: Hunk) -> int | None:
        """Return where new lines go in the base: after the nearest line that it has, too.

        Lines that are nested in another commit's new entry have no place there.
        """
        depth = min((_depth(text) for text in insertion.added if text.strip()), default=0)
        for line in reversed(self.lines[: insertion.start]):
            if line.origin is not None:
                return line.origin + 1
            if line.text.strip() and _depth(line.text) < depth:
                return None
        return 0


def _depth(text: bytes) -> int:
    return len(text) - len(text.lstrip(b" \t-"))  # the dash of a YAML list indents its element
