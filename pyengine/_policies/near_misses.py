"""Refuse a policy that names a type or an attribute with a typo, and so would pass every plan.

Any other unknown name gets only a warning: a policy may come before the first object of its type.
"""

import re
from collections.abc import Iterable
from difflib import SequenceMatcher
from typing import Final

from pyengine.errors import KilolockError

# The warnings of sql/functions/notices/unknown_names.sql.
_SUGGESTION: Final = re.compile(
    r"^no object.* has the (?:type|attribute) (?:.*\.)?(\S+); the nearest name is (\S+)$"
)
# The warning of sql/functions/notices/unknown_words.sql.
_UNKNOWN_WORD: Final = re.compile(r"the column \w+ is never ")
_TYPO_CHARACTERS: Final = 2  # a wrong or swapped character is one removed, and one added


def refuse_near_misses(warnings: Iterable[str]) -> None:
    """Raise `query_refused` if a warning is about a wrong word, or a name with one typo."""
    for warning in warnings:
        if _UNKNOWN_WORD.match(warning):
            raise KilolockError("query_refused", f"the policy was not stored: {warning}")
        if (names := _SUGGESTION.match(warning)) and _is_typo(names[1], names[2]):
            raise KilolockError(
                "query_refused",
                f"the policy was not stored: {warning}. If your name is right, first import its"
                " provider's schema with kl provider import",
            )


def _is_typo(given: str, known: str) -> bool:
    if given.lower().replace("_", "") == known.lower().replace("_", ""):
        return True
    shared = sum(block.size for block in SequenceMatcher(None, given, known).get_matching_blocks())
    return len(given) + len(known) - 2 * shared <= _TYPO_CHARACTERS
