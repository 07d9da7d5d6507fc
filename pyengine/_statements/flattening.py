"""Rewrite a parse tree into one spelling, so that a verdict does not depend on the user's.

The tree is only read afterwards, and never run. These steps follow PostgreSQL's own planner:

1. Each use of a user's own view, or of a WITH table that is not recursive, becomes a subquery.
2. A list of column names, as in `inventory as i (a, b)`, becomes aliases in a select list.
3. Each FROM item gets a unique alias, which qualifies its columns.
4. A subquery that only filters and selects is merged into its reader: its FROM items take its
   place, and its expressions replace its columns.

A subquery that groups, sorts, limits or unites rows stays, because its reader's conditions do not
say which rows it depends on. The other modules follow its columns by their names.
"""

# ruff: noqa: ANN401 - the nodes of pglast have no useful types

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any, Final, NamedTuple

from pglast import ast
from pglast.enums import JoinType

from pyengine._statements.items import UNPACKS, column_name, is_star, qualifier_of
from pyengine._statements.shown import is_shown
from pyengine._statements.tree import (
    Placed,
    constant_of,
    first_arm,
    function_name,
    own_tables,
    walk,
)

# Each level of a statement can double its copies.
_MAX_COPIED_NODES: Final = 20_000
_ITEM: Final = "FROM item "
_ARRANGING_CLAUSES: Final = (
    *("distinctClause", "groupClause", "havingClause", "sortClause", "limitCount", "limitOffset"),
    *("larg", "valuesLists", "withClause"),
)


class TooComplexError(Exception):
    """A statement is too large to read."""


class Relation(NamedTuple):
    """What the database knows of a view or a table."""

    columns: list[str]
    # The parsed query of a user's own view. None for any other relation.
    query: Any


# By the schema, if the statement names one, and the name.
Relations = Mapping[tuple[str | None, str], Relation]


def flatten(statement: Any, relations: Relations) -> None:
    """Rewrite a statement in place. Raises `TooComplexError`."""
    _Flattener(relations).flatten(statement)


