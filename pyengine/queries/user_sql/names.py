"""Tell from the text of a query which objects it asks about, and which attributes it names.

A *scan* is one use of a view or a function in a FROM clause. Its conditions may require constant
values of `type` and `state_name`. A *path* leads from a document, such as `properties`, to a value.
A path is followed through aliases, and into the elements of a list. sql/functions/notices decides
what the result means.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any, Final

from msgspec import Struct
from pglast import ast
from pglast.enums import BoolExprType

from pyengine.queries.user_sql.items import (
    Item,
    column_name,
    comparison,
    constant_strings,
    defined_names,
    items_in_reach,
    items_of,
    qualifier_of,
    union,
)
from pyengine.queries.user_sql.paths import (
    Path,
    Step,
    find_aliased_paths,
    find_element_paths,
    find_listed_paths,
    find_paths,
)
from pyengine.queries.user_sql.tree import (
    TYPED_PREFIX,
    Placed,
    constant_of,
    operator_of,
)

DOCUMENTS: Final = ("attributes", "properties", "previous_attributes")
# The columns of a policy's views that list dotted paths.
_PATH_LISTS: Final = ("changed_attributes", "unknown_paths")
# The views and functions in which those columns hold the attributes of an object.
WITH_DOCUMENTS: Final = (
    *("inventory", "inventory_at", "inventory_history", "planned_resources", "planned_changes"),
    *("resources", "resources_at", "resource_at", "resource_history"),
)
_TYPE_COLUMNS: Final = ("type", "used_type")
_OTHER_STATE_COLUMNS: Final = {
    "resource_references": "used_state_name",
    "duplicate_resources": "other_state_name",
}
_TYPE_NAME: Final = re.compile(r"[^\x00-\x1f]{1,200}")
_MOST_TYPES_APART: Final = 10


class Scan(Struct):
    """A view or a function in FROM, with the only types and states that count. None means any."""

    source: str
    types: list[str] | None
    states: list[str] | None
    # The states at the other end of a reference or a duplicate.
    other_states: list[str] | None = None
    # Further conditions on the state's name, each as an operator and a constant.
    state_tests: list[tuple[str, str]] = []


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


def find_scans(nodes: Sequence[Placed]) -> list[Scan]:
    """Return the scans of a statement.

    An unqualified column counts for each item of its FROM clause. PostgreSQL has accepted the
    statement, so it belongs to whichever item has such a column.
    """
    scans = []
    for node, parents in nodes:
        if isinstance(node, ast.SelectStmt):
            items = items_of(node, parents)
            scans += [_as_scan(item.source, item, items) for item in items if item.source]
    return scans


def _as_scan(source: str, item: Item, neighbors: Sequence[Item]) -> Scan:
    """Return the scan of an item. A join by state adds the other side's limits on states."""
    scan = Scan(source, item.required("type"), states=None)
    for limiting in (item, *filter(item.joins_by_state, neighbors)):
        if scan.states is None:
            scan.states = limiting.required("state_name")
        scan.state_tests += limiting.tests("state_name")
    if other := _OTHER_STATE_COLUMNS.get(source):
        scan.other_states = item.required(other)
    return scan


def find_outputs(nodes: Sequence[Placed]) -> list[str] | None:
    """Return the only names that the scans of the view outputs allow, or None for any."""
    queries = [(node, parents) for node, parents in nodes if isinstance(node, ast.SelectStmt)]
    items = [item for query in queries for item in items_of(*query)]
    return union([item.required("name") for item in items if item.source == "outputs"])


def find_types(nodes: Sequence[Placed]) -> set[str]:
    """Return the constants and LIKE patterns that a statement compares with resource types."""
    scans = find_scans(nodes)
    columns = set(_TYPE_COLUMNS) - defined_names(nodes)
    if any(_is_typed(scan.source) for scan in scans):  # there, type is an attribute
        columns.discard("type")
    found: set[str] = set()
    for node, _ in nodes:
        if isinstance(node, ast.A_Expr) and operator_of(node) in ("=", "<>", "~~"):
            column, values = comparison(node)
        elif isinstance(node, ast.CaseExpr):
            column, values = node.arg, constant_strings([branch.expr for branch in node.args or ()])
        else:
            continue
        if column_name(column) in columns:
            found.update(values or ())
    for scan in scans:  # there, the statement's own columns do not matter
        if scan.source in WITH_DOCUMENTS:
            found.update(scan.types or ())
    return set(filter(_TYPE_NAME.fullmatch, found))


