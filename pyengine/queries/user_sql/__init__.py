"""Prepare the SQL that a user wrote, as a query or a policy, and explain its errors and gaps.

`failures` explains errors, `rescans` prevents quadratic plans, and `gaps` warns of gaps in steps:

1. `parsing` and `flattening` bring a query into one spelling. `columns` resolves its names.
2. `reads` collects what it reads: types, states and attributes (`names`, `paths`), fixed words
   (`words`), conditions on the column `changes` (`changes`), and whole documents (`searches`).
3. `deciding` keeps the reads whose gaps make the result wrong. It drops the columns that are only
   selected (`shown`), and adds the times about which the query asks (`periods`).

All steps use `items` for FROM clauses, and `tree` to walk a parse tree.
"""

from pyengine.queries.user_sql.failures import (
    EXPLAIN,
    cut_end,
    describe,
    describe_error,
    find_reason,
    require_sendable,
)
from pyengine.queries.user_sql.gaps import (
    collecting_warnings,
    find_gaps,
    find_unknown_names,
    judge_result,
    name_queried_states,
)
from pyengine.queries.user_sql.rescans import avoid_rescans

__all__ = [
    "EXPLAIN",
    "avoid_rescans",
    "collecting_warnings",
    "cut_end",
    "describe",
    "describe_error",
    "find_gaps",
    "find_reason",
    "find_unknown_names",
    "judge_result",
    "name_queried_states",
    "require_sendable",
]
