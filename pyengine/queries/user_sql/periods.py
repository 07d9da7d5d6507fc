"""Find the times about which a query asks, such as `now() - interval '7 days'`.

Every kept history starts somewhere. That makes a result wrong if the query asks about an earlier
time, and is harmless if it asks only about later ones. A query of the history that names no start
asks about all time.

A *limit* is a condition that excludes the early rows, or a way of taking only the latest ones. Each
use of a history view needs one: in its own query, or in a query that reads that query's rows.
"""

from collections.abc import Sequence
from typing import Any, Final

from pglast import ast
from pglast.enums import BoolExprType, BoolTestType, NullTestType, SortByDir
from pglast.stream import RawStream

from pyengine.queries.user_sql.items import Item, column_name, conjuncts, items_of, qualifier_of
from pyengine.queries.user_sql.tree import (
    Placed,
    constant_of,
    first_arm,
    function_name,
    operator_of,
    walk,
)

_AGES: Final = ("first_seen_at", "changed_at")
_ENDS: Final = ("valid_to", "deleted_at")
_TIMES: Final = ("created_at", "valid_from", *_ENDS, *_AGES)
_HISTORY: Final = (
    *("activity", "state_versions"),
    *("inventory_history", "resource_changes", "resource_history"),
)
# The columns whose value names stored versions, and those that order them.
_VERSIONS: Final = ("version_no", "version_id", "serial", "run_id", "git_commit")
_SEQUENCE: Final = ("created_at", "valid_from", "version_no", "serial")
_ALL_TIME: Final = "'-infinity'"
_COMPARING: Final = ("<", "<=", "=", ">", ">=", "BETWEEN", "@>")
# The functions and casts that only round a time, or give it in another zone.
_ROUNDING: Final = ("date", "date_trunc", "timestamp", "timestamptz", "timezone")
# The functions that commonly present a time. Any other function may be an aggregate.
_PRESENTING: Final = (*_ROUNDING, "age", "date_part", "extract", "now", "to_char")


def find_times(statement: ast.Node) -> list[str]:
    """Return the SQL of each constant time with which a query compares a time of the history.

    Return none if the query uses the ages of objects in another way: it then needs all of history.
    """
    nodes = list(walk(statement))
    times = []
    for node, parents in nodes:
        if (name := column_name(node)) in _TIMES:
            compared, _ = _times_beside(node, parents)
            if name in _AGES and not compared and not only_sorts(parents):
                return []
            times += compared
        elif isinstance(node, ast.NamedArgExpr) and node.name == "p_since" and node.arg:
            times.append(RawStream()(node.arg) if _is_constant(node.arg) else _ALL_TIME)
    return [_ALL_TIME] if _covers_all_time(nodes) else times


def starts_all_history(statement: ast.Node) -> bool:
    """Return whether each use of the history has a constant start.

    With any other limit, the rows that the query looks for may be older than all of its times.
    """
    queries = [placed for placed in walk(statement) if isinstance(placed[0], ast.SelectStmt)]
    return all(
        any(_sets_start(condition, item) for condition in conjuncts(item.conditions))
        for query in queries
        for item in items_of(*query)
        if item.source in (*_HISTORY, "list_activity", "resource_timeline", "state_history")
    )


def is_or_not(node: Any) -> bool:  # noqa: ANN401 - a node
    """Return whether a node is OR or NOT, below which a condition need not hold."""
    return isinstance(node, ast.BoolExpr) and node.boolop != BoolExprType.AND_EXPR


def _covers_all_time(nodes: Sequence[Placed]) -> bool:
    """Return whether the rows of a history view can reach the result without passing a limit."""
    return any(
        _scans_history(query, parents) and not _passes_limit(query, parents)
        for query, parents in nodes
        if isinstance(query, ast.SelectStmt)
    )


def _passes_limit(query: ast.SelectStmt, parents: tuple[Any, ...]) -> bool:
    """Return whether a query has a limit, or hands its rows to a reader that does."""
    if _has_limit(query, parents):
        return True
    # The arms of a union are the only queries directly inside a query.
    if not parents or not isinstance(parents[-1], ast.RangeSubselect | ast.SelectStmt):
        return False
    depth = max(no for no, parent in enumerate(parents) if isinstance(parent, ast.SelectStmt))
    return _passes_limit(parents[depth], parents[:depth])


