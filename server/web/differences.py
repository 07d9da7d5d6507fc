"""Condense a diff, so that a change which many objects share is shown once."""

from collections.abc import Container
from typing import Any, Final, NamedTuple

from pyengine.text.instance_keys import without_keys
from server.web.changed_values import Change, difference
from server.web.text import split_address

_OFTEN: Final = 3  # objects
_MOST_COLUMNS: Final = 3


class Repeated(NamedTuple):
    """The same old and new value in many objects."""

    change: Change
    objects: list[Any]


class ChangeGroup(NamedTuple):
    """Instances of one resource with the same changed attributes, or a single object."""

    kind: str  # added, removed, changed, moved or replaced
    rows: list[tuple[Any, list[Change]]]

    @property
    def is_table(self) -> bool:
        """Whether the group is shorter as a table."""
        return len(self.rows) >= _OFTEN


def fold(rows: list[Any], replaced: Container[str]) -> tuple[list[Repeated], list[ChangeGroup]]:
    """Return the changes that many objects share, and the objects with their other changes.

    `replaced` has the paths of replaced objects. Those are always listed, with all their changes.
    A moved object is listed by itself, with its previous address.
    """
    places: dict[str, Repeated] = {}
    for row in rows:
        for change in _changes(row):
            # Two masked values look the same, but may differ.
            if row.path not in replaced and difference(change).kind != "masked":
                places.setdefault(repr(change), Repeated(change, [])).objects.append(row)
    often = {key: found for key, found in places.items() if len(found.objects) >= _OFTEN}

    groups: dict[object, ChangeGroup] = {}
    for row in rows:
        kind, rest = row.change, _changes(row)
        if kind == "changed" and row.path in replaced:
            kind = "replaced"
        else:
            rest = [change for change in rest if repr(change) not in often]
        if kind == "encrypted" or (kind == "changed" and not rest):
            continue
        shape: object = row.path
        if rest and len(rest) <= _MOST_COLUMNS and not row.deposed_key and kind != "moved":
            address = split_address(without_keys(row.address))
            shape = (kind, address.type, address.name, *(change["path"] for change in rest))
        groups.setdefault(shape, ChangeGroup(kind, [])).rows.append((row, rest))
    repeated = sorted(often.values(), key=lambda found: -len(found.objects))
    return repeated, list(groups.values())


def _changes(row: Any) -> list[Change]:  # noqa: ANN401 - a row of kl.diff_versions
    """Return the changed attributes, and the other fields that differ, such as status."""
    if row.change not in ("changed", "moved"):
        return []
    others: list[Change] = row.other_changes or []
    if not row.changes:
        return others
    # A field whose values are not shown, such as "private", adds nothing to changed attributes.
    return [*row.changes, *(change for change in others if difference(change).kind != "other")]
