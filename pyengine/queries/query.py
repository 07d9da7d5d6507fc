"""Run a query that a user wrote, with the privileges of an analyst and within limits.

The role protects the database: it is a member of kl_analyst only, in a read-only transaction. So
Python does not need to decide what a statement may do. Each query runs in a new session. It is a
subquery of a statement that turns its rows into JSON.

`ask` returns a preview for a person, which ends at a limit. `export` returns every row, or fails.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import (
    AbstractAsyncContextManager,
    ExitStack,
    aclosing,
    asynccontextmanager,
    nullcontext,
    suppress,
)
from functools import partial
from typing import Final

import msgspec
import psycopg
from msgspec import Struct

from pyengine import db
from pyengine.db import session
from pyengine.db.cache_progress import explaining_timeouts
from pyengine.errors import KilolockError
from pyengine.queries import user_sql
from pyengine.queries.query_file import Answer, Column, QueryFile
from pyengine.queries.user_sql.parsing import read_statement
from pyengine.settings import DEFAULT_QUERY_SECONDS

_SETTINGS: Final = {
    "transaction_read_only": "on",
    "lock_timeout": "2s",
    "max_parallel_workers_per_gather": "0",
    "client_min_messages": "warning",
}
_MAY_DO_MORE: Final = """
    select r.rolsuper or r.rolcreaterole or r.rolcreatedb or r.rolreplication or r.rolbypassrls
        or exists (
            select from pg_catalog.pg_roles as p
            where pg_catalog.pg_has_role(r.oid, p.oid, 'member') and (
                p.rolsuper or p.rolname in ('kl_owner', 'kl_server', 'kl_secrets')
                or p.rolname ~ '^pg_(read|write|execute)_'
            )
        )
    from pg_catalog.pg_roles as r
    where r.rolname = session_user
"""
_TYPES: Final = """
    select pg_catalog.array_agg(pg_catalog.format_type(t.code::pg_catalog.oid, null) order by t.no)
    from pg_catalog.unnest(%s::pg_catalog.int8[]) with ordinality as t (code, no)
"""
# Each row becomes one line of JSON, and is sent in pieces. Pieces are fetched in batches for speed,
# and a batch of whole rows could have any size. The columns get names of our own, because the
# query's names may repeat, or hide an alias. The condition runs before the first row: the functions
# that a query calls need nested loops, even if it was planned without them.
_ROWS: Final = r"""
    select substr(piece.line, piece.start, {piece_bytes})
    from (
        select r.line, generate_series(1, octet_length(r.line), {piece_bytes}) as start
        from (
            select convert_to('[' || replace(
                array_to_string(array[{values}]::text[], ', ', 'null'), chr(10), ' '
            ) || ']' || chr(10), 'UTF8') as line
            from ({query}
            ) as q {names}
            limit {rows}
        ) as r
        where (select pg_catalog.set_config('enable_nestloop', 'on', true)) is not null
    ) as piece
