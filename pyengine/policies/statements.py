"""Refuse a statement that is not a policy, and name the line of the mistake."""

from typing import Final

import pglast
import psycopg
from pglast import ast

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.queries import user_sql
from pyengine.queries.user_sql.parsing import parse
from pyengine.queries.user_sql.tree import function_name, own_tables, walk

PLANNED_VIEWS: Final = frozenset({"planned_resources", "planned_changes"})
# Every typed view reads this one.
TYPED_OBJECTS: Final = "typed_objects"
_VIEWS_READ: Final = """
    select view.relname
    from pg_locks as held
    join pg_class as view on view.oid = held.relation
    where held.pid = pg_backend_pid()
        and view.relnamespace in ('kl'::regnamespace, 'kl_internal'::regnamespace)
"""
# PostgreSQL marks none of its functions as parallel safe that run a query, such as query_to_xml.
_HAS_OTHER_FUNCTIONS: Final = """
    select exists (
        select
        from pg_proc
        where proname = any (%s)
            and (pronamespace <> 'pg_catalog'::regnamespace or proparallel <> 's')
    )
"""
_COLUMNS: Final = ("state_name", "address", "message")
_COMMENTS: Final = ("SQL_COMMENT", "C_COMMENT")
_WRITES: Final = ("INSERT", "UPDATE", "DELETE_P", "MERGE", "INTO", "SHARE")
_OPEN, _CLOSE, _SEMICOLON = "ASCII_40", "ASCII_41", "ASCII_59"


async def require_policy(conn: db.Connection, statement: str) -> None:
    """Raise `query_refused` or `query_failed`, unless a statement can be a policy."""
    user_sql.require_sendable(statement)
    try:
        columns = await user_sql.describe(conn, statement, "planned_resources")
    except psycopg.Error as exc:
        if reason := user_sql.find_reason(statement):
            raise _refused(statement, f"{reason}; a policy is one SELECT") from exc
        raise user_sql.describe_error(exc, statement) from exc
    names = [column.name for column in columns]
    for column in _COLUMNS:
        if names.count(column) != 1:
            problem = "repeats" if column in names else "lacks"
            raise _refused(
                statement,
                f"the result {problem} the column {column}; a policy returns state_name, address"
                " and message",
            )
    views = await find_views_read(conn)
    if TYPED_OBJECTS in views and PLANNED_VIEWS.isdisjoint(views):
        raise _refused(
            statement,
            "a typed view has only stored objects, so this policy would never see a plan; read"
            " planned_resources with a condition on type",
        )


async def find_views_read(conn: db.Connection) -> set[str]:
    """Return our views and tables that the transaction has read, also through a user's views."""
    cursor = await conn.execute(_VIEWS_READ)
    return {name for (name,) in await cursor.fetchall()}


async def reads_only_planned_views(conn: db.Connection, statement: str) -> bool:
    """Return whether a valid policy is known to read nothing outside its own environment."""
    statements = parse(statement)
    if not statements:
        return False
    functions = []
    for node, parents in walk(statements[0].stmt):
        if isinstance(node, ast.FuncCall):
            functions.append(function_name(node))
        elif isinstance(node, ast.RangeVar):
            is_own = not node.schemaname and node.relname in own_tables(parents)
            if not is_own and node.relname not in PLANNED_VIEWS:
                return False
    return not await db.fetch_value(conn, _HAS_OTHER_FUNCTIONS, (functions,))


def _refused(statement: str, reason: str) -> KilolockError:
    line = statement.count("\n", 0, _position_to_blame(statement)) + 1
    return KilolockError("query_refused", f"line {line}: {reason}", {"line": line})


def _position_to_blame(statement: str) -> int:
    """Return where a write or a second statement starts, or else the outermost SELECT."""
    try:
        tokens = [token for token in pglast.parser.scan(statement) if token.name not in _COMMENTS]
    except pglast.parser.ParseError:
        return 0
    depth, has_ended, selects = 0, False, []
    for token in tokens:
        if has_ended or token.name in _WRITES:
            return int(token.start)
        has_ended = token.name == _SEMICOLON
        if token.name == _OPEN:
            depth += 1
        elif token.name == _CLOSE:
            depth -= 1
        elif token.name == "SELECT" and depth == 0:
            selects.append(token)
    candidates = selects or tokens
    return int(candidates[0].start) if candidates else 0
