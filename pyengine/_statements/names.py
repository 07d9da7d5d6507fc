"""Tell from the text of a query which objects it asks about, and which attributes it names.

A *scan* is one use of a view or a function in a FROM clause. Its conditions may require constant
values of `type` and `state_name`. A *path* leads from a document, such as `properties`, to a value.
A path is followed through one alias, and into the elements of a list. sql/functions/notices decides
what the result means.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Any, Final

from msgspec import Struct
from pglast import ast
from pglast.enums import A_Expr_Kind, BoolExprType, JoinType

from pyengine._statements.paths import (
    Path,
    Step,
    find_aliased_paths,
    find_element_paths,
    find_paths,
)
from pyengine._statements.tree import (
    TYPED_PREFIX,
    Placed,
    array_elements,
    constant_of,
    function_name,
    operator_of,
    own_tables,
    source_name,
)

DOCUMENTS: Final = ("attributes", "properties", "previous_attributes")
# The views and functions in which those columns hold the attributes of an object.
WITH_DOCUMENTS: Final = (
    *("inventory", "inventory_at", "inventory_history", "planned_resources", "planned_changes"),
    *("resources", "resources_at", "resource_at", "resource_history"),
)
_TYPE_COLUMNS: Final = ("type", "used_type")
_TYPE_NAME: Final = re.compile(r"[^\x00-\x1f]{1,200}")
_MOST_TYPES_APART: Final = 10


class Scan(Struct):
    """A view or a function in FROM, with the only types and states that count. None means any."""

    source: str
    types: list[str] | None
    states: list[str] | None


class NamedPath(Struct):
    """A path, with the scan that it reads. The first six fields are those of `Path`."""

    steps: tuple[Step, ...]
    is_lax: bool
    is_compared: bool
    is_optional: bool
    is_null_test: bool
    is_grouped: bool
    # The column at which the statement starts.
    column: str
    sources: list[str]
    types: list[str] | None
    states: list[str] | None
    # False if the document comes from a subquery, and several scans may have supplied it.
    is_clear: bool
    reports_masks: bool = True


@dataclass
class _Item:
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


def find_scans(nodes: Sequence[Placed]) -> list[Scan]:
    """Return the scans of a statement.

    An unqualified column counts for each item of its FROM clause. PostgreSQL has accepted the
    statement, so it belongs to whichever item has such a column.
    """
    scans = []
    for node, parents in nodes:
        if isinstance(node, ast.SelectStmt):
            for item in _items_of(node, parents):
                if item.source:
                    types, states = item.required("type"), item.required("state_name")
                    scans.append(Scan(item.source, types, states))
    return scans


def find_outputs(nodes: Sequence[Placed]) -> list[str] | None:
    """Return the only names that the scans of the view outputs allow, or None for any."""
    queries = [(node, parents) for node, parents in nodes if isinstance(node, ast.SelectStmt)]
    items = [item for query in queries for item in _items_of(*query)]
    return _union([item.required("name") for item in items if item.source == "outputs"])


def find_types(nodes: Sequence[Placed]) -> set[str]:
    """Return the constants that a statement compares with a column of resource types."""
    scans = find_scans(nodes)
    columns = set(_TYPE_COLUMNS) - _defined_names(nodes)
    if any(_is_typed(scan.source) for scan in scans):  # there, type is an attribute
        columns.discard("type")
    found: set[str] = set()
    for node, _ in nodes:
        if isinstance(node, ast.A_Expr) and operator_of(node) in ("=", "<>"):
            column, values = _comparison(node)
        elif isinstance(node, ast.CaseExpr):
            column, values = node.arg, _strings([branch.expr for branch in node.args or ()])
        else:
            continue
        if _column_name(column) in columns:
            found.update(values or ())
    for scan in scans:  # there, the statement's own columns do not matter
        if scan.source in WITH_DOCUMENTS:
            found.update(scan.types or ())
    return set(filter(_TYPE_NAME.fullmatch, found))


def find_named_paths(nodes: Sequence[Placed], scans: Sequence[Scan]) -> list[NamedPath]:
    """Return the paths that a statement reads from the documents of objects."""
    defined = _defined_names(nodes)
    suppliers = [scan for scan in scans if scan.source in WITH_DOCUMENTS]
    named: list[NamedPath] = []
    for node, parents in nodes:
        name = _column_name(node)
        if name not in DOCUMENTS or (item := _find_item(node, parents)) is None:
            continue
        beside = list(_enclosing_conjunctions(parents))
        types, states = item.required("type", beside), item.required("state_name", beside)
        if item.source:
            origins = [Scan(item.source, types, states)]
        elif suppliers and name not in defined:
            origins = suppliers
            if len(suppliers) == 1 and types is not None and "type" not in defined:
                origins = [Scan(suppliers[0].source, types, suppliers[0].states)]
        else:
            continue
        paths = find_paths(node, parents) + find_aliased_paths(node, parents, nodes)
        for path in paths + find_element_paths(node, parents):
            types = _union([origin.types for origin in origins])
            is_needed_in_each = (
                len(origins) == 1 and path.is_compared and not path.is_optional
            ) and not any(map(_is_branch, parents))
            for some_types in _apart(types) if is_needed_in_each else [types]:
                found = NamedPath(
                    *path,
                    column=name,
                    sources=sorted({origin.source for origin in origins}),
                    types=some_types,
                    states=_union([origin.states for origin in origins]),
                    is_clear=len(origins) == 1,
                )
                if found not in named:
                    named.append(found)
    return named


def find_typed_paths(nodes: Sequence[Placed], scans: Sequence[Scan]) -> list[NamedPath]:
    """Return a path for each column that may belong to a typed view. Its first step is the column.

    Only the database knows a view's columns, so it drops the others (notices/typed_reads.sql).
    """
    if not any(_is_typed(scan.source) for scan in scans):
        return []
    starred, checked = _starred_views(nodes), _checked_columns(nodes)
    named: list[NamedPath] = []
    for node, parents in nodes:
        if name := _column_name(node):
            paths = find_paths(node, parents, (name,)) + find_element_paths(node, parents, (name,))
            qualifier = _qualifier(node)
        elif isinstance(node, ast.JoinExpr):
            paths, qualifier = [Path((each.sval,)) for each in node.usingClause or ()], None
        else:
            continue
        items = _items_in_reach(qualifier, parents)
        if any(item.source is None for item in items):
            items += starred
        for path, item in product(paths, items):
            found = NamedPath(
                *path,
                column=str(path.steps[0]),
                sources=[str(item.source)],
                types=None,
                states=item.required("state_name"),
                is_clear=True,
                reports_masks=path.steps[0] not in checked,
            )
            if _is_typed(item.source) and found not in named:
                named.append(found)
    return named


def _is_typed(source: str | None) -> bool:
    return source is not None and source.startswith(TYPED_PREFIX)


def _checked_columns(nodes: Sequence[Placed]) -> set[Step | None]:
    """Return the columns whose masks a statement handles itself: 'NAME' = any (_unreadable)."""
    return {
        constant_of(node.lexpr)
        for node, _ in nodes
        if isinstance(node, ast.A_Expr) and _column_name(node.rexpr) == "_unreadable"
    }


def _starred_views(nodes: Sequence[Placed]) -> list[_Item]:
    """Return the items whose columns a subquery passes on without naming them."""
    items = []
    for node, parents in nodes:
        match node:
            case ast.ColumnRef(fields=(*_, ast.A_Star())) if len(parents) > 2:
                items += _items_in_reach(_qualifier(node), parents)
    return items


def _items_in_reach(qualifier: str | None, parents: tuple[Any, ...]) -> list[_Item]:
    """Return the items of the enclosing queries from which a column may come."""
    items = []
    for depth, query in reversed(list(enumerate(parents))):
        if isinstance(query, ast.CommonTableExpr):
            break
        if isinstance(query, ast.SelectStmt):
            found = _items_of(query, parents[:depth])
            items += [item for item in found if qualifier in (None, item.alias)]
        if items and qualifier:
            break
    return items


def _is_branch(node: Any) -> bool:  # noqa: ANN401
    """Return whether an expression may read other attributes for other types."""
    is_or = isinstance(node, ast.BoolExpr) and node.boolop == BoolExprType.OR_EXPR
    return is_or or isinstance(node, ast.CaseExpr | ast.CoalesceExpr)


def _apart(types: list[str] | None) -> Sequence[list[str] | None]:
    """Return each of a few types alone, so that one with an attribute does not excuse another."""
    if types and len(types) <= _MOST_TYPES_APART:
        return [[name] for name in types]
    return [types]


def _union(lists: Sequence[Sequence[str] | set[str] | None]) -> list[str] | None:
    """Return all values of some lists. None stands for any value."""
    united: set[str] = set()
    for values in lists:
        if values is None:
            return None
        united.update(values)
    return sorted(united)


def _items_of(query: Any, parents: tuple[Any, ...]) -> list[_Item]:  # noqa: ANN401
    tables = set(own_tables((*parents, query)))
    items = [item for entry in query.fromClause or () for item in _flatten(entry, tables)]
    for item in items:
        item.conditions.append(query.whereClause)
    return items


def _flatten(entry: Any, tables: set[str | None]) -> list[_Item]:  # noqa: ANN401
    """Return the items in an entry of FROM. ON does not limit the side that an outer join keeps."""
    if isinstance(entry, ast.JoinExpr):
        left, right = _flatten(entry.larg, tables), _flatten(entry.rarg, tables)
        limited: dict[JoinType | None, list[_Item]] = {
            JoinType.JOIN_INNER: left + right,
            JoinType.JOIN_LEFT: right,
            JoinType.JOIN_RIGHT: left,
        }
        for item in limited.get(entry.jointype, []):
            item.conditions.append(entry.quals)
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
        return [_Item(alias.aliasname, source, is_renamed=bool(alias.colnames))]
    return [_Item(name, source)]


def _find_item(column: Any, parents: tuple[Any, ...]) -> _Item | None:  # noqa: ANN401
    """Return the item that has a document: one with objects, or else a subquery."""
    qualifier = _qualifier(column)
    for depth, query in reversed(list(enumerate(parents))):
        if not isinstance(query, ast.SelectStmt):
            continue
        items = _items_of(query, parents[:depth])
        items = [item for item in items if qualifier in (None, item.alias)]
        with_documents = [item for item in items if item.source in WITH_DOCUMENTS]
        derived = [item for item in items if item.source is None]
        if with_documents or derived:
            return (with_documents or derived)[0]
        if items and qualifier:
            return None
    return None


def _enclosing_conjunctions(parents: tuple[Any, ...]) -> Iterator[Any]:
    """Yield each AND around an expression. The expression matters only where all of it holds."""
    for parent in reversed(parents):
        if isinstance(parent, ast.SelectStmt):
            return
        if isinstance(parent, ast.BoolExpr) and parent.boolop == BoolExprType.AND_EXPR:
            yield parent


def _required_by_all(conditions: Sequence[Any], alias: str | None, column: str) -> set[str] | None:
    limits = [_required_by(condition, alias, column) for condition in conditions]
    known = [values for values in limits if values is not None]
    return set.intersection(*known) if known else None


def _required_by(condition: Any, alias: str | None, column: str) -> set[str] | None:  # noqa: ANN401
    """Return the only values of a column for which a condition can be true, or None for any."""
    match condition:
        case ast.BoolExpr(boolop=BoolExprType.AND_EXPR, args=tuple(parts)):
            return _required_by_all(parts, alias, column)
        case ast.BoolExpr(boolop=BoolExprType.OR_EXPR, args=tuple(parts)):
            values = _union([_required_by(part, alias, column) for part in parts])
            return None if values is None else set(values)
        case ast.A_Expr(
            kind=A_Expr_Kind.AEXPR_OP | A_Expr_Kind.AEXPR_IN | A_Expr_Kind.AEXPR_OP_ANY
        ) if operator_of(condition) == "=":
            compared, values = _comparison(condition)
            is_column = _column_name(compared) == column and _qualifier(compared) in (None, alias)
            if is_column and values is not None:
                return set(values)
    return None


def _comparison(node: Any) -> tuple[Any, list[str] | None]:  # noqa: ANN401
    """Return one side of a comparison, and the other side if that has only constant strings."""
    if node.kind == A_Expr_Kind.AEXPR_IN:
        return node.lexpr, _strings(node.rexpr)
    if node.kind in (A_Expr_Kind.AEXPR_OP_ANY, A_Expr_Kind.AEXPR_OP_ALL):
        return node.lexpr, array_elements(node.rexpr)
    if isinstance(node.rexpr, ast.ColumnRef):
        return node.rexpr, _strings([node.lexpr])
    return node.lexpr, _strings([node.rexpr])


def _strings(operands: Sequence[Any]) -> list[str] | None:
    strings = [value for value in map(constant_of, operands) if isinstance(value, str)]
    return strings if len(strings) == len(operands) else None


def _column_name(node: Any) -> str | None:  # noqa: ANN401
    match node:
        case ast.ColumnRef(fields=(*_, ast.String(sval=name))):
            return name
    return None


def _qualifier(column: Any) -> str | None:  # noqa: ANN401
    return column.fields[-2].sval if len(column.fields) > 1 else None


def _defined_names(nodes: Sequence[Placed]) -> set[str]:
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
