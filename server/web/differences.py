"""Condense a diff, so that a change which many objects share is shown once."""

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from server.web import text
from server.web.hidden_values import LABELS

_OFTEN: Final = 3  # objects
_MOST_COLUMNS: Final = 3

Change = dict[str, Any]


class ValueDifference(NamedTuple):
    """One changed value. `before` and `after` are the common prefix and suffix of two strings."""

    kind: str  # masked, added, removed, changed, other
    old: Any = None
    new: Any = None
    before: str = ""
    after: str = ""


class Repeated(NamedTuple):
    """The same change in many objects."""

    path: str
    olds: list[Any]
    new: ValueDifference
    objects: list[Any]


class ChangeGroup(NamedTuple):
    """Objects with the same name and the same changed attributes, in different modules."""

    rows: list[tuple[Any, list[Change]]]

    @property
    def is_table(self) -> bool:
        """Whether the group is shorter as a table."""
        return len(self.rows) >= _OFTEN


def fold(rows: list[Any]) -> tuple[list[Repeated], list[ChangeGroup]]:
    """Return the changes that many objects share, and the objects with their other changes."""
    places: dict[object, list[tuple[Any, Change]]] = {}
    for row in rows:
        for change in _changes(row):
            if key := _key(change):
                places.setdefault(key, []).append((row, change))
    often = {key: found for key, found in places.items() if len(found) >= _OFTEN}
    repeated = [
        Repeated(
            found[0][1]["path"],
            _unique(difference(change).old for _, change in found if "old" in change),
            difference(found[0][1]),
            [row for row, _ in found],
        )
        for found in sorted(often.values(), key=len, reverse=True)
    ]
    groups: dict[object, ChangeGroup] = {}
    for row in rows:
        rest = [change for change in _changes(row) if _key(change) not in often]
        if row.change == "encrypted" or (row.change == "changed" and not rest):
            continue
        shape: object = row.path
        if row.change == "changed" and len(rest) <= _MOST_COLUMNS:
            address = text.split_address(row.address)
            shape = (address.type, address.name, *(change["path"] for change in rest))
        groups.setdefault(shape, ChangeGroup([])).rows.append((row, rest))
    return repeated, list(groups.values())


def _changes(row: Any) -> list[Change]:  # noqa: ANN401 - a row of kl.diff_versions
    """Return the changed attributes, or else the other fields that differ."""
    if row.change != "changed":
        return []
    return row.changes or [{"path": part, "other": True} for part in row.changed_parts]


def _key(change: Change) -> object:
    """Return a key that equal changes share, or None if the values are masked."""
    found = difference(change)
    return None if found.kind == "masked" else (change["path"], found.kind, repr(found.new))


def _unique(values: Any) -> list[Any]:  # noqa: ANN401 - any JSON
    return list({repr(value): value for value in values}.values())


def difference(change: Change, keep: int = 34) -> ValueDifference:
    """Return the part of a value that changed, with up to `keep` characters before it."""
    old, new = change.get("old"), change.get("new")
    if "other" in change:
        return ValueDifference("other")
    for mask in LABELS:
        if mask in (old, new):
            return ValueDifference("masked", new=mask)
    if isinstance(new, str) and old == new.replace("(new sensitive value)", "(sensitive value)"):
        # Only a masked field or a hidden word of the string has changed.
        return ValueDifference("masked", new=next(iter(LABELS)))
    if "old" not in change:
        return ValueDifference("added", new=new)
    if "new" not in change:
        return ValueDifference("removed", old=old)
    if not (isinstance(old, str) and isinstance(new, str) and old and new):
        return ValueDifference("changed", old, new)
    start, end = _shared(old, new)
    before, after = old[:start], old[len(old) - end :]
    return ValueDifference(
        "changed",
        old[start : len(old) - end],
        new[start : len(new) - end],
        before if len(before) <= keep else f"…{before[len(before) - keep + 1 :]}" if keep else "",
        after if len(after) <= 14 else f"{after[:13]}…" if keep else "",
    )


def _shared(old: str, new: str) -> tuple[int, int]:
    """Return the lengths of the common prefix and suffix of two strings, in whole words."""
    shortest = min(len(old), len(new))
    start = next((i for i in range(shortest) if old[i] != new[i]), shortest)
    while start and re.match(r"[\w.]", old[start - 1]):
        start -= 1
    rest = shortest - start
    end = next((i for i in range(rest) if old[-1 - i] != new[-1 - i]), rest)
    while end and re.match(r"[\w.]", old[-end]):
        end -= 1
    return start, end


FILTERS: Final[dict[str, Callable[..., Any]]] = {"difference": difference}
