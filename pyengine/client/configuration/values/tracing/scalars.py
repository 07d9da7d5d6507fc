"""The operators, and the functions on strings, from which keys, paths and conditions are made.

A missing function makes its result opaque. That can only make more plans stale.
"""

import hashlib
import operator
import posixpath
import re
import string
from collections.abc import Callable, Sequence
from typing import Final

from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value, concatenate, convert

# Terraform rounds the sum of larger numbers, by the precision that their origin has.
_MAX_OPERAND: Final = 2**53
_CONVERSIONS: Final = {"tostring": "string", "tonumber": "number", "tobool": "bool"}
_ON_NUMBERS: Final[dict[str, Callable[[int, int], Value]]] = {
    "+": operator.add,
    "-": operator.sub,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_ON_ONE_STRING: Final[dict[str, Callable[[str], Value]]] = {
    "lower": str.lower,
    "upper": str.upper,
    "trimspace": lambda text: text.strip(string.whitespace),
    "chomp": lambda text: text.rstrip("\r\n"),
}
_ON_TWO_STRINGS: Final[dict[str, Callable[[str, str], Value]]] = {
    "trimprefix": str.removeprefix,
    "trimsuffix": str.removesuffix,
    "startswith": str.startswith,
    "endswith": str.endswith,
}


def compute(function: str, values: Sequence[Value]) -> Value:
    """Return the result of a function for plain values, or UNKNOWN."""
    match function, values:
        case "template", _:
            return concatenate(values)
        case _, [value] if function in _CONVERSIONS:
            return convert(value, _CONVERSIONS[function])
        case "format", [str(template), *rest]:
            return _format(template, rest)
        case "join", [str(separator), list() | frozenset() as items]:
            texts = sorted(items) if isinstance(items, frozenset) else items
            return concatenate([piece for text in texts for piece in (separator, text)][1:])
        case "contains", [list() | frozenset() as members, str(wanted)]:
            return wanted in members or (UNKNOWN if UNKNOWN in members else False)
    if all(isinstance(value, str) and value.isascii() for value in values) and function.isalnum():
        return _on_strings(function, values)
    return _operate(function, values)


def _operate(function: str, values: Sequence[Value]) -> Value:
    match function, values:
        case "!", [bool(value)]:
            return not value
        case "&&" | "||", [bool(left), bool(right)]:
            return left and right if function == "&&" else left or right
        case "==" | "!=", [str() | int() as left, str() | int() as right]:
            return (type(left) is type(right) and left == right) == (function == "==")
        case _, [left, right] if function in _ON_NUMBERS and all(map(_is_small_number, values)):
            return _ON_NUMBERS[function](left, right)
    return UNKNOWN


def _is_small_number(value: Value) -> bool:
    return type(value) is int and abs(value) < _MAX_OPERAND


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


def _on_strings(function: str, texts: Sequence[str]) -> Value:
    match function, texts:
        case _, [text] if function in _ON_ONE_STRING:
            return _ON_ONE_STRING[function](text)
        case _, [text, affix] if function in _ON_TWO_STRINGS:
            return _ON_TWO_STRINGS[function](text, affix)
        # Between two slashes, `old` is a regular expression.
        case "replace", [text, old, new] if old == "/" or not old.startswith("/"):
            return text.replace(old, new)
        case "split", [separator, text] if separator:
            return text.split(separator)
        case "basename", [path] if path and not path.endswith("/"):
            return posixpath.basename(path)
        case "dirname", [path] if not path.startswith("//"):
            return posixpath.normpath(posixpath.dirname(path))
        case "pathexpand", [path] if path.startswith("~/"):
            return posixpath.normpath(posixpath.expanduser(path))
        case "pathexpand", [path] if not path.startswith("~"):
            return path
        case "md5" | "sha1" | "sha256", [text]:
            return hashlib.new(function, text.encode(), usedforsecurity=False).hexdigest()
    return UNKNOWN
