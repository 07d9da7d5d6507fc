"""Find the old parts of a new value: those that `ignore_changes` keeps.

They come from an earlier configuration, which may have read a secret. An update does not change
them, so a reviewer loses nothing if they are masked.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cli.policies.plan_json import Change, Json, decode_values

_STEP: Final = re.compile(r'"((?:[^"\\]|\\.)*)"|([\w-]+)')


def find_kept(change: Change, ignored: Sequence[str]) -> Iterator[list[str]]:
    """Yield the paths of the ignored parts, and those of their copies, as in `tags_all`."""
    if not ignored or "create" in change.actions:  # a new object ignores nothing
        return
    before, after = decode_values(change.before) or {}, decode_values(change.after) or {}
    for entry in ignored:
        path = [quoted or bare for quoted, bare in _STEP.findall(entry)]
        kept = _part_of(before, path)
        # An unchanged attribute does not show at all, and a number is mostly a scaled size.
        if len(path) < 2 or not kept or isinstance(kept, int):
            continue
        for name in after:
            copy = [name, *path[1:]]
            if _part_of(before, copy) == kept == _part_of(after, copy):
                yield copy


def find_holding(
    instances: Iterable[dict[str, Json]], ignored: Sequence[str], secrets: set[str]
) -> set[str]:
    """Return the attributes of a block that have a secret, if an ignored one is among them."""
    names = {
        name
        for attributes in instances
        for name, value in attributes.items()
        if _has_any(value, secrets)
    }
    is_kept = any(entry == "*" or re.split(r"[.\[\s]", entry)[0] in names for entry in ignored)
    return names if is_kept else set()


def _has_any(value: Json, secrets: set[str]) -> bool:
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list):
        return any(_has_any(part, secrets) for part in value)
    return value in secrets


def _part_of(value: Json, path: list[str]) -> Json:
    """Return None if the value has no such part."""
    for step in path:
        if isinstance(value, list):
            value = {str(index): element for index, element in enumerate(value)}
        value = value.get(step) if isinstance(value, dict) else None
    return value
