"""Format one changed value, so that its old and new side never look the same."""

import difflib
import json
import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from server.web import text
from server.web.hidden_values import LABELS

_WHOLE_LENGTH: Final = 80  # characters; a longer string is cut to the words around its change
_CONTEXT_LENGTH: Final = 30
_CONTEXT_LINES: Final = 2
_MAX_MATCHED_LINES: Final = 500  # matching lines takes quadratic time
_MAX_SHOWN_LINES: Final = 200  # of consecutive removed or added lines
_MAX_SHOWN_LENGTH: Final = 25_000  # characters of those lines
_SCALAR: Final = re.compile(r"true|false|null|-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_WORD: Final = re.compile(r"[\w.]")

# An element of the column changes of kl.diff_versions.
Change = dict[str, Any]


class Side(NamedTuple):
    """The old or new value as text, split around the part in which it differs from the other."""

    before: str
    differing: str = ""
    after: str = ""


class Line(NamedTuple):
    """A line of a diff. `sign` is + or -, a space for context, or … for omitted lines."""

    sign: str
    text: str


class ValueDifference(NamedTuple):
    """One changed value. A side is None if the value is added or removed."""

    kind: str  # values, lines, masked (both sides look the same), or other (neither is known)
    old: Side | None = None
    new: Side | None = None
    lines: tuple[Line, ...] = ()


def difference(change: Change) -> ValueDifference:
    """Return what a page shows of a change."""
    old, new = change.get("old"), change.get("new")
    if "old" not in change and "new" not in change:
        return ValueDifference("other")
    if isinstance(old, str) and isinstance(new, str):
        return _string_difference(old, new)

    # If only one side is a string, quotes show that the type has changed.
    is_retyped = old is not None and new is not None
    return ValueDifference(
        "values",
        _whole(old, is_quoted=is_retyped) if "old" in change else None,
        _whole(new, is_quoted=is_retyped) if "new" in change else None,
    )


def _string_difference(old: str, new: str) -> ValueDifference:
    if old in LABELS and new in LABELS:
        return ValueDifference("masked", new=Side(new))
    if old == new.replace("(new sensitive value)", "(sensitive value)"):
        # Only a masked field or a hidden word of the string has changed.
        return ValueDifference("masked", new=Side(next(iter(LABELS))))
    if old in LABELS or new in LABELS:
        return ValueDifference("values", _whole(old), _whole(new))
    if "\n" in old or "\n" in new:
        return ValueDifference("lines", lines=_line_diff(old.split("\n"), new.split("\n")))

    start, end = _shared_words(old, new)
    quote = '"' if _needs_quotes(old) or _needs_quotes(new) else ""
    before, after = old[:start], old[len(old) - end :]
    if max(len(old), len(new)) > _WHOLE_LENGTH:
        if len(before) > _CONTEXT_LENGTH:
            before = f"…{before[-_CONTEXT_LENGTH:]}"
        if len(after) > _CONTEXT_LENGTH:
            after = f"{after[:_CONTEXT_LENGTH]}…"
    sides = [
        Side(quote + before, _visible(value[start : len(value) - end]), after + quote)
        for value in (old, new)
    ]
    return ValueDifference("values", sides[0], sides[1])


def _whole(value: object, *, is_quoted: bool = False) -> Side:
    if isinstance(value, str) and value not in LABELS and (is_quoted or _needs_quotes(value)):
        value = f'"{value}"'
    return Side(text.plain(value))


def _needs_quotes(value: str) -> bool:
    """Return whether a bare string would look like another type, or lose its outer spaces."""
    return not value or value != value.strip(" ") or bool(_SCALAR.fullmatch(value))


def _visible(part: str) -> str:
    """Escape the characters that cannot be seen or told from a space, such as tabs."""
    shown = text.plain(part) if part else ""
    return "".join(each if each.isprintable() else json.dumps(each)[1:-1] for each in shown)


def _shared_words(old: str, new: str) -> tuple[int, int]:
    """Return the lengths of the common prefix and suffix of two strings, in whole words."""
    start, end = _shared_ends(old, new)
    for _ in range(_WHOLE_LENGTH):  # encoded data is one endless word
        if start and _WORD.match(old[start - 1]):
            start -= 1
        if end and _WORD.match(old[-end]):
            end -= 1
    return start, end


def _shared_ends(old: str | list[str], new: str | list[str]) -> tuple[int, int]:
    """Return the lengths of the common prefix and suffix, which do not overlap."""
    shortest = min(len(old), len(new))
    start = next((i for i in range(shortest) if old[i] != new[i]), shortest)
    rest = shortest - start
    end = next((i for i in range(rest) if old[-1 - i] != new[-1 - i]), rest)
    return start, end


def _line_diff(old: list[str], new: list[str]) -> tuple[Line, ...]:
    """Return the removed and added lines, with a few unchanged ones around them."""
    start, end = _shared_ends(old, new)
    removed, added = old[start : len(old) - end], new[start : len(new) - end]
    steps = [("replace", 0, len(removed), 0, len(added))]
    if max(len(removed), len(added)) <= _MAX_MATCHED_LINES:
        steps = list(difflib.SequenceMatcher(None, removed, added).get_opcodes())

    lines = _context(old[:start], first=0, last=_CONTEXT_LINES)
    for step, old_from, old_to, new_from, new_to in steps:
        if step == "equal":
            lines += _context(removed[old_from:old_to], _CONTEXT_LINES, _CONTEXT_LINES)
        else:
            lines += _changed_lines("-", removed[old_from:old_to])
            lines += _changed_lines("+", added[new_from:new_to])
    lines += _context(old[len(old) - end :], first=_CONTEXT_LINES, last=0)
    return tuple(lines)


def _context(unchanged: list[str], first: int, last: int) -> list[Line]:
    """Return the first and last of some unchanged lines, and the number of the others."""
    omitted = len(unchanged) - first - last
    if omitted <= 1:
        return [Line(" ", _visible(line)) for line in unchanged]
    return [
        *(Line(" ", _visible(line)) for line in unchanged[:first]),
        Line("…", f"{omitted:,} unchanged lines"),
        *(Line(" ", _visible(line)) for line in unchanged[first + omitted :]),
    ]


def _changed_lines(sign: str, changed: list[str]) -> list[Line]:
    """Return removed or added lines. A dot stands for each space at the start or end of one."""
    lines = []
    length = 0
    for line in changed[:_MAX_SHOWN_LINES]:
        if length > _MAX_SHOWN_LENGTH:
            break
        shown = _visible(line)
        length += len(shown)
        inner = shown.strip(" ")
        indent = len(shown) - len(shown.lstrip(" "))
        lines.append(Line(sign, ("·" * indent + inner).ljust(len(shown), "·")))
    if omitted := len(changed) - len(lines):
        lines.append(Line("…", f"and {omitted:,} more"))
    return lines


FILTERS: Final[dict[str, Callable[..., Any]]] = {"difference": difference}
