"""Print the masked values of a change in the style of Terraform's plan.

The sign of a line is in its first column, where a `diff` code block colors it. Every value is
indented and escaped, so none can end that block or control a terminal.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from decimal import Decimal
from difflib import SequenceMatcher
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import UNSET, Struct

from pyengine.client.text import around_difference, escaped
from pyengine.text.wording import count

Json = Any
Attributes = dict[str, Json]

UNKNOWN: Final = "(known after apply)"
# In a list, this stands for any number of blocks.
UNKNOWN_BLOCKS: Final = "(blocks known after apply)"
_MASK: Final = "(sensitive value)"
_CHANGED_MASK: Final = "(new sensitive value)"
_PLACEHOLDERS: Final = (UNKNOWN, UNKNOWN_BLOCKS, _MASK, _CHANGED_MASK)
_LONG: Final = 120  # characters of a value on one line
_CONTEXT_LINES: Final = 2
_MOST_CONTEXT_FIELDS: Final = 12
_MOST_UNKNOWN_LINES: Final = 3
_IDENTIFYING: Final = ("id", "key", "name", "sid")
_encode: Final = msgspec.json.Encoder(decimal_format="number", order="sorted").encode


class ChangeValues(Struct, frozen=True, omit_defaults=True):
    """The masked attributes of a changed object. An update has only those that it changes."""

    address: str
    # The key of a deposed object, or "" for the current one.
    deposed: str = ""
    # None if the object does not exist then.
    before: Attributes | None = None
    after: Attributes | None = None
    # In a review file, these bind its masked attributes (sql/functions/reviews/value_digests.sql).
    digests: dict[str, str] = {}
    old_digests: dict[str, str] = {}
    # These bind the hidden words in `before` and `after` (sql/functions/reviews/word_digests.sql).
    word_digests: dict[str, Attributes] = {}

    def hidden_attributes(self) -> Iterator[str]:
        """Yield the names of the new values that have an unknown or a masked part."""
        # A hidden word is bound like a visible one, so its mask does not count.
        only_words = self.word_digests.get("after", {}).keys() - self.digests.keys()
        for name, value in (self.after or {}).items():
            text = _encode(value).decode()
            placeholders = (UNKNOWN, UNKNOWN_BLOCKS) if name in only_words else _PLACEHOLDERS
            if any(placeholder in text for placeholder in placeholders):
                yield name


class _Line(NamedTuple):
    sign: str
    depth: int
    text: str


def diff_lines(values: ChangeValues, forced_by: Collection[str] = ()) -> list[str]:
    """Return the lines for the attributes of one object."""
    before, after = _pruned(values.before or {}), _pruned(values.after or {})
    # A new object has dozens of computed attributes, which share one line.
    unknown = sorted(
        name
        for name in after.keys() - forced_by
        if after[name] == UNKNOWN and _is_empty(before.get(name))
    )
    if len(unknown) <= _MOST_UNKNOWN_LINES:
        unknown = []

    lines: list[_Line] = []
    names = (before | after).keys() - unknown
    for name in sorted(names, key=lambda name: (after.get(name) == UNKNOWN, name)):
        old, new = (UNSET if side.get(name) is None else side[name] for side in (before, after))
        if _is_same(old, new):
            if name in _IDENTIFYING and not _is_empty(new):
                lines += _whole(" ", _label(name), new, 0)
        elif name in forced_by:
            first, *rest = _compare(_label(name), old, new, 0)
            lines += [first._replace(text=f"{first.text} # forces replacement"), *rest]
        elif not (_is_empty(old) and _is_empty(new)):
            lines += _compare(_label(name), old, new, 0)
    if unknown:
        lines.append(_Line("+", 0, f"{', '.join(unknown)} = {UNKNOWN}"))
    return [f"{line.sign}   {'  ' * line.depth}{escaped(line.text)}" for line in lines]


def contrast(old: Json, new: Json) -> tuple[str, str]:
    """Return two values on one line each. Long ones lose most of their common start and end."""
    return around_difference(_inline(old), _inline(new), _LONG)


def _pruned(value: Json, *, is_block: bool = False) -> Json:
    """Drop the unset arguments of nested blocks, which providers write as null, "" or []."""
    if isinstance(value, list):
        return [_pruned(element, is_block=True) for element in value]
    if isinstance(value, dict):
        unset: list[Json] = [None, "", []] if is_block else []
        return {key: _pruned(inner) for key, inner in value.items() if inner not in unset}
    return value


def _compare(label: str, old: Json, new: Json, depth: int) -> Iterator[_Line]:
    """Yield the lines for two different values. UNSET stands for an absent one."""
    old_document, new_document = _decoded(old), _decoded(new)
    if new == UNKNOWN and old is not UNSET and (old_document or not _are_short(old)):
        yield _Line("~", depth, f"{label}... -> {UNKNOWN}")  # mostly a provider's copy of the rest
    elif isinstance(old, dict) and isinstance(new, dict):
        yield from _enclose("~", label + "{", _compare_fields(old, new, depth + 1), "}", depth)
    elif isinstance(old, list) and isinstance(new, list) and not _are_short(old, new):
        yield from _enclose("~", label + "[", _compare_elements(old, new, depth + 1), "]", depth)
    elif old_document and new_document and _is_same(old_document, new_document):
        yield _Line("~", depth, f"{label}jsonencode(...) # only its formatting changes")
    elif old_document and new_document:
        inner = _compare("", old_document, new_document, depth + 1)
        yield from _enclose("~", label + "jsonencode(", inner, ")", depth)
    elif _is_text(old) and _is_text(new) and "\n" in old + new:
        yield from _enclose(
            "~", label + "<<-EOT", _compare_texts(old, new, depth + 1), "EOT", depth
        )
    elif _are_short(old, new) or (_is_text(old) and _is_text(new)):
        yield _Line("~", depth, label + " -> ".join(contrast(old, new)))
    else:
        yield from _whole("-", label, old, depth)
        yield from _whole("+", label, new, depth)


def _compare_fields(old: Attributes, new: Attributes, depth: int) -> Iterator[_Line]:
    """Yield the changed fields, and a few others that say which element this is."""
    same = {key for key in old if _is_same(old[key], new.get(key, UNSET))}
    filled = {key for key in same if not _is_empty(old[key])}
    context = {key for key in filled if len(_inline(old[key])) <= _LONG}
    if len(context) > _MOST_CONTEXT_FIELDS:
        context = {key for key in context if key.lower() in _IDENTIFYING}

    for key in sorted(old | new):
        if key in context:
            yield _Line(" ", depth, _label(key) + _inline(old[key]))
        elif key not in same:
            yield from _compare(_label(key), old.get(key, UNSET), new.get(key, UNSET), depth)
    yield from _hidden(len(filled - context), "attribute", depth)


def _compare_elements(old: list[Json], new: list[Json], depth: int) -> Iterator[_Line]:
    matcher = SequenceMatcher(None, list(map(_encode, old)), list(map(_encode, new)))
    for operation, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        removed, added = old[old_start:old_end], new[new_start:new_end]
        if operation == "equal":
            yield from _hidden(len(removed), "element", depth)
        elif _are_pairs(removed, added):
            for old_element, new_element in zip(removed, added, strict=True):
                yield from _compare("", old_element, new_element, depth)
        else:
            for sign, elements in (("-", removed), ("+", added)):
                for element in elements:
                    yield from _whole(sign, "", element, depth)


def _are_pairs(old: list[Json], new: list[Json]) -> bool:
    """Return whether each element has kept its position. A set sorts its changed blocks anew."""
    if list(map(_name_of, old)) != list(map(_name_of, new)):
        return False
    for element, counterpart in zip(old, new, strict=True):
        if isinstance(element, dict) and _name_of(element) is None:
            kept = _count_common(element, counterpart)
            if any(_count_common(element, other) > kept for other in new):
                return False
    return True


def _count_common(block: Attributes, other: Json) -> int:
    if not isinstance(other, dict):
        return 0
    return sum(value == other.get(key) for key, value in block.items())


def _name_of(element: Json) -> Json:
    """Elements with different names are not each other's old and new form."""
    return element.get("name") if isinstance(element, dict) else None