def _scans_history(query: ast.SelectStmt, parents: tuple[Any, ...]) -> bool:
    """Return whether a query reads a history view, and not only to look up a row's version."""
    items = items_of(query, parents)
    views = [item.source for item in items if item.source in _HISTORY]
    if not views:
        return False
    # A query with a single item can only join it with the row of an outer query.
    may_be_lookup = views == ["state_versions"] or len(items) == 1
    conditions = _own_nodes(query.fromClause, query.whereClause)
    return not (may_be_lookup and any(map(_joins_by_version, conditions)))


def _own_nodes(*clauses: Any) -> list[Any]:  # noqa: ANN401 - nodes
    """Return the nodes of some clauses, without those of their subqueries."""
    return [
        node
        for clause in clauses
        for node, parents in walk(clause)
        if not any(isinstance(parent, ast.SelectStmt) for parent in parents)
    ]


def _has_limit(query: ast.SelectStmt, parents: tuple[Any, ...]) -> bool:
    # An item without a source is a subquery, which may pass on the rows of a history view.
    items = [item for item in items_of(query, parents) if item.source in (*_HISTORY, None)]
    limited = [item for item in items if any(_is_limit(each, item) for each in item.conditions)]
    is_joined = any(map(_joins_by_version, _own_nodes(query.fromClause, query.whereClause)))
    covers_all = is_joined or all(item in limited for item in items if item.source)
    return _takes_latest(query) or (bool(limited) and covers_all)


def _is_limit(condition: Any, item: Item) -> bool:  # noqa: ANN401 - a node
    """Return whether a condition admits only current rows, given versions or later times."""
    match condition:
        case ast.BoolExpr(boolop=BoolExprType.AND_EXPR, args=tuple(parts)):
            return any(_is_limit(part, item) for part in parts)
        case ast.BoolExpr(boolop=BoolExprType.OR_EXPR, args=tuple(parts)):
            return all(_is_limit(part, item) for part in parts)
        case ast.NullTest(nulltesttype=NullTestType.IS_NULL, arg=column):
            return _name_in(item, column) in _ENDS
        case ast.BooleanTest(booltesttype=BoolTestType.IS_TRUE, arg=tested):
            return _is_limit(tested, item)
        case ast.A_Expr(lexpr=tested, rexpr=ast.A_Const(val=ast.Boolean(boolval=True))):
            return operator_of(condition) == "=" and _is_limit(tested, item)
        case ast.A_Expr(lexpr=ast.ColumnRef() as column) if _name_in(item, column) in _VERSIONS:
            return operator_of(condition) == "=" and bool(_constants_beside(column, condition))
        case ast.A_Expr():
            return _sets_start(condition, item)
    return _name_in(item, condition) == "is_current"


def _sets_start(comparison: ast.A_Expr, item: Item) -> bool:
    """Return whether a comparison excludes the times before a constant one."""
    for node, parents in walk(comparison):
        if _name_in(item, node) in _TIMES and all(map(_is_operation, parents)):
            _, is_start = _times_beside(node, parents)
            if is_start:
                return True
    return False


def _is_operation(node: Any) -> bool:  # noqa: ANN401 - a node
    return isinstance(node, ast.A_Expr | ast.FuncCall | ast.TypeCast | ast.CoalesceExpr)


def _name_in(item: Item, node: Any) -> str | None:  # noqa: ANN401 - a node
    """Return the name of a column, unless its qualifier names another item."""
    name = column_name(node)
    return name if name and qualifier_of(node) in (None, item.alias) else None


def _takes_latest(query: Any) -> bool:  # noqa: ANN401 - a node
    """Return whether a query keeps only the newest rows, or computes only their times."""
    targets = query.targetList or ()
    calls = [
        node
        for node in _own_nodes(targets, query.havingClause, query.sortClause)
        if function_name(node) not in ("", *_PRESENTING)
    ]
    if query.groupClause or any(function_name(call) == "max" for call in calls):
        return bool(calls) and all(map(_is_latest_time, calls))
    # DISTINCT ON takes the first row after its own keys. A plain DISTINCT has one key, None.
    groups = [key for key in query.distinctClause or () if key]
    keys = (query.sortClause or ())[len(groups) :]
    if not keys or not (groups or query.limitCount):
        return False
    key = keys[0].node
    columns = first_arm(query).targetList or ()
    if isinstance(position := constant_of(key), int) and position <= len(columns):
        key = columns[position - 1].val
    return keys[0].sortby_dir == SortByDir.SORTBY_DESC and column_name(key) in _SEQUENCE


