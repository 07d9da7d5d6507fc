"""Find the old parts of a new value: those that `ignore_changes` keeps.

They come from an earlier configuration, which may have read a secret. An update does not change
them, so a reviewer loses nothing if they are masked.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cli.output import encode_json
from cli.policies.plan_json import Change, Json, decode_values
from pyengine._secret_names import PASSWORD, secrecy

_SHORTEST: Final = 9  # longer than "postgres" and "password"
_STEP: Final = re.compile(r'"((?:[^"\\]|\\.)*)"|([\w-]+)')


def find_kept(change: Change, ignored: Sequence[str]) -> Iterator[list[str]]:
    """Yield the paths of the ignored parts, and those of their copies, as in `tags_all`."""
    if not ignored or "create" in change.actions:  # a new object ignores nothing
        return
    before, after = decode_values(change.before) or {}, decode_values(change.after) or {}
    for entry in ignored:
        path = _steps(entry)
        kept = _part_of(before, path)
        # An unchanged attribute does not show at all, and a number is mostly a scaled size.
        if len(path) < 2 or not kept or isinstance(kept, int):
            continue
        for name in after:
            copy = [name, *path[1:]]
            if _part_of(before, copy) == kept == _part_of(after, copy):
                yield copy


def find_passwords(outputs: dict[str, Json]) -> Iterator[str]:
    """Yield the outputs, and their fields, that are named like a password.

    Short passwords and other secrets are left out, because an attribute may have those by chance.
    """
    for name, value in outputs.items():
        if isinstance(value, dict):
            yield from find_passwords(value)
        elif isinstance(value, str) and len(value) >= _SHORTEST and secrecy(name) >= PASSWORD:
            yield value


def find_holding(
    instances: Iterable[dict[str, Json]], ignored: Sequence[str], passwords: set[str]
) -> set[str]:
    """Return the attributes of a block that have a password, if an ignored one is among them."""
    escaped = [encode_json(password)[1:-1] for password in passwords]
    names = set()
    for attributes in instances:
        for name, value in attributes.items():
            text = encode_json(value)
            if any(password in text for password in escaped):
                names.add(name)
    is_kept = "*" in ignored or any(names.intersection(_steps(entry)[:1]) for entry in ignored)
    return names if is_kept else set()


def _steps(entry: str) -> list[str]:
    return [quoted or bare for quoted, bare in _STEP.findall(entry)]


def _part_of(value: Json, path: list[str]) -> Json:
    """Return None if the value has no such part."""
    for step in path:
        if isinstance(value, list):
            value = {str(index): element for index, element in enumerate(value)}
        value = value.get(step) if isinstance(value, dict) else None
    return value
