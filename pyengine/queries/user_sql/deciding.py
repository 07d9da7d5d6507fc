"""Tell which reads of a query decide its result, and which only fill a column.

A masked value that a query merely selects appears as a mask, so the reader sees what is missing.
One that it compares, groups by or computes with changes the result without a trace. Only the
second kind makes a result incomplete.
"""

from copy import deepcopy

from msgspec.structs import replace
from pglast import ast

from pyengine.queries.user_sql.names import NamedPath
from pyengine.queries.user_sql.periods import find_times
from pyengine.queries.user_sql.reads import Reads, find_reads
from pyengine.queries.user_sql.shown import find_shown_columns
from pyengine.queries.user_sql.tree import constant_of, walk


def find_deciding_reads(statement: ast.Node) -> Reads:
    """Return what a parsed query reads, apart from the columns that it only shows."""
    everything = find_reads(statement)
    reduced = deepcopy(statement)
    for target in find_shown_columns(reduced):
        target.val = ast.A_Const(isnull=True)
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


def _lists_masked_rows(statement: ast.Node) -> bool:
    """Return whether an audit tests for the mask, and reports such rows in a column "masked"."""
    columns = [target.name for target in getattr(statement, "targetList", None) or ()]
    return "masked" in columns and any(
        constant_of(node) == "(sensitive value)" for node, _ in walk(statement)
    )
