"""CSV fields, for kl and the web UI."""

import re
from typing import Final

# Spreadsheets evaluate these, except for plain signed numbers.
_FORMULA: Final = re.compile(r"\s*(?![+-]\d+(\.\d+)?([eE][+-]?\d+)?\Z)[=+@-].", re.DOTALL)


def without_formula(text: str) -> str:
    """Put an apostrophe before a string that a spreadsheet would evaluate."""
    return f"'{text}" if _FORMULA.match(text) else text


def quoted(text: str) -> str:
    """Return a CSV field, in quotes only if it needs them."""
    has_special_character = bool(set(text) & set('",\r\n'))
    if text and not has_special_character and text == text.strip():
        return text
    return '"' + text.replace('"', '""') + '"'
