"""Rewrite a parse tree into one spelling, so that a verdict does not depend on the user's.

The tree is only read afterwards, and never run. These steps follow PostgreSQL's own planner:

1. Each use of a user's own view, or of a WITH table that is not recursive, becomes a subquery.
2. A list of column names, as in `inventory as i (a, b)`, becomes aliases in a select list.
3. ORDER BY gets expressions in place of positions and aliases, if a limit depends on it. Otherwise
   a subquery loses its ORDER BY.
4. Each FROM item gets a unique alias, which qualifies its columns.
5. A subquery that only filters and selects is merged into its reader: its FROM items take its
   place, and its expressions replace its columns.
6. A subquery that groups gets a copy of its reader's comparisons of its keys with constants.

A subquery that groups, limits or unites rows stays, because its reader's other conditions do not
say which rows it depends on. The other modules follow its columns by their names.
"""

# ruff: noqa: ANN401 - the nodes of pglast have no useful types

from copy import deepcopy
from typing import Any, Final

from pglast import ast
from pglast.enums import BoolExprType, JoinType

from pyengine.queries.user_sql.columns import (
    Relations,
    alias_of,
    columns_of,
    find_owner,
    from_items,
    items_under,
    relation_key,
    result_name,
)
from pyengine.queries.user_sql.items import (
    column_name,
    comparison,
    conjuncts,
    is_star,
    items_of,
    qualifier_of,
)
from pyengine.queries.user_sql.shown import is_shown
from pyengine.queries.user_sql.tree import (
    Placed,
    constant_of,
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


def flatten(statement: Any, relations: Relations) -> None:
    """Rewrite a statement in place. Raises `TooComplexError`."""
    _Flattener(relations).flatten(statement)


class _Flattener:
    def __init__(self, relations: Relations) -> None:
        self._relations = relations
        self._copied_nodes = 0

    def flatten(self, statement: Any) -> None:
        self._inline_tables(statement)
        for node, parents in _from_the_inside(statement):
            if isinstance(node, ast.RangeSubselect):
                self._apply_column_list(node)
            elif isinstance(node, ast.SelectStmt) and node.sortClause:
                self._settle_order(node, parents)
        self._qualify_columns(statement)
        for node, parents in _from_the_inside(statement):
            if isinstance(node, ast.RangeSubselect) and _only_selects(node):
                self._merge(node, parents)
        for node, parents in list(walk(statement)):
            if isinstance(node, ast.SelectStmt):
                self._push_conditions(node, parents)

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
            relation = self._relations.get(relation_key(node))
            if not relation or _is_with_table(node, parents):
                continue
            if relation.query:
                query = self._copy(relation.query)
                self._inline_tables(query)
            elif node.alias and node.alias.colnames:
                source = self._copy(node)
                source.alias = None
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

    def _apply_column_list(self, subquery: Any) -> None:
        query = subquery.subquery
        if not (subquery.alias and subquery.alias.colnames and query.targetList):
            return
        if (targets := self._without_stars(query)) is not None:
            for target, name in zip(targets, subquery.alias.colnames, strict=False):
                _set_name(target, name.sval)
            query.targetList, subquery.alias.colnames = tuple(targets), None

    def _settle_order(self, query: Any, parents: tuple[Any, ...]) -> None:
        if query.limitCount or query.limitOffset or any(map(_chooses_by_order, parents)):
            self._spell_out_sort_keys(query)
        elif parents and isinstance(parents[-1], ast.RangeSubselect) and not query.distinctClause:
            query.sortClause = None

    def _spell_out_sort_keys(self, query: Any) -> None:
        """Replace each position or alias in ORDER BY with its expression."""
        targets = self._without_stars(query) or query.targetList or ()
        for key in query.sortClause:
            name = column_name(key.node)
            is_bare_name = name and not qualifier_of(key.node)
            for position, target in enumerate(targets, start=1):
                if constant_of(key.node) == position or (
                    is_bare_name and result_name(target) == name
                ):
                    key.node = self._copy(target.val)
                    break

    def _without_stars(self, query: Any) -> list[Any] | None:
        """Return a select list with the columns of its stars, or None if those are unknown."""
        targets = []
        for target in query.targetList or ():
            if not is_star(target.val):
                targets.append(target)
                continue
            items = items_under(target.val, query)
            # The star of a join omits the columns that USING repeats.
            if len(items) != 1 or (columns := columns_of(items[0], self._relations)) is None:
                return None
            targets += [_target(alias_of(items[0]), column) for column in columns]
        return targets

    def _qualify_columns(self, statement: Any) -> None:
        """Rename all FROM items. A whole row, or the result of a function, becomes the alias."""
        queries = [node for node, _ in walk(statement) if isinstance(node, ast.SelectStmt)]
        items = [item for query in queries for item in from_items(query.fromClause)]
        aliases = {id(item): f"{_ITEM}{number}" for number, item in enumerate(items)}
        replacements = []
        for column, parents in walk(statement):
            if not isinstance(column, ast.ColumnRef) or _sorts_by_alias(parents):
                continue
            is_bare_star = is_star(column) and not qualifier_of(column)
            item = None if is_bare_star else find_owner(column, parents, self._relations)
            if item is None:
                continue
            is_alias = not qualifier_of(column) and column_name(column) == alias_of(item)
            is_whole = is_alias and alias_of(item) not in (columns_of(item, self._relations) or ())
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
            if not isinstance(column, ast.ColumnRef) or _first_name(column) != alias_of(subquery):
                continue
            if is_star(column) and any(above[-1] is each for each in reader.targetList or ()):
                _replace_target(reader, above[-1], self._copy(query.targetList or ()))
            elif is_star(column) or not qualifier_of(column):
                _replace_column(above[-1], column, self._whole_row(query))
            else:
                _replace_column(
                    above[-1], column, self._expression(str(column_name(column)), query)
                )
        _replace(parents[-1], subquery, _as_join(query))

    def _push_conditions(self, reader: Any, parents: tuple[Any, ...]) -> None:
        """Repeat the comparisons of a subquery's grouping keys with constants inside of it."""
        entries = list(from_items(reader.fromClause))
        for entry, item in zip(entries, items_of(reader, parents), strict=True):
            if not isinstance(entry, ast.RangeSubselect) or not _only_groups(entry):
                continue
            query: Any = entry.subquery
            for condition in conjuncts(item.conditions):
                column = getattr(condition, "lexpr", None)
                if not column_name(column) or qualifier_of(column) != item.alias:
                    continue
                key = self._expression(str(column_name(column)), query)
                if column_name(key) and qualifier_of(key) and comparison(condition)[1]:
                    pushed = self._copy(condition)
                    pushed.lexpr = key
                    conditions = tuple(conjuncts([query.whereClause, pushed]))
                    query.whereClause = ast.BoolExpr(BoolExprType.AND_EXPR, conditions)

    def _expression(self, name: str, query: Any) -> Any:
        """Return the expression behind a column of a subquery."""
        for target in query.targetList:
            if result_name(target) == name:
                return self._copy(target.val)
        stars = [target.val for target in query.targetList if is_star(target.val)]
        items = [item for star in stars for item in items_under(star, query)]
        owners = [item for item in items if name in (columns_of(item, self._relations) or [name])]
        return _column(alias_of(owners[0]), name) if len(owners) == 1 else _column(name)

    def _whole_row(self, query: Any) -> Any:
        values = [
            _column(qualifier_of(target.val)) if is_star(target.val) else self._copy(target.val)
            for target in query.targetList or ()
        ]
        return values[0] if len(values) == 1 else ast.RowExpr(args=tuple(values))


def _from_the_inside(statement: Any) -> list[Placed]:
    """Return each node before the nodes above it."""
    return list(walk(statement))[::-1]


def _is_with_table(item: Any, parents: tuple[Any, ...]) -> bool:
    is_bare_name = isinstance(item, ast.RangeVar) and not item.schemaname
    return is_bare_name and item.relname in own_tables(parents)


def _chooses_by_order(query: Any) -> bool:
    """Return whether a node is a query whose rows depend on the order in which it gets them."""
    if not isinstance(query, ast.SelectStmt):
        return False
    has_distinct_on = any(query.distinctClause or ())  # a plain DISTINCT has one key, None
    has_window = any(getattr(node, "over", None) for node, _ in walk(query.targetList or ()))
    return bool(query.limitCount or query.limitOffset or has_distinct_on or has_window)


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


def _only_groups(subquery: Any) -> bool:
    """Return whether each row of a subquery depends only on the rows of its own group."""
    query = subquery.subquery
    has_column_list = getattr(subquery.alias, "colnames", None)
    is_grouped = query.groupClause or query.distinctClause
    return bool(is_grouped and not has_column_list and not _chooses_by_order(query))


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
            stars = [_target(alias_of(item), ast.A_Star()) for item in from_items(query.fromClause)]
            _replace_target(query, target, stars)


def _as_subquery(use: Any, query: Any, names: Any = None) -> ast.RangeSubselect:
    own_names = getattr(use.alias, "colnames", None) or ()
    names = (*own_names, *(names or ())[len(own_names) :])
    return ast.RangeSubselect(subquery=query, alias=ast.Alias(alias_of(use), names or None))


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
    name = result_name(parent) if isinstance(parent, ast.ResTarget) else ""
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