class _Flattener:
    def __init__(self, relations: Relations) -> None:
        self._relations = relations
        self._copied_nodes = 0

    def flatten(self, statement: Any) -> None:
        self._inline_tables(statement)
        for node, _ in _from_the_inside(statement):
            if isinstance(node, ast.RangeSubselect):
                self._apply_column_list(node)
            elif isinstance(node, ast.SelectStmt) and (node.limitCount or node.limitOffset):
                self._spell_out_sort_keys(node)
        self._qualify_columns(statement)
        for node, parents in _from_the_inside(statement):
            if isinstance(node, ast.RangeSubselect) and _only_selects(node):
                self._merge(node, parents)

    def _copy(self, node: Any) -> Any:
        self._copied_nodes += sum(1 for _ in walk(node))
        if self._copied_nodes > _MAX_COPIED_NODES:
            raise TooComplexError
        return deepcopy(node)

    def _inline_tables(self, statement: Any) -> None:
        """Make subqueries of WITH tables, own views, and relations with a list of column names."""
        for query, _ in _from_the_inside(statement):
            if isinstance(query, ast.SelectStmt) and query.withClause:
                self._inline_with_clause(query)
        for node, parents in list(walk(statement)):
            relation = self._relation(node)
            if not relation or (not node.schemaname and node.relname in own_tables(parents)):
                continue
            if relation.query:
                query = self._copy(relation.query)
                self._inline_tables(query)
            elif node.alias and node.alias.colnames:
                source = ast.RangeVar(schemaname=node.schemaname, relname=node.relname)
                query = ast.SelectStmt(targetList=(_target(ast.A_Star()),), fromClause=(source,))
            else:
                continue
            _replace(parents[-1], node, _as_subquery(node, query))

    def _inline_with_clause(self, query: Any) -> None:
        if query.withClause.recursive:
            return
        tables, query.withClause = query.withClause.ctes, None
        for table in reversed(tables):  # a table can read only the earlier ones
            for node, parents in list(walk(query)):
                is_use = isinstance(node, ast.RangeVar) and node.relname == table.ctename
                if is_use and not node.schemaname and node.relname not in own_tables(parents):
                    subquery = _as_subquery(node, self._copy(table.ctequery), table.aliascolnames)
                    _replace(parents[-1], node, subquery)

    def _relation(self, node: Any) -> Relation | None:
        if isinstance(node, ast.RangeVar):
            return self._relations.get((node.schemaname, str(node.relname)))
        return None

    def _apply_column_list(self, subquery: Any) -> None:
        query = subquery.subquery
        if not (subquery.alias and subquery.alias.colnames and query.targetList):
            return
        if (targets := self._without_stars(query)) is not None:
            for target, name in zip(targets, subquery.alias.colnames, strict=False):
                _set_name(target, name.sval)
            query.targetList, subquery.alias.colnames = tuple(targets), None

    def _without_stars(self, query: Any) -> list[Any] | None:
        """Return a select list with the columns of its stars, or None if those are unknown."""
        targets = []
        for target in query.targetList or ():
            if not is_star(target.val):
                targets.append(target)
                continue
            items = _items_under(target.val, query)
            # The star of a join omits the columns that USING repeats.
            if len(items) != 1 or (columns := self._columns(items[0])) is None:
                return None
            targets += [_target(_alias(items[0]), column) for column in columns]
        return targets

    def _columns(self, item: Any) -> list[str] | None:
        """Return the names of the columns of a FROM item, or None if they are unknown."""
        listed = [name.sval for name in getattr(item.alias, "colnames", None) or ()]
        if _unpacks(item):
            defined = [column.colname for column in item.coldeflist or ()]
            return listed or defined or ["key", "value"]
        if listed:
            return None
        if relation := self._relation(item):
            return relation.columns
        if not isinstance(item, ast.RangeSubselect):
            return None
        query = first_arm(item.subquery)
        names = []
        for target in query.targetList or ():
            if not is_star(target.val):
                names.append(_name(target))
                continue
            for source in _items_under(target.val, query):
                if (columns := self._columns(source)) is None:
                    return None
                names += columns
        return names

    def _owner(self, column: Any, parents: tuple[Any, ...]) -> Any:
        """Return the FROM item that a column or a whole row belongs to, or None in any doubt."""
        qualifier, name = qualifier_of(column), column_name(column)
        for query in reversed(parents):
            if not isinstance(query, ast.SelectStmt):
                continue
            items = [item for item in _items(query.fromClause) if not _is_in(item, parents)]
            if qualifier:
                owners = [item for item in items if _alias(item) == qualifier]
            else:
                owners = (
                    [item for item in items if name in (self._columns(item) or ())]
                    or [item for item in items if _alias(item) == name]
                    or [item for item in items if self._columns(item) is None]
                )
            if owners:
                return owners[0] if len(owners) == 1 else None
        return None

    def _qualify_columns(self, statement: Any) -> None:
        """Rename all FROM items. A whole row, or the result of a function, becomes the alias."""
        queries = [node for node, _ in walk(statement) if isinstance(node, ast.SelectStmt)]
        items = [item for query in queries for item in _items(query.fromClause)]
        aliases = {id(item): f"{_ITEM}{number}" for number, item in enumerate(items)}
        replacements = []
        for column, parents in walk(statement):
            if not isinstance(column, ast.ColumnRef) or _sorts_by_alias(parents):
                continue
            if (is_star(column) and not qualifier_of(column)) or not (
                item := self._owner(column, parents)
            ):
                continue
            is_alias = not qualifier_of(column) and column_name(column) == _alias(item)
            is_whole = is_alias and _alias(item) not in (self._columns(item) or ())
            names = () if is_whole else (column_name(column) or ast.A_Star(),)
            replacements.append((parents[-1], column, _column(aliases[id(item)], *names)))
        for replacement in replacements:
            _replace_column(*replacement)
        for item in items:
            item.alias = ast.Alias(aliases[id(item)], getattr(item.alias, "colnames", None))

    def _merge(self, subquery: Any, parents: tuple[Any, ...]) -> None:
        reader = next(node for node in reversed(parents) if isinstance(node, ast.SelectStmt))
        query = subquery.subquery
        if _has_unresolved_use(subquery, reader):
            return
        _split_stars(reader)
        _split_stars(query)
        for column, above in list(walk(reader)):
            if not isinstance(column, ast.ColumnRef) or _first_name(column) != _alias(subquery):
                continue
            if is_star(column) and _is_in(above[-1], reader.targetList or ()):
                _replace_target(reader, above[-1], self._copy(query.targetList or ()))
            elif is_star(column) or not qualifier_of(column):
                _replace_column(above[-1], column, self._whole_row(query))
            else:
                _replace_column(
                    above[-1], column, self._expression(str(column_name(column)), query)
                )
        _replace(parents[-1], subquery, _as_join(query))

    def _expression(self, name: str, query: Any) -> Any:
        """Return the expression behind a column of a subquery."""
        for target in query.targetList:
            if _name(target) == name:
                return self._copy(target.val)
        stars = [target.val for target in query.targetList if is_star(target.val)]
        items = [item for star in stars for item in _items_under(star, query)]
        owners = [item for item in items if name in (self._columns(item) or [name])]
        return _column(_alias(owners[0]), name) if len(owners) == 1 else _column(name)

    def _whole_row(self, query: Any) -> Any:
        values = [
            _column(qualifier_of(target.val)) if is_star(target.val) else self._copy(target.val)
            for target in query.targetList or ()
        ]
        return values[0] if len(values) == 1 else ast.RowExpr(args=tuple(values))

    def _spell_out_sort_keys(self, query: Any) -> None:
        """Replace each position or alias in ORDER BY with its expression."""
        for key in query.sortClause or ():
            for position, target in enumerate(self._without_stars(query) or query.targetList or ()):
                is_named = target.name and column_name(key.node) == target.name
                if constant_of(key.node) == position + 1 or (
                    is_named and not qualifier_of(key.node)
                ):
                    key.node = self._copy(target.val)
                    break


