"""Find the times about which a query asks, such as `now() - interval '7 days'`.

Every kept history starts somewhere. That makes a result wrong if the query asks about an earlier
time, and is harmless if it asks only about later ones.
"""

from typing import Any, Final

from pglast import ast
from pglast.stream import RawStream

from pyengine._statements.tree import operator_of, walk

_AGES: Final = ("first_seen_at", "changed_at")
_TIMES: Final = ("created_at", *_AGES)
_ORDERING: Final = ("<", "<=", ">", ">=", "BETWEEN")


def find_times(statement: ast.Node) -> list[str]:
    """Return the SQL of each constant time with which a query compares a time of the history.

    Return none if the query uses the ages of objects in another way: it then needs all of history.
    """
    times = []
    for node, parents in walk(statement):
        match node:
            case ast.ColumnRef(fields=(*_, ast.String(sval=name))) if name in _TIMES:
                compared = _constants_beside(node, parents[-1])
                if name in _AGES and not compared and not _only_sorts(parents):
                    return []
                times += [RawStream()(constant) for constant in compared]
    return times


def _constants_beside(column: ast.Node, user: Any) -> list[ast.Node]:  # noqa: ANN401 - a node
    """Return the other side of a comparison, if it depends on no row."""
    if not isinstance(user, ast.A_Expr) or operator_of(user) not in _ORDERING:
        return []
    other = user.rexpr if user.lexpr is column else user.lexpr
    operands: list[Any] = list(other) if isinstance(other, tuple) else [other]
    nodes = [node for operand in operands for node, _ in walk(operand)]
    if any(isinstance(node, ast.ColumnRef | ast.SubLink) for node in nodes):
        return []
    return operands


def _only_sorts(parents: tuple[Any, ...]) -> bool:
    """Return whether a column arranges the rows of the result, and chooses none."""
    match parents:
        case (ast.SelectStmt(limitCount=None, limitOffset=None) as query, ast.SortBy()):
            return not query.distinctClause
    return False
