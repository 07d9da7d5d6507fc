"""List the files that a call of `fileset` may return.

A file that kl misses could be edited without a plan, whereas an extra one only costs time. So a
listing has at least Terraform's matches: a character class, for example, matches any character.
As in Terraform, wildcards match hidden files, and symbolic links are followed. In doubt there is no
listing, and the block is always planned.
"""

import os
import re
import stat
import unicodedata
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from pyengine.client.configuration.syntax.directory import stamp

# The search for one pattern gives up after this many files and directories.
MAX_FILES: Final = 10_000

_ANY_DEPTH: Final = "**"
_SPECIAL: Final = re.compile(r"[][*?{}\\\0]")
# Only classes and alternatives of plain characters are supported.
_WILDCARD: Final = re.compile(r"(\*+|\?|\[[!^]?[\w.-]+\]|\{\.?\w[\w.-]*(?:,\.?\w[\w.-]*)*\})")


@dataclass(frozen=True)
class FileSet:
    """The arguments of one call of `fileset`."""

    # The root module, which a relative directory starts from.
    root: Path
    directory: str
    pattern: str

    def search(self) -> "Listing | None":
        """Return the files that match now, or None in doubt."""
        # Terraform also reads wildcards in the directory.
        plain_text = self.directory + _WILDCARD.sub("", self.pattern)
        if _SPECIAL.search(plain_text) or self.directory.startswith("~"):
            return None
        search = _Search(self)
        try:
            names = sorted(set(search.below("", self._steps)))
        except (OSError, _DoubtError):
            return None
        return Listing(self, names, search.stamps) if all(map(self._is_exact, names)) else None

    def path_of(self, name: str) -> Path:
        """Return the absolute path of a result. Terraform removes `..` before it follows links."""
        return Path(os.path.normpath(self.root / self.directory / name))

    @property
    def absolute_pattern(self) -> Path:
        """Return the directory and the pattern as one path."""
        return self.path_of("/".join(self._steps))

    def matches(self, path: Path) -> bool:
        """Return whether the real path of a file, which may be deleted, fits the pattern."""
        return self._real_paths.fullmatch(f"{path}/") is not None

    @cached_property
    def _steps(self) -> list[str]:
        """Return the parts of the pattern between slashes. The last one is for a file's name."""
        steps = os.path.normpath(f"./{self.pattern}").split("/")
        return [*steps, "*"] if steps[-1] == _ANY_DEPTH else steps

    @cached_property
    def _real_paths(self) -> re.Pattern[str]:
        start, steps = "", list(self._steps)
        while len(steps) > 1 and not _WILDCARD.search(steps[0]):
            start += f"{steps.pop(0)}/"
        expression = re.escape(os.path.realpath(self.path_of(start))) + "/"
        for step in steps:
            expression += "(?:[^/]+/)*" if step == _ANY_DEPTH else f"{_expression_of(step)}/"
        return re.compile(expression)

    def _is_exact(self, name: str) -> bool:
        """Return whether Terraform spells a result in the same way."""
        if name.startswith("../") and name != os.path.relpath(self.path_of(name), self.path_of("")):
            return False
        return name.isprintable() and unicodedata.is_normalized("NFC", name)


@dataclass(frozen=True)
class Listing:
    """The result of one search."""

    file_set: FileSet
    # The sorted paths, relative to the call's directory.
    names: list[str]
    # The `stamp` of the searched directories, which shows even a file that came and went.
    stamps: dict[Path, object]

    @property
    def paths(self) -> list[Path]:
        """Return the absolute path for each name."""
        return [self.file_set.path_of(name) for name in self.names]

    def is_outdated(self) -> bool:
        """Return whether a file may have been added, renamed or removed since the search."""
        return self.file_set.search() != self


class _DoubtError(Exception):
    """The search cannot list all matches."""


class _Search:
    """One walk through the directories that a pattern leads to."""

    def __init__(self, file_set: FileSet) -> None:
        self._file_set = file_set
        self._entries_seen = 0
        self.stamps: dict[Path, object] = {}

    def below(self, name: str, steps: Sequence[str]) -> Iterator[str]:
        """Yield the regular files that the remaining steps of the pattern reach from a path."""
        path = self._file_set.path_of(name)
        if not steps:
            # A broken link raises an error, as it does in Terraform.
            if os.path.lexists(path) and stat.S_ISREG(path.stat().st_mode):
                yield name
            return

        step, *rest = steps
        prefix = f"{name}/" if name else ""
        if step == _ANY_DEPTH:
            if path.name == ".terraform":  # `init` and each plan write there
                raise _DoubtError
            yield from self.below(name, rest)
            for entry in self._entries(path):
                yield from self.below(prefix + entry, steps)
        elif _WILDCARD.search(step):
            for entry in filter(re.compile(_expression_of(step)).fullmatch, self._entries(path)):
                yield from self.below(prefix + entry, rest)
        else:
            yield from self.below(prefix + step, rest)

    def _entries(self, directory: Path) -> list[str]:
        """Return the names in a directory, or none if the path is not one."""
        before = stamp(directory)
        try:
            entries = [path.name for path in directory.iterdir()]
        except (FileNotFoundError, NotADirectoryError):
            return []
        if directory not in self.stamps:
            # Plans and logs are usually written to these, so only their names count.
            is_written = directory == self._file_set.root or directory.name == ".terraform"
            self.stamps[directory] = None if is_written else before
            self._entries_seen += len(entries)
        if self._entries_seen > MAX_FILES:
            raise _DoubtError
        return entries


def _expression_of(step: str) -> str:
    """Return a regular expression for the names that one step of a pattern may match."""
    expression = ""
    for piece in _WILDCARD.split(step):
        if piece.startswith("*"):
            expression += "[^/]*"
        elif piece.startswith(("?", "[")):
            expression += "[^/]"
        elif piece.startswith("{"):
            alternatives = map(re.escape, piece[1:-1].split(","))
            expression += f"(?:{'|'.join(alternatives)})"
        else:
            expression += re.escape(piece)
    return expression