def _from_the_inside(statement: Any) -> list[Placed]:
    """Return each node before the nodes above it."""
    return list(walk(statement))[::-1]


def _only_selects(subquery: Any) -> bool:
    """Return whether each row of a subquery depends on just one row of its FROM clause."""
    query = subquery.subquery
    has_column_list = getattr(subquery.alias, "colnames", None)
    if has_column_list or any(getattr(query, clause) for clause in _ARRANGING_CLAUSES):
        return False
    nodes = list(walk(query.targetList))
    calls = [node for node, _ in nodes if function_name(node)]
    # Any function may be an aggregate, unless a column stands outside of all functions.
    has_plain_column = any(
        isinstance(node, ast.ColumnRef)
        and not any(isinstance(above, ast.FuncCall | ast.SubLink) for above in parents)
        for node, parents in nodes
    )
    if has_plain_column:
        return not any(call.over for call in calls)
    return all(
        function_name(call) in ("jsonb_array_elements", "jsonb_path_query") for call in calls
    )


def _has_unresolved_use(subquery: Any, reader: Any) -> bool:
    """Return whether a reader may use an alias of a subquery in a way that cannot be replaced."""
    aliases = {target.name for target in subquery.subquery.targetList or ()} - {None}
    for node, parents in walk(reader):
        if isinstance(node, ast.JoinExpr):
            if node.isNatural or any(name.sval in aliases for name in node.usingClause or ()):
                return True
        elif column_name(node) in aliases and not (
            _first_name(node).startswith(_ITEM) or _sorts_by_alias(parents)
        ):
            return True
    return False


def _as_join(query: Any) -> ast.JoinExpr:
    """Return a subquery's FROM items as one, to which its conditions stay attached.

    A computed column can decide the result even if it is unused, as a function that returns a set
    does. So those columns stay, in a row that requires nothing.
    """
    computed = [target.val for target in query.targetList or () if not is_shown(target.val)]
    items = None
    for entry in query.fromClause or ():
        items = ast.JoinExpr(jointype=JoinType.JOIN_INNER, larg=items, rarg=entry)
    filtered = ast.JoinExpr(jointype=JoinType.JOIN_INNER, larg=items, quals=query.whereClause)
    row = ast.RowExpr(args=tuple(computed))
    return ast.JoinExpr(jointype=JoinType.JOIN_INNER, larg=filtered, quals=row)


