"""Run the checks of `kld doctor` in the background, and keep their statuses for /metrics.

The results stay in this server's memory, so they need no write, and survive a full disk. The scrape
itself runs only the checks `write` and `backup` (kl.metrics).
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.settings import Settings
from pyengine.store.places import Places, Work
from server import checks
from server.checks import Check

# The status of a check that has itself failed. It follows those of `checks.STATUSES`.
_FAILED: Final = 3
_FIRST_SECONDS: Final = 5
_MINUTE: Final = 60
_HOUR: Final = 3600


class Monitor:
    """The latest status of each check. Its coroutines run in the thread of the readers."""

    def __init__(self, places: Places, settings: Settings, data_dir: Path | None) -> None:
        """`data_dir` is the directory of the embedded database, if the server has one."""
        self._places = places
        self._settings = settings
        self._data_dir = data_dir
        # By the connection string of a database, and the name of a check.
        self._statuses: dict[str, dict[str, int]] = {}
        self._hourly_due: dict[str, float] = {}

    def statuses(self, database: db.Database) -> dict[str, int]:
        """Return the statuses in a database. A check is missing until it has run once."""
        return self._statuses.get(database.conninfo, {})

    async def run(self) -> None:
        """Repeat the checks until cancelled. The long hourly ones do not delay the others."""
        await asyncio.sleep(_FIRST_SECONDS)
        await asyncio.gather(self._repeat(self._check_often), self._repeat(self._check_hourly))

    async def _repeat(self, check: Work[None]) -> None:
        async def check_if_up(database: db.Database, caller: db.Caller) -> None:
            with suppress(KilolockError):  # the scrape itself reports a database that is down
                await check(database, caller)

        while True:
            with suppress(KilolockError):
                await self._places.run_everywhere(db.Caller(), check_if_up)
            await asyncio.sleep(_MINUTE)

    async def _check_often(self, database: db.Database, caller: db.Caller) -> None:
        own: dict[str, Callable[[db.Connection], Awaitable[Check | list[Check]]]] = {
            "schema": checks.check_schema
        }
        if database is self._places.main:
            own |= {
                "clock": checks.check_clock,
                "roles": checks.check_roles,
                "queries": lambda _: checks.check_queries(self._settings),
                "disk": partial(checks.check_disk, directory=self._data_dir),
            }
        for name, check in own.items():
            try:
                found = await database.run(check, caller, read_only=True)
                results = found if isinstance(found, list) else [found]
                status = max(checks.STATUSES.index(result.status) for result in results)
            except (KilolockError, OSError):
                status = _FAILED
            self._update(database, {name: status})
        await self._check_in_sql(database, caller, "minute")

    async def _check_hourly(self, database: db.Database, caller: db.Caller) -> None:
        if time.monotonic() >= self._hourly_due.get(database.conninfo, 0):
            await self._check_in_sql(database, caller, "hour")
            self._hourly_due[database.conninfo] = time.monotonic() + _HOUR

    async def _check_in_sql(self, database: db.Database, caller: db.Caller, pace: str) -> None:
        rows = await database.run(
            lambda conn: db.call_rows(conn, "check_statuses", pace=pace), caller, read_only=True
        )
        self._update(database, {row.name: row.status for row in rows})

    def _update(self, database: db.Database, statuses: dict[str, int]) -> None:
        # Replace the dictionary, because a scrape in the other thread may be reading it.
        self._statuses[database.conninfo] = self.statuses(database) | statuses
