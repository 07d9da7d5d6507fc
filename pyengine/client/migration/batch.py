"""The steps that an import and an export share: select states, and transfer a few at a time.

`importing` or `exporting` pairs state names with files in the store. `Batch.run` then transfers
each pair. A failure of one state is reported in its result, and does not stop the others.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Final

from pyengine.client.migration.sources.store import (
    ListedFile,
    StateSource,
    UnusableError,
    has_state_content,
)
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.reporter import Reporter
from pyengine.client.text import escaped
from pyengine.errors import KilolockError

# Each transfer holds its state in memory, so the largest states determine the memory use.
_CONCURRENT_TRANSFERS: Final = 4
# These errors end the run, because every other state would fail in the same way.
_FATAL_CODES: Final = (
    "unauthenticated",
    "server_unavailable",
    "server_too_old",
    "unexpected_answer",
)

# The files for each state name. Several are a conflict.
Files = dict[str, list[ListedFile]]


@dataclass(frozen=True)
class Batch:
    """The store and the options of one import or export."""

    reporter: Reporter
    store: StateSource
    # The -prefix options. Each is empty or ends with a slash. An import uses the last one.
    prefixes: Sequence[str]
    only: Sequence[str]
    exclude: Sequence[str]
    dry_run: bool
    # Gets each result, its number and the total.
    progress: Callable[[TransferResult, int, int], None]
    # The values of -dynamodb-table, and whether -endpoint was given.
    lock_tables: Sequence[str] = ()
    has_endpoint: bool = False
    # The number of files that an import has ignored, by `ListedFile.ignored_as` or as "excluded".
    ignored: Counter[str] = field(default_factory=Counter)

    def is_state(self, entry: ListedFile) -> bool | None:
        """Return whether a file is a state, by its name or else by its first bytes.

        None means that the name does not tell, and the file is archived or forbidden.
        """
        try:
            return entry.is_known_state or has_state_content(self.store.read_start(entry.key))
        except (UnusableError, PermissionError):
            return None
        except (KilolockError, OSError):
            return True  # the transfer then tries again, or fails

    def prefer_present(self, entries: list[ListedFile]) -> list[ListedFile]:
        """Return the files that still exist, or else the first one.

        A renamed S3 key leaves a delete marker behind, which must not conflict with the new key.
        """
        if len(entries) <= 1:
            return entries
        entries = sorted(entries, key=lambda entry: entry.key)
        return [entry for entry in entries if self.store.revisions(entry.key)] or entries[:1]

    def is_excluded(self, name: str, key: str) -> bool:
        """Return whether -exclude matches a state or its file."""
        return any(fnmatchcase(name, glob) or fnmatchcase(key, glob) for glob in self.exclude)

    def is_selected(self, name: str, key: str = "") -> bool:
        """Return whether -only and -exclude admit a state and its file."""
        if self.is_excluded(name, key):
            return False
        return not self.only or any(fnmatchcase(name, pattern) for pattern in self.only)

    async def run(
        self,
        files: Files,
        move: Callable[[str, TransferResult], Awaitable[None]],
    ) -> list[TransferResult]:
        """Call `move` with each key and its result. An error of one state becomes its problem."""
        # The workers share this iterator, so each state is taken once.
        waiting = iter(sorted(files.items()))
        states_per_key = Counter(entries[0].key for entries in files.values())
        results: list[TransferResult] = []

        async def work() -> None:
            for name, entries in waiting:
                key = entries[0].key
                result = TransferResult(escaped(name), escaped(self.store.location(key)))
                try:
                    _require_usable(name, entries, states_per_key[key])
                    # The transfer needs the real name. The escaped one only reports an unusable
                    # file.
                    result.state = name
                    await move(key, result)
                except (KilolockError, OSError) as exc:
                    if isinstance(exc, KilolockError) and exc.code in _FATAL_CODES:
                        raise
                    result.problems.append(escaped(str(exc)))
                    result.is_unusable = isinstance(exc, UnusableError | PermissionError)
                results.append(result)
                self.progress(result, len(results), len(files))

        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(_CONCURRENT_TRANSFERS):
                    group.create_task(work())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        return sorted(results, key=lambda result: result.state)


def full_name(prefix: str, name: str) -> str:
    """Return a state's name in Kilolock, with its -prefix.

    No name may end with /lock, which is the lock address of another state. It becomes /lock_.
    """
    full = prefix + name
    return f"{full}_" if full.endswith("/lock") else full


def _require_usable(name: str, entries: list[ListedFile], states_in_file: int) -> None:
    """Raise UnusableError unless exactly one state is paired with one transferable file."""
    if states_in_file > 1:
        raise UnusableError(f"{name} and another state map to one file; -exclude all but one")
    if len(entries) > 1:
        raise UnusableError(
            f"{' and '.join(entry.key for entry in entries)} map to one name; -exclude all"
            " but one. To import the others, repeat the command for each with a different -prefix",
        )
    if entries[0].problem:
        raise UnusableError(entries[0].problem)
    if name.encode(errors="replace").decode() != name:
        raise UnusableError("the file name is not UTF-8")
