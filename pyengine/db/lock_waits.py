"""Keep transactions that wait for a lock from using all sessions of a pool.

The queue for each state in `Places.run_in_turn` is not enough: one write can block the writers of
hundreds of states, and some calls name only an apply run.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final, TypeVar

from pyengine.db.errors import LOCK_TIMEOUT
from pyengine.errors import KilolockError

T = TypeVar("T")

_BRIEFLY: Final = {"lock_timeout": "25ms"}
_PAUSE_SECONDS: Final = 0.2
_CONCURRENT_RETRIES: Final = 2


class LockWaits:
    """A fixed number of slots for transactions that may wait in PostgreSQL without a limit.

    A transaction without a slot runs too, but rolls back if it meets a lock. It then waits here,
    without a session, and is retried until it succeeds or gets a slot.
    """

    def __init__(self, slots: int) -> None:
        self._slots = asyncio.Semaphore(slots)
        self._retries = asyncio.Semaphore(_CONCURRENT_RETRIES)

    async def run(self, transaction: Callable[[Mapping[str, str]], Awaitable[T]]) -> T:
        """Run a repeatable transaction. Its argument is the settings that it must apply."""
        is_retry = False
        while not await self._take_slot(_PAUSE_SECONDS if is_retry else 0):
            try:
                if not is_retry:
                    return await transaction(_BRIEFLY)
                async with self._retries:
                    return await transaction(_BRIEFLY)
            except KilolockError as exc:
                if exc.sqlstate != LOCK_TIMEOUT:
                    raise
            is_retry = True
        try:
            return await transaction({})
        finally:
            self._slots.release()

    async def _take_slot(self, seconds: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await self._slots.acquire()
        return False
