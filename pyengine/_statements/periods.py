"""Find the times about which a query asks, such as `now() - interval '7 days'`.

Every kept history starts somewhere. That makes a result wrong if the query asks about an earlier
time, and is harmless if it asks only about later ones. A query of the history that names no start
asks about all time.
"""

from collections.abc import Sequence
from typing import Any, Final

from pglast import ast
from pglast.enums import BoolExprType, NullTestType, SortByDir
from pglast.stream import RawStream

from pyengine._statements.items import column_name
from pyengine._statements.tree import Placed, constant_of, function_name, operator_of, walk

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


def find_times(statement: ast.Node) -> list[str]:
    """Return the SQL of each constant time with which a query compares a time of the history.

    Return none if the query uses the ages of objects in another way: it then needs all of history.
    """
    nodes = list(walk(statement))
    times = []
    has_start = False
    for node, parents in nodes:
        if (name := column_name(node)) in _TIMES:
            compared, is_start = _times_beside(node, parents)
            if name in _AGES and not compared and not only_sorts(parents):
                return []
            times += compared
            # As in "valid_to is null or valid_to > ...", an end may have an alternative.
            has_start |= is_start and (name in _ENDS or not any(map(is_or_not, parents)))
        elif isinstance(node, ast.NamedArgExpr) and node.name == "p_since" and node.arg:
            times.append(RawStream()(node.arg) if _is_constant(node.arg) else _ALL_TIME)
    if not has_start and _covers_all_time(nodes):
        return [_ALL_TIME]
    return times


def is_or_not(node: Any) -> bool:  # noqa: ANN401 - a node
    """Return whether a node is OR or NOT, below which a condition need not hold."""
    return isinstance(node, ast.BoolExpr) and node.boolop != BoolExprType.AND_EXPR


def _covers_all_time(nodes: Sequence[Placed]) -> bool:
    """Return whether a query reads the history, and not only its latest rows or given versions."""
    views = [node.relname for node, _ in nodes if isinstance(node, ast.RangeVar)]
    history = [view for view in views if view in _HISTORY]
    if not history:
        return False
    if history == ["state_versions"] and any(_joins_by_version(node) for node, _ in nodes):
        return False  # it looks up the versions that other rows name
    return not any(_takes_latest(node) or _picks_versions(node) for node, _ in nodes)


def _takes_latest(query: Any) -> bool:  # noqa: ANN401 - a node
    """Return whether a query keeps only the newest rows, or computes only their times."""
    if not isinstance(query, ast.SelectStmt):
        return False
    targets = query.targetList or ()
    calls = [node for target in targets for node, _ in walk(target) if function_name(node)]
    if query.groupClause or any(function_name(call) == "max" for call in calls):
        return bool(calls) and all(
            function_name(call) == "max" and column_name(call.args[0]) in _SEQUENCE
            for call in calls
        )
    # DISTINCT ON takes the first row after its own keys. A plain DISTINCT has one key, None.
    groups = [key for key in query.distinctClause or () if key]
    keys = (query.sortClause or ())[len(groups) :]
    if not keys or not (groups or query.limitCount):
        return False
    key = keys[0].node
    if isinstance(position := constant_of(key), int) and position <= len(targets):
        key = targets[position - 1].val
    return keys[0].sortby_dir == SortByDir.SORTBY_DESC and column_name(key) in _SEQUENCE


def _picks_versions(condition: Any) -> bool:  # noqa: ANN401 - a node
    """Return whether a condition asks for current rows, or for versions by a constant."""
    match condition:
        case ast.NullTest(nulltesttype=NullTestType.IS_NULL):
            return column_name(condition.arg) in _ENDS
        case ast.A_Expr(lexpr=ast.ColumnRef() as column) if column_name(column) in _VERSIONS:
            return _is_lower_bound(column, condition) and bool(_constants_beside(column, condition))
    return column_name(condition) == "is_current"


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
