"""Refuse a policy with a name that no object and no schema has. It would pass every plan."""

import re
from collections.abc import Iterable
from typing import Final

from pyengine.errors import KilolockError

# These match the warnings of sql/functions/notices: unknown_names, list_mistakes, unknown_words and
# missed_wrappers.
_UNKNOWN_NAME: Final = re.compile(r"no object.* has the (?:type|attribute) ")
_WRONG_USE: Final = re.compile(
    r"the column \w+ is never |.*, so \S+ finds nothing; |\S+ is a data source, "
    r"|.*, so .+ misses its value; "
)


def refuse_unknown_names(warnings: Iterable[str]) -> None:
    """Raise `query_refused` if a warning says that a type, a path or a word can never match."""
    for warning in warnings:
        refusal = f"the policy was not stored: {warning}"
        if _WRONG_USE.match(warning):
            raise KilolockError("query_refused", refusal)
        if _UNKNOWN_NAME.match(warning):
            raise KilolockError(
                "query_refused",
                f"{refusal}. Correct the name, or remove the type from the policy. If both are"
                " right, first import its provider's schema with kl provider import",
            )