def _split_stars(query: Any) -> None:
    """Replace `*` with `a.*, b.*`."""
    for target in query.targetList or ():
        if is_star(target.val) and not qualifier_of(target.val):
            stars = [_target(_alias(item), ast.A_Star()) for item in _items(query.fromClause)]
            _replace_target(query, target, stars)


def _as_subquery(use: Any, query: Any, names: Any = None) -> ast.RangeSubselect:
    own_names = getattr(use.alias, "colnames", None) or ()
    names = (*own_names, *(names or ())[len(own_names) :])
    return ast.RangeSubselect(subquery=query, alias=ast.Alias(_alias(use), names or None))


def _items(entries: Any) -> Iterator[Any]:
    """Yield the relations, functions and subqueries of a FROM clause."""
    for entry in filter(None, entries or ()):
        if isinstance(entry, ast.JoinExpr):
            yield from _items((entry.larg, entry.rarg))
        else:
            yield entry.relation if isinstance(entry, ast.RangeTableSample) else entry


def _items_under(star: Any, query: Any) -> list[Any]:
    return [item for item in _items(query.fromClause) if qualifier_of(star) in (None, _alias(item))]


def _is_in(item: Any, parents: tuple[Any, ...]) -> bool:
    return any(parent is item for parent in parents)


def _alias(item: Any) -> str:
    if item.alias:
        return str(item.alias.aliasname)
    if isinstance(item, ast.RangeFunction) and item.functions:
        return function_name(item.functions[0][0])
    return getattr(item, "relname", "")


def _unpacks(item: Any) -> bool:
    calls = getattr(item, "functions", None)
    return bool(calls and UNPACKS.match(function_name(calls[0][0])))


def _name(target: Any) -> str:
    """Return the name of a result column, or "" if nothing would refer to it."""
    value = target.val
    while isinstance(value, ast.TypeCast):
        value = value.arg
    return target.name or column_name(value) or function_name(value)


def _set_name(target: Any, name: str) -> None:
    target.name = None if column_name(target.val) == name else name


def _first_name(column: Any) -> str:
    return getattr(column.fields[0], "sval", "")


def _sorts_by_alias(parents: tuple[Any, ...]) -> bool:
    """Return whether the column below `parents` is a result column's alias in ORDER BY."""
    match parents:
        case (*_, ast.SelectStmt(targetList=tuple(targets)), ast.SortBy(node=key)):
            return not qualifier_of(key) and any(each.name == column_name(key) for each in targets)
    return False


def _column(*names: Any) -> ast.ColumnRef:
    fields = [ast.String(sval=name) if isinstance(name, str) else name for name in names]
    return ast.ColumnRef(fields=tuple(fields))


def _target(*names: Any) -> ast.ResTarget:
    return ast.ResTarget(val=_column(*names))


def _replace_target(query: Any, star: Any, targets: Any) -> None:
    position = next(no for no, target in enumerate(query.targetList) if target is star)
    query.targetList = (*query.targetList[:position], *targets, *query.targetList[position + 1 :])


def _replace_column(parent: Any, column: Any, value: Any) -> None:
    """Replace a column with an expression. An entry of a select list keeps its name."""
    name = _name(parent) if isinstance(parent, ast.ResTarget) else ""
    _replace(parent, column, value)
    if name:
        _set_name(parent, name)


def _replace(parent: Any, old: Any, new: Any) -> None:
    def replaced(value: Any) -> Any:
        if isinstance(value, tuple):
            return tuple(map(replaced, value))
        return new if value is old else value

    for slot in parent:
        if isinstance(value := getattr(parent, slot), ast.Node | tuple):
            setattr(parent, slot, replaced(value))