def find_named_paths(
    nodes: Sequence[Placed], scans: Sequence[Scan], decides: set[int]
) -> list[NamedPath]:
    """Return the paths that a statement reads from the documents of objects.

    `decides` has the id() of each node that is not in a column which is only shown (shown.py).
    """
    defined = defined_names(nodes)
    suppliers = [scan for scan in scans if scan.source in WITH_DOCUMENTS]
    named: list[NamedPath] = []
    for node, parents in nodes:
        name = column_name(node)
        if name not in DOCUMENTS + _PATH_LISTS or (item := _find_item(node, parents)) is None:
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
        for path in _paths_from(node, parents, nodes, decides):
            types = union([origin.types for origin in origins])
            is_needed_in_each = (
                len(origins) == 1 and path.is_compared and not path.is_optional
            ) and not any(map(_is_branch, parents))
            for some_types in _apart(types) if is_needed_in_each else [types]:
                found = NamedPath(
                    *path,
                    column=name,
                    sources=sorted({origin.source for origin in origins}),
                    types=some_types,
                    states=union([origin.states for origin in origins]),
                    is_clear=len(origins) == 1,
                )
                if found not in named:
                    named.append(found)
    return named


def _paths_from(
    column: ast.Node, parents: tuple[Any, ...], nodes: Sequence[Placed], decides: set[int]
) -> list[Path]:
    if column_name(column) in _PATH_LISTS:
        return find_listed_paths(column, parents[-1])
    paths = find_paths(column, parents) + find_aliased_paths(column, parents, nodes)
    if id(column) not in decides:
        paths = _uncompared(paths)
    return paths + find_element_paths(column, parents)


def find_tag_paths(
    nodes: Sequence[Placed], scans: Sequence[Scan], decides: set[int]
) -> list[NamedPath]:
    """Return the keys of the column `tags` whose values a statement compares or groups by."""
    if not any(scan.source == "inventory" for scan in scans):
        return []
    named: list[NamedPath] = []
    for node, parents in nodes:
        if column_name(node) != "tags":
            continue
        item = _find_item(node, parents)
        types = item.required("type") if item else None
        states = item.required("state_name") if item else None
        for path in find_paths(node, parents):
            found = NamedPath(*path, "tags", ["inventory"], types, states, is_clear=True)
            is_read = path.is_grouped or (path.is_compared and id(node) in decides)
            if path.steps and is_read and found not in named:
                named.append(found)
    return named


def find_typed_paths(
    nodes: Sequence[Placed], scans: Sequence[Scan], decides: set[int]
) -> list[NamedPath]:
    """Return a path for each column that may belong to a typed view. Its first step is the column.

    Only the database knows a view's columns, so it drops the others (notices/typed_reads.sql).
    """
    if not any(_is_typed(scan.source) for scan in scans):
        return []
    starred, checked = _starred_views(nodes), _checked_columns(nodes)
    named: list[NamedPath] = []
    for node, parents in nodes:
        if name := column_name(node):
            paths = find_paths(node, parents, (name,)) + find_element_paths(node, parents, (name,))
            qualifier = qualifier_of(node)
        elif isinstance(node, ast.JoinExpr):
            paths, qualifier = [Path((each.sval,)) for each in node.usingClause or ()], None
        else:
            continue
        if id(node) not in decides:
            paths = _uncompared(paths)
        items = items_in_reach(qualifier, parents)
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


def _uncompared(paths: Sequence[Path]) -> list[Path]:
    return [path._replace(is_compared=False) for path in paths]


def _is_typed(source: str | None) -> bool:
    return source is not None and source.startswith(TYPED_PREFIX)


def _checked_columns(nodes: Sequence[Placed]) -> set[Step | None]:
    """Return the columns whose masks a statement handles itself: 'NAME' = any (_unreadable)."""
    return {
        constant_of(node.lexpr)
        for node, _ in nodes
        if isinstance(node, ast.A_Expr) and column_name(node.rexpr) == "_unreadable"
    }


def _starred_views(nodes: Sequence[Placed]) -> list[Item]:
    """Return the items whose columns a subquery passes on without naming them."""
    items = []
    for node, parents in nodes:
        match node:
            case ast.ColumnRef(fields=(*_, ast.A_Star())) if len(parents) > 2:
                items += items_in_reach(qualifier_of(node), parents)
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


def _find_item(column: Any, parents: tuple[Any, ...]) -> Item | None:  # noqa: ANN401
    """Return the item that has a document: one with objects, or else a subquery."""
    qualifier = qualifier_of(column)
    for depth, query in reversed(list(enumerate(parents))):
        if not isinstance(query, ast.SelectStmt):
            continue
        items = items_of(query, parents[:depth])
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
