"""Find the times about which a query asks, such as `now() - interval '7 days'`.

Every kept history starts somewhere. That makes a result wrong if the query asks about an earlier
time, and is harmless if it asks only about later ones.
"""

from typing import Any, Final

from pglast import ast
from pglast.stream import RawStream

from pyengine._statements.tree import function_name, operator_of, walk

_AGES: Final = ("first_seen_at", "changed_at")
_TIMES: Final = ("created_at", *_AGES)
_COMPARING: Final = ("<", "<=", "=", ">", ">=", "BETWEEN")
# The functions and casts that only round a time, or give it in another zone.
_ROUNDING: Final = ("date", "date_trunc", "timestamp", "timestamptz", "timezone")


def find_times(statement: ast.Node) -> list[str]:
    """Return the SQL of each constant time with which a query compares a time of the history.

    Return none if the query uses the ages of objects in another way: it then needs all of history.
    """
    times = []
    for node, parents in walk(statement):
        match node:
            case ast.ColumnRef(fields=(*_, ast.String(sval=name))) if name in _TIMES:
                compared = _times_beside(node, parents)
                if name in _AGES and not compared and not _only_sorts(parents):
                    return []
                times += compared
    return times


def _times_beside(column: ast.Node, parents: tuple[Any, ...]) -> list[str]:
    """Return the SQL of the times with which a column, or its age, is compared."""
    value, above = column, list(parents)
    while _keeps_time(above[-1]):
        value = above.pop()
    user = above.pop()
    if start := _start_of_age(value, user):
        return [f"({start}) - ({RawStream()(age)})" for age in _constants_beside(user, above[-1])]
    return [RawStream()(time) for time in _constants_beside(value, user)]


def _keeps_time(user: Any) -> bool:  # noqa: ANN401 - a node
    match user:
        case ast.TypeCast(typeName=ast.TypeName(names=(*_, ast.String(sval=name)))):
            return name in _ROUNDING
    return function_name(user) in _ROUNDING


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


def _only_sorts(parents: tuple[Any, ...]) -> bool:
    """Return whether a column arranges the rows of the result, and chooses none."""
    match parents:
        case (ast.SelectStmt(limitCount=None, limitOffset=None) as query, ast.SortBy()):
            return not query.distinctClause
    return False
