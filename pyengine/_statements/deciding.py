"""Tell which reads of a query decide its result, and which only fill a column.

A masked value that a query merely selects appears as a mask, so the reader sees what is missing.
One that it compares, groups by or computes with changes the result without a trace. Only the
second kind makes a result incomplete.
"""

from copy import deepcopy
from typing import Any, Final

from msgspec.structs import replace
from pglast import ast
from pglast.enums import SetOperation

from pyengine._statements.names import NamedPath
from pyengine._statements.periods import find_times
from pyengine._statements.reads import Reads, find_reads
from pyengine._statements.searches import PRESENTING
from pyengine._statements.tree import constant_of, function_name, operator_of, walk

_JSON_STEPS: Final = ("->", "->>", "#>", "#>>")


def find_deciding_reads(statement: ast.Node) -> Reads:
    """Return what a parsed query reads, apart from the columns that it only shows."""
    everything = find_reads(statement)
    reduced = deepcopy(statement)
    _blank_shown_columns(reduced)
    reads = find_reads(reduced)
    reads.only_incomplete = True
    reads.times = find_times(reduced)

    # A mistyped name is a mistake wherever it stands. PostgreSQL checks a typed column's own name.
    reads.paths += [_only_named(path) for path in everything.paths if path not in reads.paths]
    reads.typed_paths += [
        _only_named(path)
        for path in everything.typed_paths
        if path not in reads.typed_paths and len(path.steps) > 1
    ]

    if _lists_masked_rows(statement):
        reads.attributes.clear()
        for path in reads.paths + reads.typed_paths:
            path.reports_masks = False
    return reads


def _only_named(path: NamedPath) -> NamedPath:
    """Return a path that may be masked, and that some objects may lack."""
    return replace(path, reports_masks=False, is_optional=True)


def _blank_shown_columns(query: Any) -> None:  # noqa: ANN401 - a node of pglast
    """Replace each result column that is only shown with null."""
    if not isinstance(query, ast.SelectStmt) or query.distinctClause or query.groupClause:
        return
    # With a limit, the order decides which rows appear, and it can refer to the result columns.
    is_cut = query.limitCount or query.limitOffset
    sorted_by = [item.node for item in query.sortClause or ()] if is_cut else []

    if query.op != SetOperation.SETOP_NONE:
        if query.op == SetOperation.SETOP_UNION and query.all and not sorted_by:
            _blank_shown_columns(query.larg)
            _blank_shown_columns(query.rarg)
        return
    if any(isinstance(key, ast.A_Const) for key in sorted_by):
        return
    names = {
        getattr(key.fields[-1], "sval", None)
        for key in sorted_by
        if isinstance(key, ast.ColumnRef) and key.fields
    }
    for target in query.targetList or ():
        if _is_shown(target.val) and (target.name is None or target.name not in names):
            target.val = ast.A_Const(isnull=True)


def _is_shown(value: Any) -> bool:  # noqa: ANN401 - a node of pglast
    """Return whether an expression hands on stored values, so that their masks stay visible."""
    match value:
        case ast.ColumnRef() | ast.A_Const():
            return True
        case ast.TypeCast() | ast.A_Indirection():
            return _is_shown(value.arg)
        case ast.A_Expr() if operator_of(value) in _JSON_STEPS:
            return _is_shown(value.lexpr) and _is_shown(value.rexpr)
        case ast.CoalesceExpr():
            return all(map(_is_shown, value.args or ()))
        case ast.FuncCall(agg_filter=None, over=None) if function_name(value) in PRESENTING:
            return not value.agg_distinct and all(map(_is_shown, value.args or ()))
    return False


def _lists_masked_rows(statement: ast.Node) -> bool:
    """Return whether an audit tests for the mask, and reports such rows in a column "masked"."""
    columns = [target.name for target in getattr(statement, "targetList", None) or ()]
    return "masked" in columns and any(
        constant_of(node) == "(sensitive value)" for node, _ in walk(statement)
    )
