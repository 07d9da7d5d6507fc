r"""Handle instance keys that Terraform and the server may print differently.

An address shows a printable character as it is, and any other as an escape: "🩷" or "\U0001fa77".
Terraform decides that with the Unicode tables of its Go release, and the server with those of its
Python release. A character that is newer than a table is escaped. `kl` knows neither table, so it
relies only on the characters of Unicode 3.2, whose table every Python has.
"""

import re
from itertools import product
from typing import Final
from unicodedata import ucd_3_2_0

# An escaped backslash, a numeric escape, or a character outside ASCII.
_CHARACTER: Final = re.compile(r"(\\\\|\\u[0-9a-f]{4}|\\U000[0-9a-f]{5}|[^\x00-\x7f])")
# Each varied character doubles the number of spellings.
_MAX_VARIED: Final = 8


def has_recent_character(text: str) -> bool:
    """Return whether a text has a character that a Unicode table may lack."""
    return not text.isascii() and any(map(_is_recent, text))


def other_spellings(address: str) -> list[str]:
    """Return the other addresses under which the server may have stored an object of a plan.

    Only the last `_MAX_VARIED` recent characters are varied.
    """
    if address.isascii() and "\\" not in address:
        return []
    pieces = _CHARACTER.split(address)
    choices = [[piece] for piece in pieces]
    matches = range(1, len(pieces), 2)  # `split` puts them between the other pieces
    recent = [index for index in matches if _is_recent(_unescape(pieces[index]))]
    for index in recent[-_MAX_VARIED:]:
        character = _unescape(pieces[index])
        choices[index] = [character, character.encode("unicode_escape").decode()]
    spellings = map("".join, product(*choices))
    return [spelling for spelling in spellings if spelling != address]


def _is_recent(character: str) -> bool:
    return ucd_3_2_0.category(character) == "Cn"  # unassigned


def _unescape(piece: str) -> str:
    return piece.encode().decode("unicode_escape") if piece.startswith("\\") else piece