def _compare_texts(old: str, new: str, depth: int) -> Iterator[_Line]:
    old_lines, new_lines = old.split("\n"), new.split("\n")
    shown_until = 0
    for group in SequenceMatcher(None, old_lines, new_lines).get_grouped_opcodes(_CONTEXT_LINES):
        for operation, old_start, old_end, new_start, new_end in group:
            yield from _hidden(old_start - shown_until, "line", depth)
            shown_until = old_end
            sign = " " if operation == "equal" else "-"
            yield from (_Line(sign, depth, line) for line in old_lines[old_start:old_end])
            if operation != "equal":
                yield from (_Line("+", depth, line) for line in new_lines[new_start:new_end])
    yield from _hidden(len(old_lines) - shown_until, "line", depth)


def _whole(sign: str, label: str, value: Json, depth: int) -> Iterator[_Line]:
    """Yield all lines of a value with one sign."""
    inner: list[_Line] = []
    if document := _decoded(value):
        inner += _whole(sign, "", document, depth + 1)
        yield from _enclose(sign, label + "jsonencode(", inner, ")", depth)
    elif isinstance(value, dict) and value:
        for key in sorted(value):
            if value[key] is not None:
                inner += _whole(sign, _label(key), value[key], depth + 1)
        yield from _enclose(sign, label + "{", inner, "}", depth)
    elif isinstance(value, list) and not _are_short(value):
        for element in value:
            inner += _whole(sign, "", element, depth + 1)
        yield from _enclose(sign, label + "[", inner, "]", depth)
    elif _is_text(value) and "\n" in value:
        inner += (_Line(sign, depth + 1, line) for line in value.removesuffix("\n").split("\n"))
        yield from _enclose(sign, label + "<<-EOT", inner, "EOT", depth)
    elif value is not UNSET:
        yield _Line(sign, depth, label + _inline(value))


