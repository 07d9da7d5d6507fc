"""Prepare the SQL that a user wrote, as a query or a policy, and explain its errors and gaps."""

import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgspec
import pglast
import psycopg
from pglast import ast

from pyengine import db
from pyengine._statement_reads import find_reads
from pyengine.errors import BY_SQLSTATE, KilolockError

EXPLAIN: Final = re.compile(r"(\s|--[^\n]*\n|/\*.*?\*/)*explain\b", re.IGNORECASE | re.DOTALL)
_LONGEST_PARSED: Final = 10_000  # characters; the parser could run out of stack on longer input
_START: Final = "select * from ("
_INCOMPLETE: Final = "01KL1"  # the SQLSTATE of a warning that a result leaves something out
_MOST_WARNINGS: Final = 10
_MOST_STATES: Final = 10


class _Omission(msgspec.Struct):
    """The detail of a warning about one state. Those of one cause become one line."""

    state: str
    cause: str


def require_storable(text: str) -> None:
    """Raise `query_refused` if a statement cannot be sent to PostgreSQL."""
    if "\0" in text or any("\ud800" <= char <= "\udfff" for char in text):
        raise KilolockError(
            "query_refused", "the query has a character that PostgreSQL cannot store"
        )


async def describe(conn: db.Connection, text: str) -> list[psycopg.Column]:
    """Return the columns of a query, without reading a row."""
    # Only the protocol of prepared statements refuses a second statement.
    cursor = await conn.execute(f"{_START}{cut_end(text)}\n) as q limit 0".encode(), prepare=True)
    return cursor.description or []


async def avoid_rescans(conn: db.Connection, query: str) -> None:
    """Turn nested loops off for the transaction, if they would make a query quadratic."""
    cursor = await conn.execute(f"explain (format json) {query}".encode(), prepare=True)
    [([explained],)] = await cursor.fetchall()
    if _rescans_view(explained["Plan"]):
        await conn.execute("set local enable_nestloop = off")


def _rescans_view(plan: dict[str, Any]) -> bool:
    """Return whether a join reads a whole view of schema kl again for each row of its other side.

    PostgreSQL cannot join by index through a security barrier. It still picks a nested loop if it
    expects a single row, as it does after any two conditions on `attributes`.
    """
    stack = [(plan, False)]
    while stack:
        node, is_repeated = stack.pop()
        if is_repeated and node.get("Function Name") == "readable_places":  # a view's access check
            return True
        is_loop = node["Node Type"] == "Nested Loop" and "Join Filter" in node
        stack += [
            (child, is_repeated or (is_loop and child["Parent Relationship"] == "Inner"))
            for child in node.get("Plans", ())
        ]
    return False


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
        message = notice.message_primary or ""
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
        named = ", ".join(sorted(states)[:_MOST_STATES])
        more = f" and {len(states) - _MOST_STATES} more" if len(states) > _MOST_STATES else ""
        warnings.append(f"the result leaves out {named}{more} ({cause})")


def _read_omission(notice: psycopg.errors.Diagnostic) -> _Omission | None:
    try:
        return msgspec.json.decode(notice.message_detail or "", type=_Omission)
    except msgspec.DecodeError:
        return None


async def find_gaps(conn: db.Connection, text: str, environment: str | None = None) -> list[str]:
    """Return the reasons why the result of the statement `text` may be incomplete.

    This must end its transaction. A failure is a warning, too, because the result is still good.
    """
    statements = _parse(text)
    reads = msgspec.json.encode(find_reads(statements[0].stmt)).decode() if statements else None
    try:
        cursor = await conn.execute("select kl.query_notices(%s, %s)", (environment, reads))
    except psycopg.errors.UndefinedFunction:
        return ["could not check whether the result is complete: the database needs kld migrate"]
    except psycopg.Error as exc:
        reason = exc.diag.message_primary or "the connection was lost"
        return [f"could not check whether the result is complete: {reason}"]
    return [notice for (notice,) in await cursor.fetchall()]


def cut_end(text: str) -> str:
    """Remove the semicolon at the end of a single statement, and comments after it."""
    try:
        slices = pglast.split(text, with_parser=False, only_slices=True)
    except pglast.parser.ParseError:
        return text
    return text[: slices[0].stop] if len(slices) == 1 else text


def describe_error(exc: psycopg.Error, text: str) -> KilolockError:
    """Return `query_refused` for a statement that is not a query, otherwise `query_failed`.

    Never DETAIL or CONTEXT, which hold values.
    """
    if exc.sqlstate in BY_SQLSTATE or db.connection_failed(exc):
        return db.translate(exc)
    if reason := find_reason(text):
        return KilolockError(
            "query_refused", f"{reason}; use one SELECT, VALUES, TABLE, WITH or EXPLAIN"
        )
    message = exc.diag.message_primary or "the statement returns no rows"
    if isinstance(exc, psycopg.errors.QueryCanceled):
        message += "; narrow the query, or raise KL_QUERY_SECONDS (on the server, if you use one)"
    details: dict[str, Any] = {"sqlstate": exc.sqlstate, "hint": exc.diag.message_hint}
    if position := exc.diag.statement_position:
        before = text[: int(position) - 1 - (0 if EXPLAIN.match(text) else len(_START))]
        line, column = before.count("\n") + 1, len(before) - before.rfind("\n")
        message = f"line {line}, column {column}: {message}"
        details |= {"line": line, "column": column}
    details = {key: value for key, value in details.items() if value is not None}
    return KilolockError("query_failed", message, details, sqlstate=exc.sqlstate)


def _parse(text: str) -> Any:  # noqa: ANN401 - the nodes of pglast
    """Return the statements of a text, or None if it cannot be parsed."""
    if len(text) > _LONGEST_PARSED:
        return None
    try:
        return pglast.parse_sql(text)
    except (pglast.parser.ParseError, RecursionError):
        return None


def find_reason(text: str) -> str | None:
    """Return why a statement is refused. None: it is a query, or it cannot be parsed."""
    statements = _parse(text)
    if statements is None:
        return None
    if len(statements) != 1:
        return f"there are {len(statements)} statements"
    stack: list[Any] = [statements[0].stmt]
    while stack:
        node = stack.pop()
        name = type(node).__name__
        if isinstance(node, tuple):
            stack.extend(node)
        elif isinstance(node, ast.LockingClause):
            return "FOR UPDATE and FOR SHARE lock rows"
        elif isinstance(node, ast.IntoClause):
            return "SELECT INTO creates a table"
        elif name.endswith("Stmt") and name not in ("SelectStmt", "ExplainStmt"):
            words = re.findall(r"[A-Z]+[a-z]*", name.removesuffix("Stmt"))
            return f"{' '.join(words).upper()} is not allowed"
        elif isinstance(node, ast.Node):
            stack.extend(getattr(node, slot, None) for slot in type(node).__slots__)  # type: ignore[attr-defined]  # each kind has them
    return None
