"""Find the columns of a query and its subqueries that decide nothing in the result.

A mask in such a column stays visible, or never reaches the result. Names are not resolved, so a
column of a subquery counts as used if anything that decides the result has its name.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from pglast import ast
from pglast.enums import SetOperation, SubLinkType

from pyengine.queries.user_sql.items import column_name, is_star
from pyengine.queries.user_sql.periods import only_sorts
from pyengine.queries.user_sql.searches import PRESENTING
from pyengine.queries.user_sql.tree import Placed, first_arm, function_name, operator_of, walk

# The operators and functions that take a part of a value, or join values to a longer one.
_SHOWING_OPERATORS: Final = ("->", "->>", "#>", "#>>", "||")
_SHOWING_FUNCTIONS: Final = (*PRESENTING, "concat", "concat_ws", "format")
_RETURNING_VALUES: Final = (SubLinkType.EXPR_SUBLINK, SubLinkType.ARRAY_SUBLINK)


class _Column(NamedTuple):
    """An entry of a select list that hands on stored values."""

    target: ast.ResTarget
    # The name under which an outer query can use it. None if that is unknown.
    name: str | None


def find_shown_columns(statement: ast.Node) -> list[ast.ResTarget]:
    """Return the entries of select lists whose values are at most shown."""
    nodes = list(walk(statement))
    shown = [column.target for column in _handed_on(statement, is_outermost=True)]
    unused = [
        column
        for node, _ in nodes
        for column in _handed_on(_query_of_table(node))
        if column.name is not None
    ]
    # A column that is used may in turn use the columns of further subqueries.
    while unused:
        used = _used_names(nodes, shown + [column.target for column in unused])
        if used is None:
            return shown
        remaining = [column for column in unused if column.name not in used]
        if len(remaining) == len(unused):
            break
        unused = remaining
    return shown + [column.target for column in unused]


def outside_of(nodes: Sequence[Placed], targets: Sequence[ast.ResTarget]) -> list[Placed]:
    """Return the nodes that are not in the expressions of `targets`."""
    skipped = set(map(id, targets))
    return [(node, parents) for node, parents in nodes if skipped.isdisjoint(map(id, parents))]


def _query_of_table(node: Any) -> Any:  # noqa: ANN401 - a node of pglast
    """Return the query of a WITH table or of a subquery in FROM. None for any other node."""
    match node:
        case ast.RangeSubselect(subquery=query) | ast.CommonTableExpr(ctequery=query):
            return query
    return None


def _handed_on(
    query: Any,  # noqa: ANN401 - a node of pglast
    *,
    is_outermost: bool = False,
    names: Sequence[str | None] = (),
) -> Iterator[_Column]:
    """Yield the columns that a query neither computes nor compares. `names` replace its own."""
    if not isinstance(query, ast.SelectStmt) or query.distinctClause or query.groupClause:
        return
    # The order decides which rows appear, if there is a limit here or further out. Flattening has
    # replaced the sort keys that refer to result columns, except in a union or behind a star.
    is_cut = query.limitCount or query.limitOffset or not is_outermost
    sorted_by = [item.node for item in query.sortClause or ()] if is_cut else []
    names = names or _result_names(query)

    if query.op != SetOperation.SETOP_NONE:
        if query.op == SetOperation.SETOP_UNION and query.all and not sorted_by:
            yield from _handed_on(query.larg, is_outermost=is_outermost, names=names)
            yield from _handed_on(query.rarg, is_outermost=is_outermost, names=names)
        return
    if any(isinstance(key, ast.A_Const) for key in sorted_by):
        return
    for position, target in enumerate(query.targetList or ()):
        name = names[position] if position < len(names) and not is_star(target.val) else None
        if is_shown(target.val):
            yield _Column(target, name)
        elif target.name and getattr(target.val, "subLinkType", None) in _RETURNING_VALUES:
            yield from _handed_on(target.val.subselect, names=[name])


def _result_names(query: Any) -> list[str | None]:  # noqa: ANN401 - a node of pglast
    """Return the name of each entry of a select list. A union has the names of its first arm."""
    return [
        target.name
        or ("?column?" if isinstance(target.val, ast.A_Expr) else column_name(target.val))
        or (function_name(target.val) or None)
        for target in first_arm(query).targetList or ()
    ]


def is_shown(value: Any) -> bool:  # noqa: ANN401 - a node of pglast
    """Return whether an expression hands on stored values, so that their masks stay visible."""
    match value:
        case ast.ColumnRef() | ast.A_Const():
            return True
        case ast.TypeCast() | ast.A_Indirection():
            return is_shown(value.arg)
        case ast.A_Expr() if operator_of(value) in _SHOWING_OPERATORS:
            return is_shown(value.lexpr) and is_shown(value.rexpr)
        case ast.CoalesceExpr():
            return all(map(is_shown, value.args or ()))
        case ast.FuncCall(agg_filter=None, over=None) if function_name(value) in _SHOWING_FUNCTIONS:
            return not value.agg_distinct and all(map(is_shown, value.args or ()))
    return False


def _used_names(nodes: Sequence[Placed], skipped: Sequence[ast.ResTarget]) -> set[str] | None:
    """Return the names outside of `skipped`, or None if columns are also used without a name."""
    names: set[str] = set()
    tables = set()
    whole_rows = set()
    for node, parents in outside_of(nodes, skipped):
        match node:
            case ast.ColumnRef(fields=(*_, ast.A_Star())) if not _passes_on_names(parents):
                return None
            case ast.JoinExpr(isNatural=True) | ast.CommonTableExpr(aliascolnames=tuple()):
                return None
            case ast.Alias(colnames=tuple()) if not isinstance(parents[-1], ast.RangeFunction):
                return None
            case ast.Alias(aliasname=table) | ast.CommonTableExpr(ctename=table):
                tables.add(table)
            case ast.ColumnRef(fields=(ast.String(sval=name),)):
                whole_rows.add(name)
            case ast.String(sval=str(name)) if not isinstance(parents[-1], ast.A_Const):
                if not only_sorts(parents[:-1]):
                    names.add(name)
    return None if tables & whole_rows else names


def _passes_on_names(parents: tuple[Any, ...]) -> bool:
    """Return whether a star only makes columns those of a table, under the same names."""
    match parents:
        case (*_, table, query, ast.ResTarget() as star) if _query_of_table(table) is query:
            return any(column.target is star for column in _handed_on(query))
    return False
