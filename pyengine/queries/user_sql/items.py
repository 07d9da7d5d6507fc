"""Find the items of a query's FROM clauses, and the constants that its conditions require."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from pglast import ast
from pglast.enums import A_Expr_Kind, BoolExprType, JoinType

from pyengine.queries.user_sql.tree import (
    Placed,
    array_elements,
    constant_of,
    function_name,
    operator_of,
    own_tables,
    source_name,
)

# Functions in FROM that only take apart what their arguments have read.
UNPACKS: Final = re.compile(r"jsonb?_|unnest$|generate_|regexp_|string_to_")
_STATE_KEYS: Final = ("state_id", "state_name")
# In these comparisons, <> and LIKE hold for each constant. With ANY, one would suffice.
_EACH_CONSTANT: Final = (
    *(A_Expr_Kind.AEXPR_OP, A_Expr_Kind.AEXPR_LIKE),
    *(A_Expr_Kind.AEXPR_IN, A_Expr_Kind.AEXPR_OP_ALL),
)


@dataclass
class Item:
    """An item of a FROM clause, with the conditions that each of its rows must meet."""

    alias: str | None
    # None for a subquery or a WITH table.
    source: str | None
    # A list of aliases may have given the names type and state_name to other columns.
    is_renamed: bool = False
    conditions: list[Any] = field(default_factory=list)

    def required(self, column: str, further: Sequence[Any] = ()) -> list[str] | None:
        """Return the values that the conditions allow in a column, or None for any."""
        values = _required_by_all([*self.conditions, *further], self.alias, column)
        return None if values is None or self.is_renamed else sorted(values)

    def tests(self, column: str) -> list[tuple[str, str]]:
        """Return the operator and the constant of each <> and LIKE that a column must pass."""
        return [
            (operator_of(condition), value)
            for condition in conjuncts(self.conditions)
            if isinstance(condition, ast.A_Expr)
            and operator_of(condition) in ("<>", "~~", "!~~")
            and condition.kind in _EACH_CONSTANT
            and not self.is_renamed
            and _is_column(condition.lexpr, self.alias, column)
            for value in comparison(condition)[1] or ()
        ]

    def joins_by_state(self, other: "Item") -> bool:
        """Return whether each row belongs to the same state as a row of another item."""
        if self.is_renamed or other.is_renamed or not other.source:
            return False
        return any(
            {qualifier_of(condition.lexpr), qualifier_of(condition.rexpr)}
            == {self.alias, other.alias}
            for condition in conjuncts(self.conditions)
            if isinstance(condition, ast.A_Expr)
            and (condition.kind, operator_of(condition)) == (A_Expr_Kind.AEXPR_OP, "=")
            and column_name(condition.lexpr) == column_name(condition.rexpr) in _STATE_KEYS
        )


def items_of(query: Any, parents: tuple[Any, ...]) -> list[Item]:  # noqa: ANN401
    tables = set(own_tables((*parents, query)))
    items = [item for entry in query.fromClause or () for item in _flatten(entry, tables)]
    # Outside of an aggregate, HAVING can name only the columns that all rows of a group share.
    having = conjuncts([query.havingClause])
    on_keys = [each for each in having if column_name(getattr(each, "lexpr", None))]
    for item in items:
        item.conditions += [query.whereClause, *on_keys]
    return items


def _flatten(entry: Any, tables: set[str | None]) -> list[Item]:  # noqa: ANN401
    """Return the items in an entry of FROM. ON does not limit the side that an outer join keeps."""
    if entry is None:  # flattening.py makes joins with one side
        return []
    if isinstance(entry, ast.JoinExpr):
        left, right = _flatten(entry.larg, tables), _flatten(entry.rarg, tables)
        limited: dict[JoinType | None, list[Item]] = {
            JoinType.JOIN_INNER: left + right,
            JoinType.JOIN_LEFT: right,
            JoinType.JOIN_RIGHT: left,
        }
        for item in limited.get(entry.jointype, []):
            item.conditions += [entry.quals, *_spell_out_using(entry, left, right)]
        return left + right
    if isinstance(entry, ast.RangeTableSample):
        return _flatten(entry.relation, tables)

    name = source = None
    if isinstance(entry, ast.RangeVar):
        name = entry.relname
        source = source_name(entry) if entry.schemaname or name not in tables else None
    elif isinstance(entry, ast.RangeFunction) and entry.functions:
        name = source = function_name(entry.functions[0][0])
    if alias := getattr(entry, "alias", None):
        return [Item(alias.aliasname, source, is_renamed=bool(alias.colnames))]
    return [Item(name, source)]


def _spell_out_using(join: Any, left: list[Item], right: list[Item]) -> list[ast.A_Expr]:  # noqa: ANN401
    """Return the comparisons of USING, if it is certain to which items its columns belong."""
    if len(left) != 1 or len(right) != 1:
        return []
    return [
        ast.A_Expr(
            kind=A_Expr_Kind.AEXPR_OP,
            name=(ast.String("="),),
            lexpr=ast.ColumnRef((ast.String(left[0].alias), name)),
            rexpr=ast.ColumnRef((ast.String(right[0].alias), name)),
        )
        for name in join.usingClause or ()
    ]


def conjuncts(conditions: Sequence[Any]) -> Iterator[Any]:
    """Yield the conditions, with the operands of each AND in its place."""
    for condition in filter(None, conditions):
        if isinstance(condition, ast.BoolExpr) and condition.boolop == BoolExprType.AND_EXPR:
            yield from conjuncts(condition.args or ())
        else:
            yield condition


def items_in_reach(qualifier: str | None, parents: tuple[Any, ...]) -> list[Item]:
    """Return the items of the enclosing queries from which a column may come."""
    items = []
    for depth, query in reversed(list(enumerate(parents))):
        if isinstance(query, ast.CommonTableExpr):
            break
        if isinstance(query, ast.SelectStmt):
            found = items_of(query, parents[:depth])
            items += [item for item in found if qualifier in (None, item.alias)]
        if items and qualifier:
            break
    return items


def _required_by_all(conditions: Sequence[Any], alias: str | None, column: str) -> set[str] | None:
    limits = [_required_by(condition, alias, column) for condition in conjuncts(conditions)]
    known = [values for values in limits if values is not None]
    return set.intersection(*known) if known else None


def _required_by(condition: Any, alias: str | None, column: str) -> set[str] | None:  # noqa: ANN401
    """Return the only values of a column for which a condition can be true, or None for any."""
    match condition:
        case ast.BoolExpr(boolop=BoolExprType.OR_EXPR, args=tuple(parts)):
            values = union([_required_by_all([part], alias, column) for part in parts])
            return None if values is None else set(values)
        case ast.A_Expr(
            kind=A_Expr_Kind.AEXPR_OP | A_Expr_Kind.AEXPR_IN | A_Expr_Kind.AEXPR_OP_ANY
        ) if operator_of(condition) == "=":
            compared, values = comparison(condition)
            if _is_column(compared, alias, column) and values is not None:
                return set(values)
    return None


def _is_column(node: Any, alias: str | None, column: str) -> bool:  # noqa: ANN401
    return column_name(node) == column and qualifier_of(node) in (None, alias)


def comparison(node: Any) -> tuple[Any, list[str] | None]:  # noqa: ANN401
    """Return one side of a comparison, and the other side if that has only constant strings."""
    if node.kind == A_Expr_Kind.AEXPR_IN:
        return node.lexpr, constant_strings(node.rexpr)
    if node.kind in (A_Expr_Kind.AEXPR_OP_ANY, A_Expr_Kind.AEXPR_OP_ALL):
        return node.lexpr, array_elements(node.rexpr)
    if isinstance(node.rexpr, ast.ColumnRef):
        return node.rexpr, constant_strings([node.lexpr])
    return node.lexpr, constant_strings([node.rexpr])


def constant_strings(operands: Sequence[Any]) -> list[str] | None:
    strings = [value for value in map(constant_of, operands) if isinstance(value, str)]
    return strings if len(strings) == len(operands) else None


def column_name(node: Any) -> str | None:  # noqa: ANN401
    match node:
        case ast.ColumnRef(fields=(*_, ast.String(sval=name))):
            return name
    return None


def is_star(node: Any) -> bool:  # noqa: ANN401
    return isinstance(node, ast.ColumnRef) and column_name(node) is None


def qualifier_of(column: Any) -> str | None:  # noqa: ANN401
    return column.fields[-2].sval if len(column.fields) > 1 else None


def union(lists: Sequence[Sequence[str] | set[str] | None]) -> list[str] | None:
    """Return all values of some lists. None stands for any value."""
    united: set[str] = set()
    for values in lists:
        if values is None:
            return None
        united.update(values)
    return sorted(united)


def defined_names(nodes: Sequence[Placed]) -> set[str]:
    """Return the names that a statement gives to columns of its own, which may mean anything."""
    names = set()
    for node, parents in nodes:
        match node:
            case ast.ResTarget(name=str(name)) if len(parents) > 1:
                names.add(name)
            case ast.ColumnDef(colname=str(name)):
                names.add(name)
            case ast.Alias(colnames=tuple(given)) | ast.CommonTableExpr(aliascolnames=tuple(given)):
                names.update(each.sval for each in given)
    return names
