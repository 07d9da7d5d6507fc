"""Ask the database why the result of a query may be incomplete or wrong."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import msgspec
import psycopg
from pglast import ast

from pyengine import db
from pyengine.queries.user_sql.deciding import find_deciding_reads
from pyengine.queries.user_sql.failures import shortened
from pyengine.queries.user_sql.parsing import LONGEST_PARSED, read_statement
from pyengine.queries.user_sql.periods import find_times, starts_all_history
from pyengine.queries.user_sql.reads import Reads, find_reads, only_states
from pyengine.queries.user_sql.tree import function_name, walk
from pyengine.text.wording import listed

_INCOMPLETE: Final = "01KL1"  # the SQLSTATE of a warning that a result leaves something out
_MOST_WARNINGS: Final = 10
_MOST_STATES: Final = 10
_MAY_HAVE_NAMES: Final = re.compile(r"properties|attributes|\btypes?\b", re.IGNORECASE)


class _Omission(msgspec.Struct):
    """The detail of a warning about one state. Those of one cause become one line."""

    state: str
    cause: str


async def name_queried_states(conn: db.Connection, statement: ast.Node | None) -> None:
    """Keep kl.inventory_at from warning of states that the statement's conditions exclude."""
    if not any(function_name(node) == "inventory_at" for node, _ in walk((statement,))):
        return
    if (reads := _find(find_reads, statement)) and (states := only_states(reads)):
        await conn.execute(
            "select set_config('kl.queried_states', %s::text[]::text, true)", [states]
        )


@contextmanager
def collecting_warnings(conn: db.Connection) -> Iterator[list[str]]:
    """Yield a list that receives the warnings of functions that leave something out."""
    warnings: list[str] = []
    omitted: dict[str, set[str]] = defaultdict(set)

    def collect(notice: psycopg.errors.Diagnostic) -> None:
        if notice.sqlstate != _INCOMPLETE:
            return
        if omission := _read_omission(notice):
            omitted[omission.cause].add(omission.state)
            return
        message = shortened(notice.message_primary)
        if len(warnings) >= _MOST_WARNINGS and message not in warnings:
            message = "further warnings are not shown"
        if message not in warnings:
            warnings.append(message)

    conn.add_notice_handler(collect)
    try:
        yield warnings
    finally:
        conn.remove_notice_handler(collect)

    for cause, states in sorted(omitted.items()):
        warnings.append(f"the result leaves out {listed(sorted(states), _MOST_STATES)} ({cause})")


def _read_omission(notice: psycopg.errors.Diagnostic) -> _Omission | None:
    try:
        return msgspec.json.decode(notice.message_detail or "", type=_Omission)
    except msgspec.DecodeError:
        return None


async def find_gaps(conn: db.Connection, text: str, environment: str | None = None) -> list[str]:
    """Return the reasons why the result of the statement `text` may be incomplete.

    A failure is a warning, too, because the rows are still worth printing.
    """
    statement = await read_statement(conn, text)
    return await _find_notices(conn, text, _find(find_reads, statement), environment)


async def judge_result(
    conn: db.Connection, text: str, statement: ast.Node | None
) -> tuple[list[str], bool]:
    """Return the warnings of `find_gaps`, and whether one of them makes the result incomplete.

    `statement` is the result of `read_statement` for `text`.
    """
    reads = _find(find_reads, statement)
    if reads and statement and starts_all_history(statement) and (times := find_times(statement)):
        reads.since = await _earliest(conn, times)
    warnings = await _find_notices(conn, text, reads, None)
    if not warnings:
        return [], False
    deciding = _find(find_deciding_reads, statement)
    if deciding and deciding.times:
        deciding.since = await _earliest(conn, deciding.times)
    return warnings, bool(await _find_notices(conn, text, deciding, None))


async def _earliest(conn: db.Connection, times: list[str]) -> str:
    """Evaluate a query's own expressions for times. If one is no time, assume the worst."""
    values = ", ".join(f"({time})::timestamptz" for time in times)
    try:
        async with conn.transaction(force_rollback=True):
            cursor = await conn.execute(f"select least({values})::text".encode(), prepare=True)
    except psycopg.Error:
        return "-infinity"
    [(earliest,)] = await cursor.fetchall()
    return earliest or "-infinity"


async def _find_notices(
    conn: db.Connection, text: str, reads: Reads | None, environment: str | None
) -> list[str]:
    query = "select kl.query_notices(%s, %s)"
    return _unread(text, reads) + await _fetch_notices(conn, query, (environment, _encode(reads)))


async def find_unknown_names(
    conn: db.Connection,
    text: str,
    environment: str,
    visible: list[str],
    *,
    only_planned_wrappers: bool = False,
) -> list[str]:
    """Return the warnings about a policy's names. Only states with a prefix in `visible` count.

    A check lists masked values by itself, so they get no warning here.
    """
    reads = _find(find_reads, await read_statement(conn, text))
    if reads is None:
        return [] if only_planned_wrappers else _unread(text, reads)
    reads.only_planned_wrappers = only_planned_wrappers
    for path in reads.paths:
        path.reports_masks = False
    query = "select kl.name_notices(%s, %s, %s)"
    return await _fetch_notices(conn, query, (_encode(reads), environment, visible))


def _find(find: Callable[[ast.Node], Reads], statement: ast.Node | None) -> Reads | None:
    try:
        return find(statement) if statement else None
    except RecursionError:
        return None


def _encode(reads: Reads | None) -> str | None:
    return msgspec.json.encode(reads).decode() if reads else None


def _unread(text: str, reads: Reads | None) -> list[str]:
    # If a short text cannot be read, the names may be in a view of the user's own.
    if reads is None and (len(text) <= LONGEST_PARSED or _MAY_HAVE_NAMES.search(text)):
        return ["could not check the names of types and attributes: the statement is too long"]
    return []


async def _fetch_notices(conn: db.Connection, query: str, values: tuple[object, ...]) -> list[str]:
    try:
        # The rollback releases the function's locks, which a later call would take for reads.
        async with conn.transaction(force_rollback=True):
            cursor = await conn.execute(query.encode(), values)
    except psycopg.Error as exc:
        reason = shortened(exc.diag.message_primary) or "the connection was lost"
        return [f"could not check whether the result is complete: {reason}"]
    return list(dict.fromkeys(notice for (notice,) in await cursor.fetchall()))