"""
_PIECE_BYTES: Final = 16 << 10
_BATCH_PIECES: Final = 500


class Limits(Struct, frozen=True):
    """The limits of one query. `sessions` run at once; others wait for `patience` seconds."""

    # Of a preview. The bytes also limit a single row of an export.
    rows: int = 10_000
    bytes: int = 16 << 20
    exported_rows: int = 1_000_000
    exported_bytes: int = 2 << 30
    seconds: int = DEFAULT_QUERY_SECONDS
    sessions: int = 4
    patience: int = 10


class QueryDoor:
    """Runs queries as one role. Without a role, every query is refused."""

    def __init__(self, conninfo: str | None, limits: Limits | None = None) -> None:
        self._conninfo = conninfo
        self.limits = limits or Limits()
        self._slots = asyncio.Semaphore(self.limits.sessions)

    async def ask(self, text: str) -> Answer:
        """Run one statement that reads, and return its first rows.

        Raises `query_refused`, `query_failed`, `query_busy`, `query_door_closed`.
        """
        rows: list[msgspec.Raw] = []
        size = 0

        def keep(row: bytes) -> None:
            nonlocal size
            size += len(row)
            if len(rows) < self.limits.rows and size <= self.limits.bytes:
                rows.append(msgspec.Raw(row))

        async with self.session() as conn:
            answer = await self._run(conn, text, self.limits.rows + 1, lambda _columns: None, keep)
        return msgspec.structs.replace(
            answer, rows=rows, row_count=len(rows), truncated=len(rows) < answer.row_count
        )

    async def export(self, text: str) -> QueryFile:
        """Run one statement that reads, and return all its rows. The caller closes the file.

        Raises what `ask` raises, and `disk_full`.
        """
        return await self._export(self._transaction(), text)

    async def export_in(self, conn: db.Connection, text: str) -> QueryFile:
        """Like `export`, in any transaction. No user may have written `text`."""
        return await self._export(nullcontext(conn), text)

    async def _export(
        self, transaction: AbstractAsyncContextManager[db.Connection], text: str
    ) -> QueryFile:
        """Write a result, which keeps its slot until it is closed. That bounds the disk's use."""
        await self._take_slot()
        result = QueryFile(partial(self._release_slot, asyncio.get_running_loop()))
        rows = size = 0

        def write(row: bytes) -> None:
            nonlocal rows, size
            rows += 1
            size += len(row)
            if rows > self.limits.exported_rows:
                raise _too_large(f"{self.limits.exported_rows:,} rows")
            if size > self.limits.exported_bytes:
                raise _too_large(f"{self.limits.exported_bytes >> 20:,} MiB")
            result.write_row(row)

        with ExitStack() as on_failure:
            on_failure.callback(result.close)
            async with transaction as conn:
                try:
                    most = self.limits.exported_rows + 1
                    result.write_end(await self._run(conn, text, most, result.write_start, write))
                    result.file.flush()
                except OSError as exc:
                    message = f"cannot write the result to a temporary file: {exc.strerror}"
                    raise KilolockError("disk_full", f"{message}; set TMPDIR") from exc
            on_failure.pop_all()
        return result

    @asynccontextmanager
    async def session(self) -> AsyncIterator[db.Connection]:
        """Yield a read-only transaction of the role. Raises `query_busy`, `query_door_closed`."""
        await self._take_slot()
        try:
            async with self._transaction() as conn:
                yield conn
        finally:
            self._slots.release()

    async def _take_slot(self) -> None:
        try:
            async with asyncio.timeout(self.limits.patience):
                await self._slots.acquire()
        except TimeoutError as exc:
            message = "too many queries or downloads at once; try again"
            raise KilolockError("query_busy", message) from exc

    def _release_slot(self, loop: asyncio.AbstractEventLoop) -> None:
        """Release a slot from any thread."""
        with suppress(RuntimeError):  # the loop has ended, so nothing waits for a slot
            loop.call_soon_threadsafe(self._slots.release)

    @asynccontextmanager
    async def _transaction(self) -> AsyncIterator[db.Connection]:
        async with explaining_timeouts(self._new_session), self._new_session() as conn:
            yield conn

    @asynccontextmanager
    async def _new_session(self) -> AsyncIterator[db.Connection]:
        if self._conninfo is None:
            raise KilolockError(
                "query_door_closed",
                "the server has no role for queries; its administrator must start kld with"
                " KL_QUERY_URL (or --query-url) set to the database, with the role kl_query or"
                " another member of kl_analyst only. Without a server, set it for kl",
            )
        conn = await self._connect(self._conninfo)
        try:
            yield conn
        finally:
            await conn.close()  # without a commit

    async def _connect(self, conninfo: str) -> db.Connection:
        with db.translated():
            # One transaction that never ends: PgBouncer then discards the backend as well, with
            # its prepared statements and whatever the query has set.
            arguments = session.connect_arguments(conninfo, "kilolock query")
            arguments.update(autocommit=False, prepare_threshold=0)
            conn: db.Connection = await psycopg.AsyncConnection.connect(conninfo, **arguments)
            await session.configure(conn)
            await db.apply_settings(
                conn, _SETTINGS | {"statement_timeout": f"{self.limits.seconds}s"}
            )
            if await db.fetch_value(conn, _MAY_DO_MORE):
                role = conn.info.user
                await conn.close()
                raise KilolockError(
                    "query_door_closed",
                    f"role {role} may do more than read; set KL_QUERY_URL to a role that is a"
                    " member of kl_analyst only (on the server, if you use one)",
                )
        return conn

    async def _run(
        self,
        conn: db.Connection,
        text: str,
        most_rows: int,
        on_columns: Callable[[list[Column]], None],
        on_row: Callable[[bytes], None],
    ) -> Answer:
        """Hand the columns and then each row to the callbacks. Return the rest of the result."""
        user_sql.require_sendable(text)
        is_explain = bool(user_sql.EXPLAIN.match(text))
        row_count = 0
        try:
            with user_sql.collecting_warnings(conn) as omissions:
                if is_explain:
                    columns = [Column("QUERY PLAN", "text")]
                    rows = _explain(conn, text)
                else:
                    columns = await _describe(conn, text)
                    statement = await read_statement(conn, text)
                    await user_sql.name_queried_states(conn, statement)
                    rows = self._read_rows(conn, text, len(columns), most_rows)
                on_columns(columns)
                async with aclosing(rows):
                    async for row in rows:
                        self._require_small(row)
                        row_count += 1
                        on_row(row)
        except psycopg.Error as exc:
            raise user_sql.describe_error(exc, text) from exc
        gaps: list[str] = []
        has_wrong_rows = False
        if not is_explain:
            gaps, has_wrong_rows = await user_sql.judge_result(conn, text, statement)
        return Answer(
            columns,
            [],
            row_count,
            truncated=False,
            warnings=omissions + gaps,
            incomplete=bool(omissions) or has_wrong_rows,
        )

    async def _read_rows(
        self, conn: db.Connection, text: str, width: int, most_rows: int
    ) -> AsyncGenerator[bytes, None]:
        names = [f"c{number}" for number in range(width)]
        query = _ROWS.format(
            query=user_sql.cut_end(text),
            names=f"({', '.join(names)})" if names else "",
            values=", ".join(f"to_json(q.{name})::text" for name in names),
            rows=most_rows,
            piece_bytes=_PIECE_BYTES,
        )
        await user_sql.avoid_rescans(conn, query)
        row = bytearray()
        pieces = conn.cursor(binary=True).stream(query.encode(), size=_BATCH_PIECES)
        async with aclosing(pieces):  # type: ignore[type-var]  # it is a generator
            async for (piece,) in pieces:
                row += piece
                if row.endswith(b"\n"):
                    yield bytes(row[:-1])
                    row.clear()
                else:
                    self._require_small(row)

    def _require_small(self, row: bytes | bytearray) -> None:
        if len(row) > self.limits.bytes:
            raise KilolockError(
                "query_failed", "one row is too large for a result; select fewer or smaller columns"
            )


async def _describe(conn: db.Connection, text: str) -> list[Column]:
    described = await user_sql.describe(conn, text)
    types = await db.fetch_value(conn, _TYPES, ([column.type_code for column in described],))
    return [Column(column.name, kind) for column, kind in zip(described, types or (), strict=True)]


async def _explain(conn: db.Connection, text: str) -> AsyncGenerator[bytes, None]:
    """Yield the lines of a plan, one at a time. A stream refuses a second statement."""
    lines = conn.cursor().stream(text.encode())
    async with aclosing(lines):  # type: ignore[type-var]  # it is a generator
        async for line in lines:
            yield msgspec.json.encode(line)


def _too_large(limit: str) -> KilolockError:
    return KilolockError(
        "query_failed", f"the result has more than {limit}; split the query, such as by state_name"
    )
