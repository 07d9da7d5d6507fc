"""Fill the query cache in the background, after large writes, new schemas and upgrades.

Queries are slow until then, but Terraform comes first. While clients use the database, one filler
works half of the time. Otherwise several work without a pause, each on another state.
"""

import asyncio
import time
from contextlib import suppress
from typing import Final

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.store.places import Places

_IDLE_SECONDS: Final = 5
# With the first filler, they use half of the readers' sessions.
_MAX_HELPERS: Final = 3
# Whether a session for Terraform's requests, of any server, is working or has just worked. now() is
# the start of the filler's transaction.
_HAS_CLIENTS: Final = """
    select exists (
        select from pg_catalog.pg_stat_activity as session
        where session.datname = current_database() and session.application_name = 'kld'
            and (session.state <> 'idle' or session.state_change > now() - interval '1 second')
    )
"""


async def keep_filled(places: Places) -> None:
    """Work through the backlog of every database until cancelled."""
    helpers: set[asyncio.Task[None]] = set()
    pause: float = _IDLE_SECONDS
    async with asyncio.TaskGroup() as tasks:
        while True:
            await asyncio.sleep(pause)
            pause = await _fill_everywhere(places)
            if not pause and len(helpers) < _MAX_HELPERS:
                helper = tasks.create_task(_help(places))
                helpers.add(helper)
                helper.add_done_callback(helpers.discard)


async def _help(places: Places) -> None:
    """Fill until the first reason for a pause."""
    pause: float = 0
    while not pause:
        pause = await _fill_everywhere(places)


async def _fill_everywhere(places: Places) -> float:
    """Fill each database for about half a second. Return the seconds to pause afterwards."""
    with suppress(KilolockError):  # queries are correct without the cache
        pauses = await places.run_everywhere(db.Caller(), _fill)
        return max((pause for pause in pauses if pause is not None), default=_IDLE_SECONDS)
    return _IDLE_SECONDS


async def _fill(database: db.Database, caller: db.Caller) -> float | None:
    """Return the pause that the database's clients need, or None if nothing was filled."""
    started = time.monotonic()
    with suppress(KilolockError):  # go on with the other databases
        async with database.transaction(caller) as conn:
            if await db.call(conn, "fill_cache"):
                has_clients = await db.fetch_value(conn, _HAS_CLIENTS)
                return time.monotonic() - started if has_clients else 0
    return None
