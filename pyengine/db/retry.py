"""Repeat a transaction that PostgreSQL rolled back because of a conflict with another one."""

import random
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final, TypeVar

import psycopg

from pyengine.db.errors import CONFLICTS
from pyengine.errors import KilolockError
from pyengine.network.retrying import retry_async

if TYPE_CHECKING:
    from tenacity import RetryCallState

T = TypeVar("T")
Failure = psycopg.Error | KilolockError

_ATTEMPTS: Final = 5
_SECONDS: Final = 30
_PAUSE_SECONDS: Final = (0.1, 0.9)  # random, so that rivals do not meet again


def is_conflict(failure: Failure) -> bool:
    """Return whether an error is a deadlock or a serialization failure. Nothing was committed."""
    return failure.sqlstate in CONFLICTS


async def retried(
    transaction: Callable[[], Awaitable[T]],
    *,
    when: Callable[[Failure], bool] = is_conflict,
    seconds: float | None = None,
) -> T:
    """Try a whole transaction for 30 seconds, and at least five times. Raises the last error.

    `when` selects the errors to retry. It must accept only errors that imply a rollback. If
    `seconds` is given, the retries last that long instead, however few attempts that allows.
    """
    started = time.monotonic()

    def is_last(state: "RetryCallState") -> bool:
        elapsed = time.monotonic() - started
        is_exhausted = state.attempt_number >= _ATTEMPTS and elapsed >= _SECONDS
        return is_exhausted if seconds is None else elapsed >= seconds

    return await retry_async(
        transaction,
        lambda error: isinstance(error, Failure) and when(error),
        stop=is_last,
        wait=lambda _: random.uniform(*_PAUSE_SECONDS),  # noqa: S311 - not a secret
    )
