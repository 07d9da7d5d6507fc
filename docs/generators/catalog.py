"""Write pyengine/_catalog.py from the views kl.functions and kl.error_codes (`make docs`)."""

from collections.abc import Iterable
from pathlib import Path

from psycopg.rows import dict_row

from tests.support.clusters import Database, running_cluster

MODULE = Path(__file__).parents[2] / "pyengine" / "_catalog.py"
_HEADER = '''"""The facts about schema kl that Python needs before it calls the database.

`make docs` writes this file. Do not edit it: change the function's tags (sql/README.md), or the
view kl.error_codes.
"""

from typing import Final
'''
# Each set of names, with the column of kl.functions that selects them, and its comment.
_SETS = (
    ("REPEATABLE", "is_repeatable", "The functions that kl may retry after a lost response."),
    ("REPORTS", "is_report", "The read-only functions that no plan, apply or refresh needs."),
    ("LOCK_THE_STATE", "locks_state", "The functions that always lock the state that they name."),
)


def module(database: Database) -> str:
    """Return the text that the module should have."""
    parts = [_HEADER]
    with database.connect("postgres") as conn:
        codes = conn.execute("select sqlstate, code, http_status from kl.error_codes order by 1")
        parts.append(_error_codes(codes))
        cursor = conn.cursor(row_factory=dict_row)
        functions = cursor.execute("select * from kl.functions").fetchall()
    for constant, column, comment in _SETS:
        names = [function["name"] for function in functions if function[column]]
        parts.append(_set_of_names(constant, comment, names))
    return "\n".join(parts)


def _error_codes(rows: Iterable[tuple[object, ...]]) -> str:
    lines = "".join(f'    ("{sqlstate}", "{code}", {status}),\n' for sqlstate, code, status in rows)
    return f"# Each error's SQLSTATE, name and HTTP status.\nERROR_CODES: Final = (\n{lines})\n"


def _set_of_names(constant: str, comment: str, names: Iterable[str]) -> str:
    lines = "".join(f'    "{name}",\n' for name in sorted(names))
    return f"# {comment}\n{constant}: Final = {{\n{lines}}}\n"


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        MODULE.write_text(module(migrated), encoding="utf-8")
