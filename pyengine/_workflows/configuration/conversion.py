"""Terraform's type conversions and a few of its functions. An uncertain result is UNKNOWN.

Values carry no types: a list may be a tuple, a dict a map or an object, and None or an empty
collection may have any type. A result must be right in each of these cases. A frozenset is a set of
strings, and an int the only kind of number.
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
_NUMBER_OR_BOOL: Final = re.compile(r"(?i)[-+]?(?:[.0-9][-+.0-9ep]*|inf)|true|false")
_COLLECTIONS: Final = {"tolist": "list", "toset": "set", "tomap": "map"}


def convert(value: Value, kind: Type) -> Value:
    """Return a value as a variable of a type has it."""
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
    return _convert_collection(value, kind)


def choose(condition: Value, if_true: Value, if_false: Value) -> Value:
    """Return the result of a conditional."""
    condition = convert(condition, "bool")
    if not isinstance(condition, bool):
        return UNKNOWN
    chosen, other = (if_true, if_false) if condition else (if_false, if_true)
    # The other result gives its type only if it has no error, which an UNKNOWN part may hide.
    if isinstance(chosen, int) and isinstance(other, str):
        return UNKNOWN
    return _unify([chosen, other])[0]


def element(collection: Value, key: Value) -> Value:
    """Return `collection[key]`. A set has no indexes."""
    if isinstance(collection, dict):
        return collection.get(convert(key, "string"), UNKNOWN)
    index = convert(key, "number")
    if isinstance(collection, list) and isinstance(index, int) and 0 <= index < len(collection):
        return collection[index]
    return UNKNOWN


def concatenate(pieces: Sequence[Value]) -> Value:
    """Return the string that a template makes of its pieces. Terraform normalizes each string."""
    texts = [convert(piece, "string") for piece in pieces]
    if all(isinstance(text, str) for text in texts):
        return unicodedata.normalize("NFC", "".join(texts))
    return UNKNOWN


def call(function: str, values: Sequence[Value]) -> Value:
    """Return the result of a function."""
    match function, values:
        case "sensitive" | "nonsensitive", [value]:
            return value
        case "tolist" | "toset" | "tomap", [value]:
            return convert(value, (_COLLECTIONS[function], "any"))
        case "merge", _:
            maps = [value for value in values if value is not None]
            if maps and all(isinstance(value, dict) for value in maps):
                return {key: inner for value in maps for key, inner in value.items()}
        case "coalesce", _:
            return next((value for value in _unify(values) if value not in (None, "")), UNKNOWN)
        case "lookup", [dict(table), str() | int() as key, *default] if len(default) < 2:
            return _lookup(table, convert(key, "string"), *default)
        case "join", [str(separator), list() | frozenset() as items]:
            texts = convert(items, ("list", "string"))
            return concatenate([piece for text in texts for piece in (separator, text)][1:])
        case "format", [str(template), *rest]:
            return _format(template, rest)
    return UNKNOWN


def _convert_collection(value: Value, kind: Type) -> Value:
    if isinstance(value, frozenset):
        value = sorted(value)
    match kind, value:
        case ("list", inner), list():
            elements = [convert(each, inner) for each in value]
            return _unify(elements) if _is_open(inner) else elements
        case ("set", inner), list():
            elements = convert(value, ("list", inner))
            is_strings = all(isinstance(each, str) for each in elements)
            return frozenset(elements) if is_strings else UNKNOWN
        case ("map", inner), dict():
            return dict(zip(value, convert([*value.values()], ("list", inner)), strict=True))
        case ("tuple", list(kinds)), list() if len(kinds) == len(value):
            return list(map(convert, value, kinds))
        case ("object", dict(kinds)), dict():
            return {name: _attribute(value, name, inner) for name, inner in kinds.items()}
    return UNKNOWN


def _attribute(value: dict[str, Value], name: str, kind: Type) -> Value:
    """Convert one attribute of an object, or return its default if it is optional and null."""
    match kind:
        case "optional", inner, default if value.get(name) is None:
            # In a map, a default without a type would take that of the other elements.
            return UNKNOWN if _is_open(inner) else convert(default, inner)
        case "optional", inner, *_:
            return convert(value.get(name), inner)
    return convert(value.get(name, UNKNOWN), kind)


def _is_open(kind: Type) -> bool:
    """Return whether a type constraint may contain `any`."""
    return "'any'" in repr(kind)


def _unify(values: Sequence[Value]) -> list[Value]:
    """Return values in their common type."""
    if any(isinstance(value, str) for value in values):
        is_possible = not any(isinstance(value, list | dict | frozenset) for value in values)
        return [convert(value, "string") if is_possible else UNKNOWN for value in values]
    return _unaffected(values, values)


def _unaffected(values: Sequence[Value], peers: Sequence[Value]) -> list[Value]:
    """Return the values, with UNKNOWN for each part that a conversion could change.

    Terraform converts all `peers` to one type. A number may then become a string, and a tuple a
    set.
    """
    kinds = {type(peer) for peer in peers}
    # The elements of all collections may get one type. An empty collection hides its own.
    inner_peers = [each for peer in peers for each in _elements(peer) or [UNKNOWN]]
    # If a map and several objects fit no map type, all take the keys of the smallest object.
    keys = {frozenset(peer) if isinstance(peer, dict) else None for peer in peers}
    keeps_keys = len(peers) < 3 or len(keys) == 1 or all(type(peer) is str for peer in inner_peers)
    found: list[Value] = []
    for value in values:
        if isinstance(value, dict) and keeps_keys:
            found.append(dict(zip(value, _unaffected(_elements(value), inner_peers), strict=True)))
        elif isinstance(value, list) and kinds == {list}:
            found.append(_unaffected(value, inner_peers))
        elif _elements(value) or (isinstance(value, int) and len(kinds) > 1):
            found.append(UNKNOWN)
        else:
            found.append(value)
    return found


def _elements(value: Value) -> list[Value]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _lookup(table: dict[str, Value], key: str, default: Value = UNKNOWN) -> Value:
    if key in table:
        return table[key]
    # A map converts the default to the type of its elements. An object does not.
    if default is None or (isinstance(default, str) and not _NUMBER_OR_BOOL.fullmatch(default)):
        return default
    has_its_type = any(type(value) is type(default) for value in table.values())
    return default if has_its_type and isinstance(default, str | int) else UNKNOWN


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
