"""Tell which attributes a query looks for in a column `changes`, and whether it compares values.

That column is a list of {"path", "old", "new"}. Comparing an old or a new value counts as comparing
the attributes that the query requires in "path", or else as a search of all attributes.
"""

import re
from collections.abc import Sequence
from typing import Any, Final

import msgspec
from pglast import ast

from pyengine.queries.user_sql.items import column_name, comparison
from pyengine.queries.user_sql.names import NamedPath, Scan
from pyengine.queries.user_sql.paths import Path
from pyengine.queries.user_sql.periods import is_or_not
from pyengine.queries.user_sql.tree import Placed, constant_of, function_name, operator_of

_WITH_CHANGES: Final = (
    *("resource_changes", "resource_timeline", "diff_versions"),
    *("drift", "drift_history", "findings", "current_resource_drift"),
)
_SIDES: Final = ("old", "new")
_NAMES_A_SIDE: Final = re.compile(r"\b(old|new)\b")
_JSON_OPERATORS: Final = ("->", "->>", "#>", "#>>", "@>", "@?", "@@")


def find_changed_paths(nodes: Sequence[Placed], scans: Sequence[Scan]) -> list[NamedPath]:
    """Return the attributes that conditions such as diff ->> 'path' = 'ami' look for in changes."""
    views = [scan for scan in scans if scan.source != "jsonb_array_elements"]
    if [scan.source for scan in views] != ["resource_changes"] or not views[0].types:
        return []
    if any(column_name(node) == "other_changes" for node, _ in nodes):
        return []  # those paths are no attributes
    names = {name for node, _ in nodes for name in _attributes_named(node)}
    return [_path_of(name, views[0], is_compared=False) for name in sorted(names)]


def find_compared_changes(
    deciding: Sequence[Placed], scans: Sequence[Scan]
) -> list[NamedPath] | None:
    """Return the attributes whose old or new values are compared, or None if they may be any.

    `deciding` has the nodes of a statement, without the columns that it only shows.
    """
    views = [scan for scan in scans if scan.source in _WITH_CHANGES]
    if not views or not any(column_name(node) == "changes" for node, _ in deciding):
        return []
    required = {
        name
        for node, parents in deciding
        if _is_equality(node) and not any(map(is_or_not, parents))
        for name in _attributes_named(node)
    }
    has_records = any(scan.source == "jsonb_to_recordset" for scan in scans)
    names: set[str] = set()
    for node, parents in deciding:
        is_side = _takes_side(node) or (has_records and column_name(node) in _SIDES)
        if not is_side or isinstance(parents[-1], ast.NullTest):
            continue
        compared = _attributes_named(node) or required
        if not compared:
            return None
        names |= compared
    return [_path_of(name, view, is_compared=True) for name in sorted(names) for view in views]


def _takes_side(node: Any) -> bool:  # noqa: ANN401 - a node of pglast
    """Return whether a JSON operator or function has a constant with the key "old" or "new"."""
    if isinstance(node, ast.A_Expr) and operator_of(node) in _JSON_OPERATORS:
        operands = [node.rexpr]
    elif function_name(node).startswith(("jsonb_path_", "jsonb_extract_path")):
        operands = node.args
    elif isinstance(node, ast.A_Indices):
        operands = [node.uidx]
    else:
        return False
    return any(_NAMES_A_SIDE.search(str(constant_of(operand))) for operand in operands)


def _is_equality(node: Any) -> bool:  # noqa: ANN401 - a node of pglast
    return isinstance(node, ast.A_Expr) and operator_of(node) == "="


def _attributes_named(node: Any) -> set[str]:  # noqa: ANN401 - a node of pglast
    """Return the top-level attributes of the constants that an operator compares with "path"."""
    paths: list[str] = []
    if isinstance(node, ast.A_Expr) and operator_of(node) in ("=", "<>"):
        field, values = comparison(node)
        if isinstance(field, ast.A_Expr) and constant_of(field.rexpr) == "path":
            paths = values or []
    elif isinstance(node, ast.A_Expr) and operator_of(node) == "@>":
        paths = _contained_paths(str(constant_of(node.rexpr)))
    return {re.split(r"[.\[]", path)[0] for path in paths} - {""}


class _Change(msgspec.Struct):
    path: str


def _contained_paths(text: str) -> list[str]:
    """Return the paths in a JSON constant with changes, or none unless each change has one."""
    try:
        changes = msgspec.json.decode(text, type=list[_Change] | _Change)
    except (msgspec.DecodeError, RecursionError):
        return []
    paths = [change.path for change in changes] if isinstance(changes, list) else [changes.path]
    return [path for path in paths if "\0" not in path]


def _path_of(attribute: str, view: Scan, *, is_compared: bool) -> NamedPath:
    return NamedPath(
        *Path((attribute,), is_compared=is_compared, is_optional=True),
        column="attributes",
        sources=[view.source],
        types=view.types,
        states=view.states,
        is_clear=True,
        reports_masks=is_compared,
    )
