"""Explain a timeout while the query cache is rebuilt."""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Final

import psycopg

from pyengine import db
from pyengine.errors import KilolockError

_PROGRESS: Final = """
    select
        sum(progress.cached_objects)::bigint, sum(progress.objects)::bigint,
        count(*) filter (where progress.is_complete), count(*)
    from kl.cache_progress as progress
"""


@asynccontextmanager
async def explaining_timeouts(
    transaction: Callable[[], AbstractAsyncContextManager[db.Connection]],
) -> AsyncIterator[None]:
    """Add the progress of the cache to the block's timeout. `transaction` opens one to read it."""
    try:
        yield
    except KilolockError as exc:
        if exc.sqlstate == psycopg.errors.QueryCanceled.sqlstate:
            with suppress(KilolockError, psycopg.Error):  # the timeout is the error to report
                async with transaction() as conn:
                    exc.message += await describe_rebuild(conn)
        raise


async def describe_rebuild(conn: db.Connection) -> str:
    """Return sentences to append to a timeout's message, or "" if the cache is complete."""
    with suppress(psycopg.Error):
        async with conn.transaction(force_rollback=True):
            await conn.execute("set local statement_timeout = '2s'")
            cached, objects, complete, states = await db.fetch_one(conn, _PROGRESS)
            if complete < states:
                return (
                    ". Queries are slow until kld serve has rebuilt their cache, as after an"
                    f" upgrade. Objects done: {cached:,} of {objects:,}. States done, with their"
                    f" history: {complete:,} of {states:,}. kl.cache_progress lists them"
                )
    return ""
