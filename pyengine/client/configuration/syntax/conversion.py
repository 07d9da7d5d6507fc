"""Plain values, and Terraform's conversions of scalars. An uncertain result is UNKNOWN.

A plain value has no type: a list may be a tuple, and a dict a map or an object. A frozenset is a
set of strings, and an int the only kind of number.
"""

import re
import unicodedata
from collections.abc import Sequence
from typing import Any, Final

Value = Any
# A type constraint: "string", "any", ("list", TYPE), ("object", {NAME: ("optional", TYPE)}) …
Type = Any


class _Unknown:
    def __repr__(self) -> str:
        return "UNKNOWN"


UNKNOWN: Final = _Unknown()
_INTEGER: Final = re.compile(r"-?[0-9]{1,100}")  # Terraform rounds to 512 bits


def convert(value: Value, kind: Type) -> Value:
    """Return a scalar as a variable of a type has it."""
    if value is None or value is UNKNOWN:
        return value
    match kind, value:
        case ("any", _) | ("string", str()) | ("bool", bool()):
            return value
        case "string", int():
            return str(value).lower()
        case "number", str() | int() if _INTEGER.fullmatch(str(value)) and value != "-0":
            return int(value)
        case "bool", "true" | "false":
            return value == "true"
    return UNKNOWN


def concatenate(pieces: Sequence[Value]) -> Value:
    """Return the string that a template makes of its pieces. Terraform normalizes each string."""
    texts = [convert(piece, "string") for piece in pieces]
    if all(isinstance(text, str) for text in texts):
        return unicodedata.normalize("NFC", "".join(texts))
    return UNKNOWN
