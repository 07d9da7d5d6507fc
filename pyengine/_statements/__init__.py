"""Prepare the SQL that a user wrote, as a query or a policy, and explain its errors and gaps.

To warn of gaps, `parsing` and `flattening` first bring a query into one spelling. `reads` then
finds the columns and attributes that it reads, and `names` the types, states and attributes that it
names. They use `paths` for JSON operators, `items` for FROM clauses, and `tree` to walk a parse
tree. `words` finds the constants for columns such as `action`. `changes` finds the attributes in
conditions on that column. `shown` finds the columns that are only selected, and `deciding` the
other reads, whose gaps make the result wrong.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgspec
import pglast
import psycopg
from pglast import ast

from pyengine import db
from pyengine._statements.deciding import find_deciding_reads
from pyengine._statements.parsing import LONGEST_PARSED, parse, read_statement
from pyengine._statements.reads import Reads, find_reads, only_states
from pyengine._statements.tree import TYPED_PREFIX, function_name, walk
from pyengine.errors import BY_SQLSTATE, KilolockError
from pyengine.wording import listed

EXPLAIN: Final = re.compile(r"(\s|--[^\n]*\n|/\*.*?\*/)*explain\b", re.IGNORECASE | re.DOTALL)
_START: Final = "select * from ("
_INCOMPLETE: Final = "01KL1"  # the SQLSTATE of a warning that a result leaves something out
_MAX_MESSAGE: Final = 2000  # characters; PostgreSQL's message can quote a value of any size
_MOST_WARNINGS: Final = 10
_MOST_STATES: Final = 10
_MAY_HAVE_NAMES: Final = re.compile(r"properties|attributes|\btypes?\b", re.IGNORECASE)


class _Omission(msgspec.Struct):
    """The detail of a warning about one state. Those of one cause become one line."""

    state: str
    cause: str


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
        raise _failure(_shortened(message), "42601", before) from exc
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
    name = re.search(r'(types\.)?(\w+)"', _shortened(exc.diag.message_primary))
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
        if _locates_one_state(node):
            continue
        is_loop = node["Node Type"] == "Nested Loop" and "Join Filter" in node
        stack += [
            (child, is_repeated or (is_loop and child["Parent Relationship"] == "Inner"))
            for child in node.get("Plans", ())
        ]
    return False


def _locates_one_state(node: dict[str, Any]) -> bool:
    """Return whether a node is the inventory's subquery `agreed`, limited to one state.

    It has a row for each provider configuration, so a loop over it is cheap. Without nested loops,
    the query would read the objects of all states.
    """
    if not node.get("Alias", "").startswith("agreed"):
        return False
    scans = [each for each in _all_nodes(node) if each.get("Relation Name") == "states"]
    return bool(scans) and all("(name = '" in scan.get("Index Cond", "") for scan in scans)


def _all_nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for child in plan.get("Plans", ()):
        yield from _all_nodes(child)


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
        message = _shortened(notice.message_primary)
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
    warnings = await _find_notices(conn, text, _find(find_reads, statement), None)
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
        reason = _shortened(exc.diag.message_primary) or "the connection was lost"
        return [f"could not check whether the result is complete: {reason}"]
    return list(dict.fromkeys(notice for (notice,) in await cursor.fetchall()))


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
            return KilolockError(error.code, _shortened(error.message))
        return error
    if reason := find_reason(text):
        return KilolockError(
            "query_refused", f"{reason}; use one SELECT, VALUES, TABLE, WITH or EXPLAIN"
        )
    message = _shortened(exc.diag.message_primary) or "the statement returns no rows"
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
    return _failure(message, exc.sqlstate, before, _shortened(exc.diag.message_hint) or None)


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


def _shortened(message: str | None) -> str:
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
