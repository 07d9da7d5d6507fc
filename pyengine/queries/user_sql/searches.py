"""Tell whether a query searches the attributes of objects without naming a path.

A named path gets a warning of its own if it has hidden words (names.py). Any other use of a
document may depend on every hidden word, unless it is among the harmless uses listed here.
"""

from collections.abc import Sequence
from typing import Any, Final

from pglast import ast

from pyengine.queries.user_sql.names import DOCUMENTS, WITH_DOCUMENTS
from pyengine.queries.user_sql.paths import find_paths, is_only_shown
from pyengine.queries.user_sql.tree import TYPED_PREFIX, Placed, function_name, source_name

# Functions whose result shows their argument, masks included.
PRESENTING: Final = (
    *("to_json", "to_jsonb", "row_to_json", "jsonb_pretty", "jsonb_strip_nulls"),
    *("array_agg", "json_agg", "jsonb_agg", "json_build_object", "jsonb_build_object"),
)
# Functions that compare no word of their argument.
_MEASURING: Final = (
    *("count", "jsonb_object_keys", "jsonb_typeof"),
    *("length", "char_length", "octet_length", "pg_column_size"),
)


def searches_documents(nodes: Sequence[Placed], passed_on: Sequence[ast.ColumnRef]) -> bool:
    """Return whether the result may depend on a hidden word of any attribute.

    `passed_on` has the columns that a subquery selects unchanged. They are judged at their use.
    """
    rows_with_documents = {
        node.alias.aliasname if node.alias else node.relname
        for node, _ in nodes
        if isinstance(node, ast.RangeVar)
        and (node.relname in WITH_DOCUMENTS or source_name(node).startswith(TYPED_PREFIX))
    }
    for node, parents in nodes:
        match node:
            case ast.ColumnRef() if any(node is ref for ref in passed_on):
                is_whole = False
            case ast.ColumnRef(fields=(*_, ast.String(sval=name))) if name in DOCUMENTS:
                is_whole = not find_paths(node, parents)
            case ast.ColumnRef(fields=(*_, ast.String(sval="changes"))):
                is_whole = isinstance(parents[-1], ast.TypeCast)
            case ast.ColumnRef(fields=(ast.String(sval=name),)):
                is_whole = name in rows_with_documents
            case _:
                is_whole = False
        if is_whole and not _is_harmless(node, parents):
            return True
    return False


def _is_harmless(value: Any, parents: tuple[Any, ...]) -> bool:  # noqa: ANN401
    """Return whether a value is only shown, measured or tested for null."""
    above = list(parents)
    while isinstance(above[-1], ast.TypeCast) or function_name(above[-1]) in PRESENTING:
        value = above.pop()
    user = above[-1]
    if function_name(user) in _MEASURING:
        return not user.agg_distinct
    return isinstance(user, ast.NullTest) or is_only_shown(value, above)
