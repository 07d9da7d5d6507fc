"""Tell from a flattened query which columns and attributes it reads.

sql/functions/notices/query_notices.sql decides from this which warnings the result needs. A column
counts for every view that has one of that name. Wherever the text leaves a doubt, the query counts
as reading everything.
"""

from collections.abc import Iterator
from typing import Any, Final

from msgspec import Struct
from pglast import ast
from pglast.enums import SetOperation

from pyengine.queries.user_sql.changes import find_changed_paths, find_compared_changes
from pyengine.queries.user_sql.items import UNPACKS, union
from pyengine.queries.user_sql.names import (
    NamedPath,
    Scan,
    find_named_paths,
    find_outputs,
    find_scans,
    find_tag_paths,
    find_typed_paths,
    find_types,
)
from pyengine.queries.user_sql.paths import contained_paths, find_paths, is_only_shown
from pyengine.queries.user_sql.searches import searches_documents
from pyengine.queries.user_sql.shown import find_shown_columns, outside_of
from pyengine.queries.user_sql.tree import constant_of, function_name, own_tables, source_name, walk
from pyengine.queries.user_sql.words import Word, find_words

# The columns that hold all attributes of an object.
_DOCUMENTS: Final = ("attributes", "properties")


class Reads(Struct):
    """The argument p_reads of kl.query_notices."""

    # The names of views, tables and functions. Only typed views have their schema.
    sources: set[str] = set()
    columns: set[str] = set()
    # The attributes that are taken from a document by their names.
    attributes: set[str] = set()
    # The query may read attributes that it does not name, or even such columns.
    whole_documents: bool = False
    whole_rows: bool = False
    # It searches a whole document, or compares a column "value", as of an output.
    compares_text: bool = False
    compares_values: bool = False
    # The objects that it asks about, and the resource types and attribute paths that it names.
    scans: list[Scan] = []
    types: set[str] = set()
    paths: list[NamedPath] = []
    typed_paths: list[NamedPath] = []
    tag_paths: list[NamedPath] = []
    words: list[Word] = []
    # The only outputs that its conditions allow. None means any.
    outputs: list[str] | None = None
    # kl.name_notices checks only for paths that miss the wrapper of a planned value.
    only_planned_wrappers: bool = False
    # kl.query_notices returns only the warnings that make a result incomplete (deciding.py).
    only_incomplete: bool = False
    # The SQL of the times about which the query asks (periods.py), and the earliest.
    times: list[str] = []
    since: str | None = None


def find_reads(statement: ast.Node) -> Reads:
    """Return what a parsed query reads."""
    nodes = list(walk(statement))
    scans = find_scans(nodes)
    deciding = outside_of(nodes, find_shown_columns(statement))
    decides = {id(node) for node, _ in deciding}
    compared_changes = find_compared_changes(deciding, scans)
    named = find_named_paths(nodes, scans, decides) + find_changed_paths(nodes, scans)
    reads = Reads(
        scans=scans,
        types=find_types(nodes),
        paths=named + (compared_changes or []),
        typed_paths=find_typed_paths(nodes, scans, decides),
        tag_paths=find_tag_paths(nodes, scans, decides),
        words=find_words(nodes),
        outputs=find_outputs(nodes),
    )
    rows = {name for node, _ in nodes if (name := _name_of_rows(node))}
    passed_on = [ref for node, _ in nodes for ref in _passed_on(node)]
    reads.compares_text = compared_changes is None or searches_documents(deciding, passed_on)
    # Only these can carry a column of a view to a star further out.
    has_passed_on = any(
        not isinstance(node.fields[-1], ast.A_Star) or _selects_views(parents)
        for node, parents in nodes
        if any(node is ref for ref in passed_on)
    )

    for node, parents in nodes:
        match node:
            case ast.RangeVar():
                reads.sources.add(source_name(node))
            case ast.FuncCall():
                reads.sources.add(function_name(node))
                if function_name(node) == "find_resources":
                    reads.paths += _filter_paths(node)
            case ast.JoinExpr():
                joined = {name.sval for name in node.usingClause or ()}
                reads.columns |= joined
                reads.whole_documents |= not joined.isdisjoint(_DOCUMENTS)
                reads.whole_rows |= bool(node.isNatural)
            case ast.ColumnRef() if any(node is ref for ref in passed_on):
                pass  # whatever uses it names it again
            case ast.ColumnRef(fields=(*_, ast.A_Star())) if not _only_counts(parents[-1]):
                reads.whole_rows |= has_passed_on or _selects_views(parents)
            case ast.ColumnRef(fields=(*_, ast.String(sval=str(name)))):
                reads.columns.add(name)
                paths = find_paths(node, parents) if name in _DOCUMENTS else []
                reads.attributes.update(str(path.steps[0]) for path in paths)
                reads.whole_documents |= name in _DOCUMENTS and not paths
                if name == "value" and id(node) in decides:
                    reads.compares_values |= not is_only_shown(node, list(parents))
                reads.whole_rows |= name in rows and not _only_counts(parents[-1])
        reads.whole_rows |= _renames_columns(node, has_passed_on=has_passed_on)
    return reads


