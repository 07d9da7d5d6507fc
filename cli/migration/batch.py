"""Choose the states of a migration, and transfer a few at a time."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

from cli.client import Client, decode
from cli.migration.store import Store
from cli.migration.transfer import Result, Transfer
from cli.output import escaped
from pyengine.errors import KilolockError

_IN_FLIGHT: Final = 4
# Every other state would fail in the same way.
_FATAL: Final = ("unauthenticated", "server_unavailable", "server_too_old", "unexpected_answer")


@dataclass(frozen=True)
class Batch:
    """One run of `kl migrate`. `progress` gets each result, its number and the total."""

    store: Store
    prefix: str
    only: Sequence[str]
    exclude: Sequence[str]
    dry_run: bool
    progress: Callable[[Result, int, int], None]

    async def move_in(self, client: Client, *, history: bool) -> list[Result]:
        """Import the states of the store."""
        files = await asyncio.to_thread(self._files)
        if not files:
            raise KilolockError(
                "state_not_found",
                f"no state files match below {self.store.location('')}; name a directory or a key"
                " prefix, and check -only and -exclude",
            )
        return await self._run(client, files, lambda each: each.move_in(history=history))

    async def move_out(self, client: Client, *, force: bool) -> list[Result]:
        """Export states. One that already has a file in the store goes back to that file."""
        existing = await asyncio.to_thread(self._files)
        locks = {
            row["name"]: row["locked_by"] for row in decode(await client.call("list_states", {}))
        }
        files = {
            name: existing.get(name) or [self.store.key_for(name.removeprefix(self.prefix))]
            for name in locks
            if name.startswith(self.prefix)
        }
        files = {name: keys for name, keys in files.items() if self._is_selected(name, keys[0])}
        if not files:
            raise KilolockError("state_not_found", "no state matches; see kl list")
        return await self._run(
            client, files, lambda each: each.move_out(locks[each.result.state], force=force)
        )

    def _files(self) -> dict[str, list[str]]:
        """Return the keys for each state name. More than one is a conflict."""
        files: dict[str, list[str]] = {}
        for name, key in self.store.find():
            if self._is_selected(self.prefix + name, key):
                files.setdefault(self.prefix + name, []).append(key)
        for name, keys in files.items():
            if len(keys) > 1:  # a renamed key leaves a delete marker behind
                files[name] = sorted(filter(self.store.revisions, keys)) or keys[:1]
        return files

    def _is_selected(self, name: str, key: str = "") -> bool:
        if any(fnmatchcase(text, pattern) for text in (name, key) for pattern in self.exclude):
            return False
        return not self.only or any(fnmatchcase(name, pattern) for pattern in self.only)

    async def _run(
        self,
        client: Client,
        files: dict[str, list[str]],
        move: Callable[[Transfer], Awaitable[None]],
    ) -> list[Result]:
        waiting = iter(sorted(files.items()))
        uses = Counter(keys[0] for keys in files.values())
        results: list[Result] = []

        async def work() -> None:
            for name, keys in waiting:
                result = Result(escaped(name), escaped(self.store.location(keys[0])))
                try:
                    _require_usable(name, keys, uses[keys[0]])
                    result.state = name
                    await move(Transfer(client, self.store, keys[0], result, self.dry_run))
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


def _require_usable(name: str, keys: list[str], states_in_file: int) -> None:
    if states_in_file > 1:
        raise KilolockError(
            "migration_failed", f"{name} and another state map to one file; -exclude all but one"
        )
    if len(keys) > 1:
        raise KilolockError(
            "migration_failed", f"{' and '.join(keys)} map to one name; -exclude all but one"
        )
    if name.encode(errors="replace").decode() != name:
        raise KilolockError("migration_failed", "the file name is not UTF-8")
