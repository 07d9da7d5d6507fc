"""Write pyengine/facts/generated.py from a new database (`make docs`)."""

import json
from collections.abc import Iterable
from pathlib import Path

from psycopg.rows import dict_row

from tests.support.servers.clusters import Database, running_cluster

MODULE = Path(__file__).parents[2] / "pyengine" / "facts" / "generated.py"
_HEADER = '''"""The facts from sql/functions that Python needs without a call of the database.

`make docs` writes this file. Do not edit it: change a function's tags (sql/README.md), the view
kl.error_codes, or the function that a comment below names.
"""
# ruff: noqa: E501

from typing import Final
'''
# Each set of names, with the column of kl.functions that selects them, and its comment.
_SETS = (
    ("REPEATABLE", "is_repeatable", "The functions that kl may retry after a lost response."),
    ("REPORTS", "is_report", "The read-only functions that no plan, apply or refresh needs."),
    ("LOCK_THE_STATE", "locks_state", "The functions that always lock the state that they name."),
)
# The arguments of kl_internal.name_pattern that pyengine/facts/secret_names.py uses.
_KINDS_OF_NAMES = (
    "address", "core", "doubtful", "identifier", "key", "label", "locator", "mention", "password",
    "secret", "variant",
)  # fmt: skip
_NAME_PATTERNS = r"""
    select kind, regexp_replace(kl_internal.name_pattern(kind), '\s', '', 'g')
    from unnest(%s::text[]) as kind
"""
_LEVELS = """
    select name::text, kl_internal.level(name)
    from unnest(enum_range(null::kl_internal.secrecy_level)) as name
"""


def module(database: Database) -> str:
    """Return the text that the module should have."""
    parts = [_HEADER]
    with database.connect("postgres") as conn:
        codes = conn.execute("select sqlstate, code, http_status from kl.error_codes order by 1")
        parts.append(_error_codes(codes))
        patterns = conn.execute(_NAME_PATTERNS, [list(_KINDS_OF_NAMES)])
        parts.append(_mapping("NAME_PATTERNS", "kl_internal.name_pattern", patterns))
        parts.append(_mapping("SECRECY_LEVELS", "kl_internal.level", conn.execute(_LEVELS)))
        (types,) = conn.execute("select kl_internal.types_with_constant_id()").fetchone()
        comment = "From kl_internal.types_with_constant_id."
        parts.append(_set_of_names("TYPES_WITH_CONSTANT_ID", comment, types))
        paths = conn.execute("select * from kl_internal.identifying_attributes()")
        function = "kl_internal.identifying_attributes"
        parts.append(_mapping("IDENTIFYING_ATTRIBUTES", function, paths))
        cursor = conn.cursor(row_factory=dict_row)
        functions = cursor.execute("select * from kl.functions").fetchall()
    for constant, column, comment in _SETS:
        names = [function["name"] for function in functions if function[column]]
        parts.append(_set_of_names(constant, comment, names))
    return "\n".join(parts)


def _error_codes(rows: Iterable[tuple[object, ...]]) -> str:
    lines = "".join(f'    ("{sqlstate}", "{code}", {status}),\n' for sqlstate, code, status in rows)
    return f"# Each error's SQLSTATE, name and HTTP status.\nERROR_CODES: Final = (\n{lines})\n"


def _mapping(constant: str, function: str, rows: Iterable[tuple[object, ...]]) -> str:
    lines = "".join(f'    "{key}": {json.dumps(value)},\n' for key, value in rows)
    return f"# From {function}.\n{constant}: Final = {{\n{lines}}}\n"


def _set_of_names(constant: str, comment: str, names: Iterable[str]) -> str:
    lines = "".join(f'    "{name}",\n' for name in sorted(names))
    return f"# {comment}\n{constant}: Final = {{\n{lines}}}\n"


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        MODULE.write_text(module(migrated), encoding="utf-8")