def _enclose(
    sign: str, opening: str, inner: Iterable[_Line], closing: str, depth: int
) -> Iterator[_Line]:
    yield _Line(sign, depth, opening)
    yield from inner
    yield _Line(" " if sign == "~" else sign, depth, closing)


def _hidden(number: int, noun: str, depth: int) -> Iterator[_Line]:
    if number:
        yield _Line(" ", depth, f"# ({count(number, f'unchanged {noun}')} hidden)")


def _inline(value: Json) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_inline, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(_label(key) + _inline(value[key]) for key in sorted(value))}}}"
    return str(value) if value in _PLACEHOLDERS else _encode(value).decode()


def _label(key: str) -> str:
    return f"{key} = " if re.fullmatch(r"[\w-]+", key) else f"{_encode(key).decode()} = "


def _decoded(value: Json) -> Json:
    """Return the object or array that a string has as JSON, or None."""
    if not (isinstance(value, str) and value.lstrip().startswith(("{", "["))):
        return None
    try:
        return msgspec.json.Decoder(float_hook=Decimal).decode(value)
    except (msgspec.DecodeError, RecursionError):
        return None


def _are_short(*values: Json) -> bool:
    """Return whether each value is present, and reads well on one line."""
    for value in values:
        if value is UNSET or len(_inline(value)) > _LONG:
            return False
        for part in value if isinstance(value, list) else [value]:
            if (isinstance(part, dict | list) and part) or (_is_text(part) and "\n" in part):
                return False
    return True


def _is_same(old: Json, new: Json) -> bool:
    """Compare the encodings, because Python equates 1 and true."""
    return old is new if UNSET in (old, new) else _encode(old) == _encode(new)


def _is_text(value: Json) -> bool:
    return isinstance(value, str) and value not in _PLACEHOLDERS


def _is_empty(value: Json) -> bool:
    return value in (UNSET, None, "", [], {})