def _is_latest_time(call: Any) -> bool:  # noqa: ANN401 - a node
    return function_name(call) == "max" and not call.over and column_name(call.args[0]) in _SEQUENCE


def _joins_by_version(node: Any) -> bool:  # noqa: ANN401 - a node
    if isinstance(node, ast.JoinExpr):
        names = [name.sval for name in node.usingClause or ()]
    elif isinstance(node, ast.A_Expr) and operator_of(node) == "=":
        names = [column_name(node.lexpr), column_name(node.rexpr)]
    else:
        return False
    return all(names) and any(name.endswith(("version_no", "version_id")) for name in names)


def _times_beside(column: ast.Node, parents: tuple[Any, ...]) -> tuple[list[str], bool]:
    """Return the SQL of the times with which a column, or its age, is compared.

    Also return whether the comparison excludes the earlier times.
    """
    value, above = column, list(parents)
    while _keeps_time(above[-1]):
        value = above.pop()
    user = above.pop()
    if start := _start_of_age(value, user):
        ages = _constants_beside(user, above[-1])
        times = [f"({start}) - ({RawStream()(age)})" for age in ages]
        return times, bool(times) and _is_upper_bound(user, above[-1])
    times = [RawStream()(time) for time in _constants_beside(value, user)]
    return times, bool(times) and _is_lower_bound(value, user)


def _is_lower_bound(value: Any, comparison: ast.A_Expr) -> bool:  # noqa: ANN401 - a node
    is_left = comparison.lexpr is value
    return not operator_of(comparison).startswith("<" if is_left else ">")


def _is_upper_bound(value: Any, comparison: ast.A_Expr) -> bool:  # noqa: ANN401 - a node
    is_left = comparison.lexpr is value
    return not operator_of(comparison).startswith(">" if is_left else "<")


def _keeps_time(user: Any) -> bool:  # noqa: ANN401 - a node
    match user:
        case ast.TypeCast(typeName=ast.TypeName(names=(*_, ast.String(sval=name)))):
            return name in _ROUNDING
        case ast.CoalesceExpr(args=(_, *defaults)):
            return all(map(_is_constant, defaults))
    return function_name(user) in (*_ROUNDING, "tstzrange")


def _start_of_age(time: ast.Node, user: Any) -> str | None:  # noqa: ANN401 - a node
    """Return the SQL of the constant from which `user` subtracts a time, if it does."""
    match user:
        case ast.FuncCall(args=(_,)) if function_name(user) == "age":
            return "current_date"
        case ast.FuncCall(args=(start, last)) if function_name(user) == "age" and last is time:
            pass
        case ast.A_Expr(lexpr=start) if operator_of(user) == "-" and user.rexpr is time:
            pass
        case _:
            return None
    return RawStream()(start) if start and _is_constant(start) else None


def _constants_beside(column: ast.Node, user: Any) -> list[ast.Node]:  # noqa: ANN401 - a node
    """Return the other side of a comparison, if it depends on no row."""
    if not isinstance(user, ast.A_Expr) or operator_of(user) not in _COMPARING:
        return []
    other = user.rexpr if user.lexpr is column else user.lexpr
    operands: list[Any] = list(other) if isinstance(other, tuple) else [other]
    return operands if all(map(_is_constant, operands)) else []


def _is_constant(value: ast.Node) -> bool:
    return not any(isinstance(node, ast.ColumnRef | ast.SubLink) for node, _ in walk(value))


def only_sorts(parents: tuple[Any, ...]) -> bool:
    """Return whether a column arranges the rows of the result, and chooses none."""
    match parents:
        case (ast.SelectStmt(limitCount=None, limitOffset=None) as query, ast.SortBy()):
            return not query.distinctClause
    return False
