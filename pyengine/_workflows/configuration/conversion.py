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


def call(function: str, values: Sequence[Value]) -> Value:
    """Return the result of `join` or `format`."""
    match function, values:
        case "join", [str(separator), list() | frozenset() as items]:
            texts = sorted(items) if isinstance(items, frozenset) else items
            return concatenate([piece for text in texts for piece in (separator, text)][1:])
        case "format", [str(template), *rest]:
            return _format(template, rest)
    return UNKNOWN


def _format(template: str, values: Sequence[Value]) -> Value:
    """Return the result of `format`. Any verb but a plain %s, %d or %v makes it UNKNOWN."""
    pieces, remaining = [], list(values)
    for piece in re.findall(r"(?s)%.?|[^%]+", template):
        if piece == "%%" or piece[0] != "%":
            pieces.append(piece.replace("%%", "%"))
        elif piece not in ("%s", "%d", "%v") or not remaining:
            return UNKNOWN
        elif piece == "%v" and isinstance(remaining[0], int) and abs(remaining[0]) >= 1_000_000:
            return UNKNOWN  # it gets an exponent
        else:
            pieces.append(convert(remaining.pop(0), "number" if piece == "%d" else "string"))
    return UNKNOWN if remaining else concatenate(pieces)
