"""Database access for the web UI, with the caller's permissions.

Pages use only the views and functions of schema kl that analysts may use, which mask secrets.
"""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, asynccontextmanager
from decimal import Decimal
from functools import partial
from typing import Any, Final, TypeVar

from psycopg.errors import QueryCanceled
from psycopg.rows import namedtuple_row
from psycopg.types.json import set_json_loads
from sanic import Request

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.queries import user_sql
from pyengine.queries.query import QueryDoor
from pyengine.queries.query_file import QueryFile
from pyengine.store.places import Places
from server.auth import caller_of
from server.readers import ReaderPool
from server.replica import following

T = TypeVar("T")

_STATE: Final = """
    select s.*, %(name)s::text as name, (
        select count(*)
        from kl.drift as d
        where d.state_id = s.state_id and d.drift_kind in ('changed', 'deleted')
    ) as drift
    from kl.states as s
    where s.state_id = (select kl.state_id(%(name)s))
        and (select kl.state_id(%(name)s)) is not null  -- raises even if there are no states
"""
load_json: Final = partial(json.loads, parse_float=Decimal)


class Reader:
    """Runs queries in one read-only transaction of the caller."""

    def __init__(self, conn: db.Connection, request: Request, *, is_placed: bool = False) -> None:
        self._conn = conn
        self._request = request
        self._is_placed = is_placed
        self._seconds: float | None = None  # the transaction's statement_timeout
        self.query_runner: QueryDoor = request.app.ctx.readers.door
        self.places: Places = request.app.ctx.readers.places
        self.caller = caller_of(request)

    async def rows(self, query: str, share: float = 1, /, **values: object) -> list[Any]:
        """Return the rows of a query. Each has its columns as attributes. Raises `query_busy`.

        `share` is the fraction of KL_QUERY_SECONDS that the query may take. It is positional, so
        that a value of the query can have any name.
        """
        seconds = await self._limit_time(share)
        cursor = self._conn.cursor(row_factory=namedtuple_row)
        set_json_loads(load_json, cursor)
        try:
            await cursor.execute(query.encode(), values)
        except QueryCanceled as exc:
            raise KilolockError(
                "query_busy",
                f"a query took longer than {seconds:g} s; try again, or raise KL_QUERY_SECONDS",
                sqlstate=exc.sqlstate,
            ) from exc
        return await cursor.fetchall()

    async def export(self, query: str) -> QueryFile:
        """Return all rows of a query without placeholders, within the limits of kl query."""
        await self._limit_time(1)
        return await self.query_runner.export_in(self._conn, query)

    async def rows_everywhere(
        self, query: str, share: float = 1, /, *, complete: bool = False, **values: object
    ) -> list[Any]:
        """Run a query about other states. Only the main database's views include all databases.

        If a database is unreachable, the query reads only this state's database, and the page
        gets a warning. With `complete`, it fails instead.
        """
        if self._is_placed:
            try:
                return await self.rows_apart(query, share, **values)
            except KilolockError as exc:
                # The outage of a third database must not take this state's pages down.
                if complete or exc.code not in ("database_unavailable", "environment_elsewhere"):
                    raise
                self._request.ctx.lacks_database = True
        return await self.rows(query, share, **values)

    async def rows_apart(self, query: str, share: float = 1, /, **values: object) -> list[Any]:
        """Run a query in a new transaction of the main database, as a deferred page must."""
        return await self.places.main.run(
            lambda conn: Reader(conn, self._request).rows(query, share, **values),
            self.caller,
            read_only=True,
        )

    async def row(self, query: str, **values: object) -> Any:  # noqa: ANN401 - any columns
        """Return the only row of a query."""
        (row,) = await self.rows(query, **values)
        return row

    @asynccontextmanager
    async def attempt(self) -> AsyncIterator[None]:
        """Run a block in a savepoint, and raise its errors as KilolockError."""
        with db.translated():
            async with self._conn.transaction():
                yield

    def collecting_warnings(self) -> AbstractContextManager[list[str]]:
        """Collect the warnings of functions that leave something out of their results."""
        return user_sql.collecting_warnings(self._conn)

    async def find_gaps(self, *, history: bool = False) -> list[str]:
        """Return a warning for each reason why queries cannot fully see the caller's states."""
        query = "select kl.incomplete_notices(%(history)s) as line"
        return [row.line for row in await self.rows(query, history=history)]

    async def state(self, name: str | None) -> Any:  # noqa: ANN401 - the columns of _STATE
        """Return a state with its current version. Raises `state_not_found` or `forbidden`."""
        rows = await self.rows(_STATE, name=name or "")
        if not rows:
            raise KilolockError("state_not_found", f'state "{name}" has not been written yet')
        return rows[0]

    async def _limit_time(self, share: float) -> float:
        """Give the next statements a share of KL_QUERY_SECONDS, and return their seconds."""
        seconds: float = share * self._request.app.ctx.settings.query_seconds
        if seconds != self._seconds:
            # A page about one version must fail without it (history/queried_version.sql).
            settings = {"statement_timeout": f"{seconds:g}s", "kl.exact_versions": "on"}
            await db.apply_settings(self._conn, settings)
            self._seconds = seconds
        return seconds


async def with_reader(
    readers: ReaderPool, request: Request, state: str | None, work: Callable[[Reader], Awaitable[T]]
) -> T:
    """Run `work` on the replica if it is up to date, otherwise in the state's database."""
    caller, places = caller_of(request), readers.places

    async def read(database: db.Database, caller: db.Caller) -> T:
        # A page can deadlock with a migration, which locks the views in another order.
        reader = partial(Reader, request=request, is_placed=database is not places.main)
        return await database.run(lambda conn: work(reader(conn)), caller, read_only=True)

    async with readers.explaining_timeouts(caller):
        if readers.replica:
            try:
                async with following(readers.replica, places.main, caller) as conn:
                    return await work(Reader(conn, request))
            except KilolockError as exc:
                if exc.code == "query_busy":  # it would be as slow on the primary
                    raise
        return await places.run(state, caller, read)
