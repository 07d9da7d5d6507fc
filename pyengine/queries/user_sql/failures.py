"""Tell why a statement is refused or has failed, with positions in the user's own text."""

import re
from typing import Any, Final

import pglast
import psycopg
from pglast import ast

from pyengine import db
from pyengine.errors import BY_SQLSTATE, KilolockError
from pyengine.queries.user_sql.parsing import parse
from pyengine.queries.user_sql.tree import TYPED_PREFIX

EXPLAIN: Final = re.compile(r"(\s|--[^\n]*\n|/\*.*?\*/)*explain\b", re.IGNORECASE | re.DOTALL)
_START: Final = "select * from ("
_MAX_MESSAGE: Final = 2000  # characters; PostgreSQL's message can quote a value of any size


def require_sendable(text: str) -> None:
    """Raise `query_refused` or `query_failed` if a statement must not be sent to PostgreSQL.

    PostgreSQL gets it inside a statement of ours, which a syntax error would quote. It reports a
    parameter without a value as a failure of the connection.
    """
    if "\0" in text or any("\ud800" <= char <= "\udfff" for char in text):
        raise KilolockError(
            "query_refused", "the query has a character that PostgreSQL cannot store"
        )
    try:
        pglast.split(text)  # it builds no tree, so the length does not matter
    except pglast.parser.ParseError as exc:
        message, position = exc.args
        before = text.rstrip() if position is None else text[:position]
        raise _failure(shortened(message), "42601", before) from exc
    for token in pglast.parser.scan(text):
        if token.name == "PARAM":
            message = "a query cannot have parameters such as $1; write the value in its place"
            raise _failure(message, "42P02", text[: token.start])


async def describe(conn: db.Connection, text: str, view: str = "inventory") -> list[psycopg.Column]:
    """Return the columns of a query, without reading a row.

    If a missing relation is named like a resource type, raise `query_failed` with the remedy.
    """
    query = f"{_START}{cut_end(text)}\n) as q limit 0"
    try:
        async with conn.transaction():
            # Only the protocol of prepared statements refuses a second statement.
            cursor = await conn.execute(query.encode(), prepare=True)
    except psycopg.errors.UndefinedTable as exc:
        if advice := await _advise_view(conn, exc, view):
            raise describe_error(exc, text, advice) from exc
        raise
    return cursor.description or []


async def _advise_view(conn: db.Connection, exc: psycopg.Error, view: str) -> str | None:
    """Return how to query the resource type that a missing relation is, or resembles."""
    name = re.search(r'(types\.)?(\w+)"', shortened(exc.diag.message_primary))
    if name is None:
        return None
    try:
        cursor = await conn.execute(
            "select meant, kl.typed_view(meant) from kl.nearest_type(%s) as meant", (name[2],)
        )
    except psycopg.Error:  # the statement's own error matters more
        return None
    [(meant, typed_view)] = await cursor.fetchall()
    if meant is None:
        return "an administrator creates the typed views with: kld views" if name[1] else None
    query = f"select address, properties from {view} where type = '{meant}'"  # noqa: S608 - advice
    if view != "inventory":
        return f"resource types are not tables, so use: {query}"
    if typed_view:
        return f"the view of the type {meant} is {typed_view}"
    return f"the type {meant} has no view yet; create it with `kld views {meant}`, or use: {query}"


def cut_end(text: str) -> str:
    """Remove the semicolon at the end of a single statement, and comments after it."""
    try:
        slices = pglast.split(text, with_parser=False, only_slices=True)
    except pglast.parser.ParseError:
        return text
    return text[: slices[0].stop] if len(slices) == 1 else text


def describe_error(exc: psycopg.Error, text: str, advice: str | None = None) -> KilolockError:
    """Return `query_refused` for a statement that is not a query, otherwise `query_failed`.

    Never DETAIL or CONTEXT, which hold values.
    """
    if exc.sqlstate in BY_SQLSTATE or db.connection_failed(exc):
        error = db.translate(exc)
        if len(error.message) + len(str(error.details)) > _MAX_MESSAGE:  # they may quote a value
            return KilolockError(error.code, shortened(error.message))
        return error
    if reason := find_reason(text):
        return KilolockError(
            "query_refused", f"{reason}; use one SELECT, VALUES, TABLE, WITH or EXPLAIN"
        )
    message = shortened(exc.diag.message_primary) or "the statement returns no rows"
    if isinstance(exc, psycopg.errors.QueryCanceled):
        message += "; narrow the query, or raise KL_QUERY_SECONDS (on the server, if you use one)"
    elif advice:
        message += f"; {advice}"
    elif isinstance(exc, psycopg.errors.UndefinedColumn) and TYPED_PREFIX in text:
        message += (
            "; type_attributes lists the columns of typed views. A block that can repeat is one"
            " jsonb column. An attribute of a newer provider needs kl provider import and kld views"
        )
    before = None
    if position := exc.diag.statement_position:
        before = text[: int(position) - 1 - (0 if EXPLAIN.match(text) else len(_START))]
    return _failure(message, exc.sqlstate, before, shortened(exc.diag.message_hint) or None)


def _failure(
    message: str, sqlstate: str | None, before: str | None, hint: str | None = None
) -> KilolockError:
    """Return `query_failed`. `before` is the text before the place of the error, if it has one."""
    details: dict[str, Any] = {"sqlstate": sqlstate, "hint": hint}
    if before is not None:
        line, column = before.count("\n") + 1, len(before) - before.rfind("\n")
        message = f"line {line}, column {column}: {message}"
        details |= {"line": line, "column": column}
    details = {key: value for key, value in details.items() if value is not None}
    return KilolockError("query_failed", message, details, sqlstate=sqlstate)


def shortened(message: str | None) -> str:
    if message and len(message) > _MAX_MESSAGE:
        return f"{message[:_MAX_MESSAGE]}..."
    return message or ""


def find_reason(text: str) -> str | None:
    """Return why a statement is refused. None: it is a query, or it cannot be parsed."""
    statements = parse(text)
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
