"""Find the constants that a query compares with columns which may have only a few fixed words.

sql/functions/notices/unknown_words.sql knows the views of those columns, and their words.
"""

from collections.abc import Sequence
from typing import Any, Final

from msgspec import Struct
from pglast import ast

from pyengine.queries.user_sql.items import (
    column_name,
    comparison,
    constant_strings,
    defined_names,
    items_of,
    qualifier_of,
)
from pyengine.queries.user_sql.names import find_scans
from pyengine.queries.user_sql.tree import Placed, array_elements, operator_of

COLUMNS: Final = (
    *("action", "actions", "change", "coverage", "drift_kind", "kind", "lane", "mode"),
    *("run_status", "source", "status", "tags_status"),
)
# These have no fixed words, but a fixed form.
_ADDRESSES: Final = ("module", "provider")


class Word(Struct):
    """A constant, the column that it is compared with, and the views that may have that column."""

    text: str
    column: str
    sources: list[str]


def find_words(nodes: Sequence[Placed]) -> list[Word]:
    """Return the words that a statement compares with one of `COLUMNS` or `_ADDRESSES`."""
    words = []
    for node, parents in nodes:
        column, texts = _compared(node)
        name = column_name(column)
        is_checked = name in COLUMNS + _ADDRESSES
        if texts and name and is_checked and (sources := _sources_of(column, parents, nodes)):
            words += [Word(text, name, sources) for text in texts]
    return words


def _compared(node: Any) -> tuple[Any, list[str] | None]:  # noqa: ANN401 - a node
    """Return what an expression compares with constants, and those constants."""
    if isinstance(node, ast.CaseExpr):
        return node.arg, constant_strings([branch.expr for branch in node.args or ()])
    if not isinstance(node, ast.A_Expr) or operator_of(node) not in ("=", "<>", "&&", "@>"):
        return None, None
    if column_name(node.rexpr) == "actions":  # an array, as in 'delete' = any (actions)
        return node.rexpr, array_elements(node.lexpr) or constant_strings([node.lexpr])
    if column_name(node.lexpr) == "actions":
        return node.lexpr, array_elements(node.rexpr)
    return comparison(node)


def _sources_of(column: Any, parents: tuple[Any, ...], nodes: Sequence[Placed]) -> list[str]:  # noqa: ANN401
    """Return the views and functions in the column's own FROM clause that its qualifier allows.

    PostgreSQL has accepted the statement, so if one of them has such a column, that is the column.
    A subquery is followed only if the whole statement reads a single view.
    """
    depths = [depth for depth, parent in enumerate(parents) if isinstance(parent, ast.SelectStmt)]
    if not depths:
        return []
    items = items_of(parents[depths[-1]], parents[: depths[-1]])
    items = [item for item in items if qualifier_of(column) in (None, item.alias)]
    if any(item.source for item in items):
        return sorted({item.source for item in items if item.source and not item.is_renamed})
    everywhere = {scan.source for scan in find_scans(nodes)}
    is_passed_on = len(everywhere) == 1 and column_name(column) not in defined_names(nodes)
    return list(everywhere) if is_passed_on else []
