"""Run a query that a user wrote, with the privileges of an analyst and within limits.

The role protects the database: it is a member of kl_analyst only, in a read-only transaction. So
Python does not need to decide what a statement may do. Each query runs in a new session. It is a
subquery of a statement that turns its rows into JSON and counts their bytes.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import msgspec
import psycopg
from msgspec import Struct

from pyengine import _statements, db
from pyengine.db import session
from pyengine.errors import KilolockError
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
# line is null for the rows that exceed the limit of bytes. The condition runs before the first row:
# the functions that a query calls need nested loops, even if it was planned without them.
_ROWS: Final = """
    select case
        when sum(octet_length(r.line)) over (rows unbounded preceding) <= {bytes} then r.line
    end
    from (
        select (
            select coalesce(json_agg(c.value), '[]') from json_each(row_to_json(q)) as c
        )::text as line
        from ({query}
        ) as q
        limit {rows}
    ) as r
    where (select pg_catalog.set_config('enable_nestloop', 'on', true)) is not null
"""


class Limits(Struct, frozen=True):
    """The limits of one query. `sessions` run at once; others wait for `patience` seconds."""

    rows: int = 10_000
    bytes: int = 16 << 20
    seconds: int = DEFAULT_QUERY_SECONDS
    sessions: int = 4
    patience: int = 10


class Column(Struct, frozen=True):
    """A column of a result, with the name of its type in PostgreSQL."""

    name: str
    type: str


class Answer(Struct, frozen=True, omit_defaults=True):
    """The result of a query. Each row is a JSON array, in which numbers keep every digit."""

    columns: list[Column]
    rows: list[msgspec.Raw]
    row_count: int
    truncated: bool
    # Why the result may be partial: hidden states, and what functions of schema kl have left out.
    warnings: list[str] = []


class QueryDoor:
    """Runs queries as one role. Without a role, every query is refused."""

    def __init__(self, conninfo: str | None, limits: Limits | None = None) -> None:
        self._conninfo = conninfo
        self.limits = limits or Limits()
        self._slots = asyncio.Semaphore(self.limits.sessions)

    async def ask(self, text: str) -> Answer:
        """Run one statement that reads.

        Raises `query_refused`, `query_failed`, `query_busy`, `query_door_closed`.
        """
        _statements.require_storable(text)
        async with self.session() as conn:
            try:
                with _statements.collecting_warnings(conn) as warnings:
                    answer = await self._run(conn, text)
            except psycopg.Error as exc:
                raise _statements.describe_error(exc, text) from exc
            if not _statements.EXPLAIN.match(text):
                warnings += await _statements.find_gaps(conn, text)
        return msgspec.structs.replace(answer, warnings=warnings)

    @asynccontextmanager
    async def session(self) -> AsyncIterator[db.Connection]:
        """Yield a read-only transaction of the role. Raises `query_busy`, `query_door_closed`."""
        if self._conninfo is None:
            raise KilolockError(
                "query_door_closed",
                "the server has no role for queries; its administrator must start kld with"
                " KL_QUERY_URL (or --query-url) set to the database, with the role kl_query or"
                " another member of kl_analyst only. Without a server, set it for kl",
            )
        try:
            async with asyncio.timeout(self.limits.patience):
                await self._slots.acquire()
        except TimeoutError as exc:
            raise KilolockError("query_busy", "too many queries at once; try again") from exc
        try:
            conn = await self._connect(self._conninfo)
            try:
                yield conn
            finally:
                await conn.close()  # without a commit
        finally:
            self._slots.release()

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

    async def _run(self, conn: db.Connection, text: str) -> Answer:
        # prepare: only the protocol of prepared statements refuses a second statement.
        if _statements.EXPLAIN.match(text):
            cursor = await conn.execute(text.encode(), prepare=True)
            rows = [msgspec.Raw(msgspec.json.encode(row)) for row in await cursor.fetchall()]
            return Answer([Column("QUERY PLAN", "text")], rows, len(rows), truncated=False)
        described = await _statements.describe(conn, text)
        types = await db.fetch_value(conn, _TYPES, ([column.type_code for column in described],))
        most = self.limits.rows
        query = _ROWS.format(
            query=_statements.cut_end(text), rows=most + 1, bytes=self.limits.bytes
        )
        await _statements.avoid_rescans(conn, query)
        cursor = await conn.execute(query.encode(), prepare=True)
        lines = [line for (line,) in await cursor.fetchall()]
        rows = [msgspec.Raw(line.encode()) for line in lines[:most] if line is not None]
        if lines and not rows:
            raise KilolockError(
                "query_failed", "one row is too large for a result; select fewer or smaller columns"
            )
        columns = [Column(c.name, kind) for c, kind in zip(described, types or (), strict=True)]
        return Answer(columns, rows, len(rows), truncated=len(rows) < len(lines))
