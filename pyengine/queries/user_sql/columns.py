"""Tell which columns the items of a FROM clause have, and which item a column belongs to."""

# ruff: noqa: ANN401 - the nodes of pglast have no useful types

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from pglast import ast

from pyengine.queries.user_sql.items import UNPACKS, column_name, is_star, qualifier_of
from pyengine.queries.user_sql.tree import first_arm, function_name


class Relation(NamedTuple):
    """What the database knows of a view, a table or a function of schema kl."""

    columns: list[str]
    # The parsed query of a user's own view. None for any other relation.
    query: Any


# The schema, if the statement names one, and the name. A function's name ends with "()".
Key = tuple[str | None, str]
Relations = Mapping[Key | None, Relation]


def relation_key(item: Any) -> Key | None:
    """Return the key of a relation or a function in FROM. None for any other node."""
    match item:
        case ast.RangeVar(schemaname=schema, relname=str(name)):
            return schema, name
        case ast.RangeFunction(functions=((ast.FuncCall(funcname=tuple(names)), _),)):
            if not item.ordinality and not _unpacks(item):
                return names[-2].sval if names[1:] else None, f"{names[-1].sval}()"
    return None


def columns_of(item: Any, relations: Relations) -> list[str] | None:
    """Return the names of the columns of a FROM item, or None if they are unknown."""
    listed = [name.sval for name in getattr(item.alias, "colnames", None) or ()]
    if _unpacks(item):
        defined = [column.colname for column in item.coldeflist or ()]
        return listed or defined or ["key", "value"]
    if listed:
        return None
    if relation := relations.get(relation_key(item)):
        return relation.columns
    if not isinstance(item, ast.RangeSubselect):
        return None
    query = first_arm(item.subquery)
    names = []
    for target in query.targetList or ():
        if not is_star(target.val):
            names.append(result_name(target))
            continue
        for source in items_under(target.val, query):
            if (columns := columns_of(source, relations)) is None:
                return None
            names += columns
    return names


def find_owner(column: Any, parents: tuple[Any, ...], relations: Relations) -> Any:
    """Return the FROM item that a column or a whole row belongs to, or None in any doubt."""
    qualifier, name = qualifier_of(column), column_name(column)
    for query in reversed(parents):
        if not isinstance(query, ast.SelectStmt):
            continue
        items = [item for item in from_items(query.fromClause) if not _is_in(item, parents)]
        if qualifier:
            owners = [item for item in items if alias_of(item) == qualifier]
        else:
            owners = (
                [item for item in items if name in (columns_of(item, relations) or ())]
                or [item for item in items if alias_of(item) == name]
                or [item for item in items if columns_of(item, relations) is None]
            )
        if owners:
            return owners[0] if len(owners) == 1 else None
    return None


def from_items(entries: Any) -> Iterator[Any]:
    """Yield the relations, functions and subqueries of a FROM clause."""
    for entry in filter(None, entries or ()):
        if isinstance(entry, ast.JoinExpr):
            yield from from_items((entry.larg, entry.rarg))
        else:
            yield entry.relation if isinstance(entry, ast.RangeTableSample) else entry


def items_under(star: Any, query: Any) -> list[Any]:
    return [
        item
        for item in from_items(query.fromClause)
        if qualifier_of(star) in (None, alias_of(item))
    ]


def _is_in(item: Any, parents: tuple[Any, ...]) -> bool:
    return any(parent is item for parent in parents)


def alias_of(item: Any) -> str:
    if item.alias:
        return str(item.alias.aliasname)
    if isinstance(item, ast.RangeFunction) and item.functions:
        return function_name(item.functions[0][0])
    return getattr(item, "relname", "")


def _unpacks(item: Any) -> bool:
    calls = getattr(item, "functions", None)
    return bool(calls and UNPACKS.match(function_name(calls[0][0])))


def result_name(target: Any) -> str:
    """Return the name of a result column, or "" if nothing would refer to it."""
    value = target.val
    while isinstance(value, ast.TypeCast):
        value = value.arg
    return target.name or column_name(value) or function_name(value)
