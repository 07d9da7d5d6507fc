"""Choose the states of a migration, and transfer a few at a time."""

import asyncio
import re
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Final

from cli.client import ServerClient, decode
from cli.migration.store import Entry, Store, has_state_content, split_name
from cli.migration.transfer import Transfer, TransferResult, read_statuses
from cli.output import escaped
from pyengine.errors import KilolockError
from pyengine.state_url import environment_prefix

_IN_FLIGHT: Final = 4
# Every other state would fail in the same way.
_FATAL: Final = ("unauthenticated", "server_unavailable", "server_too_old", "unexpected_answer")


@dataclass(frozen=True)
class Batch:
    """One run of `kl migrate`. `progress` gets each result, its number and the total.

    prefixes: each is empty or ends with a slash; an import uses the last one. ignored: the number
    of files that each rule has kept out of an import.
    """

    store: Store
    prefixes: Sequence[str]
    only: Sequence[str]
    exclude: Sequence[str]
    dry_run: bool
    progress: Callable[[TransferResult, int, int], None]
    ignored: Counter[str] = field(default_factory=Counter)

    async def move_in(self, client: ServerClient, *, history: bool) -> list[TransferResult]:
        """Import the states of the store."""
        entries = await asyncio.to_thread(list, self.store.find(()))
        files = await asyncio.to_thread(self._sources, await self._keep_names(client, entries))
        if not files:
            raise KilolockError(
                "state_not_found",
                f"no state files match below {self.store.location('')}; name a directory or a key"
                " prefix, and check -only and -exclude",
            )
        return await self._run(client, files, lambda each: each.move_in(history=history))

    async def move_out(self, client: ServerClient, *, force: bool) -> list[TransferResult]:
        """Export states. A state that has or had a file in the store is written to that file."""
        locks = {
            row["name"]: row["locked_by"]
            for row in decode(await client.call("list_states", {}))
            if row["name"].startswith(tuple(self.prefixes))
        }
        statuses = await read_statuses(client, locks)
        origins = {name: status.origin for name, status in statuses.items() if status.origin}
        files = await asyncio.to_thread(self._destinations, list(locks), origins)
        if not files:
            raise KilolockError("state_not_found", "no state matches; see kl list")
        return await self._run(
            client, files, lambda each: each.move_out(locks[each.result.state], force=force)
        )

    async def _keep_names(self, client: ServerClient, entries: list[Entry]) -> list[Entry]:
        """Give each file the name of the state below the prefix that was imported from it."""
        prefix = self.prefixes[-1]
        states = (row["name"] for row in decode(await client.call("list_states", {})))
        below = (name for name in states if name.startswith(prefix))
        names = defaultdict(list)
        for name, status in (await read_statuses(client, below)).items():
            if not environment_prefix(short := name.removeprefix(prefix)):
                names[status.origin].append(short)
        found = ((entry, names[self.store.location(entry.key)]) for entry in entries)
        return [
            e if e.name in old else replace(e, name=min(old, default=e.name)) for e, old in found
        ]

    def _sources(self, found: list[Entry]) -> dict[str, list[Entry]]:
        """Return the files for each state name, and count all others. Several are a conflict."""
        files: dict[str, list[Entry]] = {}
        for entry in found:
            name = _full_name(self.prefixes[-1], entry.name)
            if entry.rule or not self._is_selected(name, entry.key):
                self.ignored[entry.rule or "excluded"] += 1
            elif self._is_state(entry):
                files.setdefault(name, []).append(entry)
            else:
                self.ignored["other"] += 1
        return {name: self._prefer_present(entries) for name, entries in files.items()}

    def _destinations(self, names: list[str], origins: dict[str, str]) -> dict[str, list[Entry]]:
        """Return the file for each selected state. Several are a conflict."""
        families = defaultdict(list)  # the workspaces of each root module
        found = {}
        for entry in self.store.find(origins.values()):
            if not entry.rule and not entry.obstacle:
                families[_family(entry.name)].append(entry)
                found[self.store.location(entry.key)] = entry
        # An origin maps to another name if the import had another source or -prefix.
        for name, origin in origins.items():
            prefix, short = self._split_prefix(name)
            if origin in found and _full_name(prefix, found[origin].name) != name:
                families[_family(short)].append(replace(found[origin], name=short))
        files = {}
        for name in filter(self._is_selected, names):
            prefix, short = self._split_prefix(name)
            family = list(filter(self._is_state, families[_family(short)]))
            entries = self._prefer_present(
                [entry for entry in family if _full_name(prefix, entry.name) == name]
            )
            if not entries:
                keys = self.store.keys_for(short, self._prefer_present(family))
                entries = [Entry(key, short) for key in keys]
            entries = [entry for entry in entries if self._is_selected(name, entry.key)]
            if entries:
                files[name] = entries
        return files

    def _split_prefix(self, name: str) -> tuple[str, str]:
        prefix = max(filter(name.startswith, self.prefixes), key=len)
        return prefix, name.removeprefix(prefix)

    def _is_state(self, entry: Entry) -> bool:
        try:
            return entry.is_certain or has_state_content(self.store.start(entry.key))
        except (KilolockError, OSError):
            return True  # the transfer then names it as unreadable

    def _prefer_present(self, entries: list[Entry]) -> list[Entry]:
        """Drop the delete markers that renamed keys leave behind."""
        if len(entries) <= 1:
            return entries
        entries = sorted(entries, key=lambda entry: entry.key)
        return [entry for entry in entries if self.store.revisions(entry.key)] or entries[:1]

    def _is_selected(self, name: str, key: str = "") -> bool:
        if any(fnmatchcase(text, pattern) for text in (name, key) for pattern in self.exclude):
            return False
        return not self.only or any(fnmatchcase(name, pattern) for pattern in self.only)

    async def _run(
        self,
        client: ServerClient,
        files: dict[str, list[Entry]],
        move: Callable[[Transfer], Awaitable[None]],
    ) -> list[TransferResult]:
        waiting = iter(sorted(files.items()))
        uses = Counter(entries[0].key for entries in files.values())
        results: list[TransferResult] = []

        async def work() -> None:
            for name, entries in waiting:
                key = entries[0].key
                result = TransferResult(escaped(name), escaped(self.store.location(key)))
                try:
                    _require_usable(name, entries, uses[key])
                    result.state = name
                    await move(Transfer(client, self.store, key, result, self.dry_run))
                except (KilolockError, OSError) as exc:
                    if isinstance(exc, KilolockError) and exc.code in _FATAL:
                        raise
                    result.problems.append(escaped(str(exc)))
                results.append(result)
                self.progress(result, len(results), len(files))

        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(_IN_FLIGHT):
                    group.create_task(work())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        return sorted(results, key=lambda result: result.state)


def _full_name(prefix: str, name: str) -> str:
    """No state name may end with /lock: that is the lock address of another state."""
    full = prefix + name
    return f"{full}_" if full.endswith("/lock") else full


def _family(name: str) -> str:
    """Return the prefix that the workspaces of a root module share, also after `_full_name`."""
    return re.sub(r"\block_/\Z", "lock/", split_name(name)[0])


def _require_usable(name: str, entries: list[Entry], states_in_file: int) -> None:
    if states_in_file > 1:
        raise KilolockError(
            "migration_failed", f"{name} and another state map to one file; -exclude all but one"
        )
    if len(entries) > 1:
        raise KilolockError(
            "migration_failed",
            f"{' and '.join(entry.key for entry in entries)} map to one name; -exclude all"
            " but one. To import the others, repeat the command for each with a different -prefix",
        )
    if entries[0].obstacle:
        raise KilolockError("migration_failed", entries[0].obstacle)
    if name.encode(errors="replace").decode() != name:
        raise KilolockError("migration_failed", "the file name is not UTF-8")
