"""Edit JSON as text, so that untouched numbers, escapes and keys stay as Terraform wrote them.

Decoding and encoding would turn 1.10 into 1.1, and Terraform compares the bytes of attributes. So a
value here is a string of JSON, which `fields` and `elements` split one level at a time.
"""

import json
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Final, NamedTuple, NoReturn

from pyengine.errors import KilolockError

_SEPARATORS: Final = re.compile(r"[\s,:]*")
# Terraform escapes these characters. Half of a surrogate pair has no other form.
_ESCAPED: Final = re.compile("[<>&\u2028\u2029\ud800-\udfff]")
# It leaves numbers as text, and unlike msgspec, it tells where a value ends.
_TEXT_DECODER: Final = json.JSONDecoder(parse_int=str, parse_float=str)


class _Number(NamedTuple):
    """A number with all its digits. Unlike 1 in Python, it does not equal true."""

    value: Decimal


def read_object(text: str, name: str) -> str:
    """Return the JSON object that a user has written in the file `name`, after checking it."""
    try:
        value = json.loads(
            text,
            parse_int=Decimal,
            parse_float=Decimal,
            parse_constant=_refuse_constant,
            object_pairs_hook=_unique_fields,
        )
    except ValueError as exc:
        raise KilolockError("invalid_request", f"{name} is not valid JSON: {exc}") from None
    except ArithmeticError:
        raise KilolockError("invalid_request", f"{name} has a number out of range") from None
    if not isinstance(value, dict):
        raise KilolockError("invalid_request", f"{name} must hold a JSON object of attributes")
    return text.strip()


def fields(text: str) -> dict[str, str]:
    """Return the fields of an object."""
    parts = elements(text)
    return {_unquoted(key): value for key, value in zip(parts[::2], parts[1::2], strict=True)}


def elements(text: str) -> list[str]:
    """Return the elements of an array. For an object, they are its keys and values in turn."""
    parts: list[str] = []
    end = 1
    while True:
        separators = _SEPARATORS.match(text, end)
        assert separators is not None
        start = separators.end()
        if text[start] in "]}":
            return parts
        _, end = _TEXT_DECODER.raw_decode(text, start)
        parts.append(text[start:end])


def array(values: Iterable[str]) -> str:
    """Join values to an array."""
    return f"[{','.join(values)}]"


def with_field(stored: str, name: str, value: str) -> str:
    """Return an object with another value in one field."""
    return _object(fields(stored) | {name: value}, stored)


def patched(attributes: str, patch: str) -> str:
    """Apply a merge patch, in which null sets an attribute to null, and removes a key of a map."""
    merged = fields(attributes)
    for name, value in fields(patch).items():
        merged[name] = _patched_value(merged.get(name, "null"), value)
    return _object(merged, attributes)


def _patched_value(stored: str, patch: str) -> str:
    if patch[0] != "{":
        return patch
    stored = stored if stored[0] == "{" else "{}"
    old, new = fields(stored), fields(patched(stored, patch))
    # An object that only looks like a map is not harmed: Terraform reads a missing field as null.
    if _may_be_map(old or new):
        new = {
            name: value for name, value in new.items() if value != "null" or old.get(name) == "null"
        }
    return _object(new, stored)


def _may_be_map(values: dict[str, str]) -> bool:
    """Return whether fields are all of one kind, and are not a value with its declared type."""
    kinds = {type(_decode(value)) for value in values.values() if value != "null"}
    return len(kinds) <= 1 and values.keys() != {"value", "type"}


def patch_between(attributes: str, edited: str) -> str | None:
    """Return a patch that makes an edit and repeats nothing else, or None if there is none."""
    patch = _difference(attributes, edited)
    if patch is None or _decode(patched(attributes, patch)) != _decode(edited):
        return None
    return patch


def _difference(stored: str, edited: str) -> str | None:
    if edited[0] == "[":  # it would replace the whole list, with a colleague's changes to it
        return None
    if not stored[0] == edited[0] == "{":
        return edited
    old, new = fields(stored), fields(edited)
    changed = {name: "null" for name in old if name not in new}
    for name, value in new.items():
        if name not in old or _decode(old[name]) != _decode(value):
            patch = _difference(old.get(name, "null"), value)
            if patch is None:
                return None
            changed[name] = patch
    return _object(changed, stored)


def respelled(stored: str, edited: str) -> str:
    """Return the edited value, with the stored spelling and order of all that has not changed."""
    if _decode(stored) == _decode(edited):
        return stored
    if edited[0] == "{":
        stored = stored if stored[0] == "{" else "{}"
        old, new = fields(stored), fields(edited)
        names = [name for name in old | new if name in new]
        if list(old) == sorted(old):  # as Terraform writes them
            names.sort()
        return _object(
            {name: respelled(old.get(name, "null"), new[name]) for name in names}, stored
        )
    if edited[0] == "[":
        earlier = iter(elements(stored) if stored[0] == "[" else ())
        return array(respelled(next(earlier, "null"), value) for value in elements(edited))
    return _quoted(_unquoted(edited)) if edited[0] == '"' else edited


def indented(text: str, margin: str = "") -> str:
    """Return a value with one field or element on each line."""
    if text[0] not in "[{" or not (parts := elements(text)):
        return text
    lines = [indented(part, margin + "  ") for part in parts]
    if text[0] == "{":
        lines = [f"{key}: {value}" for key, value in zip(lines[::2], lines[1::2], strict=True)]
    body = ",\n".join(f"{margin}  {line}" for line in lines)
    return f"{text[0]}\n{body}\n{margin}{text[-1]}"


def _object(values: dict[str, str], stored: str) -> str:
    """Join fields to an object. The keys that `stored` has keep their spelling."""
    keys = {_unquoted(key): key for key in elements(stored)[::2]}
    pairs = (f"{keys.get(name) or _quoted(name)}:{value}" for name, value in values.items())
    return f"{{{','.join(pairs)}}}"


def _unquoted(text: str) -> str:
    return str(_TEXT_DECODER.decode(text))


def _quoted(value: str) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return _ESCAPED.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def _decode(text: str) -> object:
    def number(digits: str) -> _Number:
        return _Number(Decimal(digits))

    return json.loads(text, parse_int=number, parse_float=number)


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON value")


def _unique_fields(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found: dict[str, object] = {}
    for name, value in pairs:
        if name in found:
            raise ValueError(f"the key {_quoted(name)} appears twice")
        found[name] = value
    return found