def only_states(reads: Reads) -> list[str] | None:
    """Return the states to which a query limits all its views and functions, or None for any."""
    return union([scan.states for scan in reads.scans if not UNPACKS.match(scan.source)])


def _filter_paths(call: ast.FuncCall) -> list[NamedPath]:
    """Return the paths that a call of kl.find_resources compares, if its filter is constant."""
    given = dict(zip(("p_type", "p_filter"), call.args or (), strict=False))
    for each in call.args or ():
        if isinstance(each, ast.NamedArgExpr) and each.name:
            given[each.name] = each.arg
    of_type, text = constant_of(given.get("p_type")), constant_of(given.get("p_filter"))
    types = [of_type] if isinstance(of_type, str) else None
    return [
        NamedPath(
            *path, "attributes", sources=["resources"], types=types, states=None, is_clear=True
        )
        for path in contained_paths((), str(text))
    ]


def _only_counts(user: Any) -> bool:  # noqa: ANN401
    return function_name(user) == "count" and not user.agg_distinct


def _name_of_rows(node: Any) -> str | None:  # noqa: ANN401
    """Return the name under which an item of FROM offers whole rows that may have attributes."""
    calls = getattr(node, "functions", None)
    if calls and all(UNPACKS.match(function_name(call)) for call, _ in calls):
        return None
    alias = getattr(node, "alias", None)
    return alias.aliasname if alias else None


def _renames_columns(node: Any, *, has_passed_on: bool) -> bool:  # noqa: ANN401
    """Return whether a list of names may give a document or a time another name."""
    if isinstance(node, ast.CommonTableExpr):
        return has_passed_on and bool(node.aliascolnames)
    if isinstance(node, ast.RangeSubselect) and not has_passed_on:
        return False
    return bool(_name_of_rows(node) and node.alias and node.alias.colnames)


def _passed_on(node: Any) -> Iterator[ast.ColumnRef]:  # noqa: ANN401
    """Yield the stars and documents that a subquery selects unchanged, and does not compare."""
    match node:
        case (
            ast.RangeSubselect(subquery=ast.SelectStmt() as query)
            | ast.CommonTableExpr(ctequery=ast.SelectStmt() as query)
        ):
            pass
        case _:
            return
    is_by_position = any(
        isinstance(item.node if isinstance(item, ast.SortBy) else item, ast.A_Const)
        for item in (*(query.groupClause or ()), *(query.sortClause or ()))
    )
    if query.op != SetOperation.SETOP_NONE or query.distinctClause or is_by_position:
        return
    for target in query.targetList or ():
        if isinstance(target.val, ast.ColumnRef) and target.val.fields and not target.name:
            last = target.val.fields[-1]
            if isinstance(last, ast.A_Star) or last.sval in _DOCUMENTS:
                yield target.val


def _selects_views(parents: tuple[Any, ...]) -> bool:
    """Return whether a star may stand for the columns of a view, and not only of subqueries."""
    if not isinstance(parents[-1], ast.ResTarget):
        return True
    query = parents[-2]
    if len(parents) > 2 and isinstance(parents[-3], ast.SubLink) and not parents[-3].testexpr:
        return False  # as in exists (select * ...)
    items = list(query.fromClause or ())
    while items:
        item = items.pop()
        if isinstance(item, ast.JoinExpr):
            items += [item.larg, item.rarg]
        elif isinstance(item, ast.RangeVar):
            if item.schemaname or item.relname not in own_tables(parents):
                return True
        elif not isinstance(item, ast.RangeSubselect) and _name_of_rows(item):
            return True
    return False
