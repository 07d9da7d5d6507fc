"""Compare the checkout's change of an object with the base's.

Only the checkout's plan may have refreshed, so attributes that neither plan sets can differ.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from decimal import Decimal

import msgpack

from pyengine.client.terraform.plan import Json, PlannedChange
from pyengine.client.terraform.state_changes import has_unknown, planned_values, without_type


def is_same_change(own: PlannedChange, base: PlannedChange) -> bool:
    """Return whether two changes agree in all values that both know."""
    if (own.address, own.is_import) != (base.address, base.is_import):
        return False
    if _removes(own) or _removes(base):
        return own.actions == base.actions
    ours, theirs = planned_values(own), planned_values(base)
    if not own.is_managed:
        return _agree(ours, theirs)
    names: Iterable[str] = ours
    if ("update",) in (own.actions, base.actions):
        names = own.updated | own.forced_by | base.updated | base.forced_by
    return all(_agree(ours.get(name), theirs.get(name)) for name in names)


def edits_every_value(own: PlannedChange, base: PlannedChange, arguments: Iterable[str]) -> bool:
    """Return whether the checkout has a value of its own wherever the base would set one back.

    `arguments` has the names that the block sets.
    """
    if _removes(own) or _removes(base):
        return _removes(own) != _removes(base)
    if base.actions == ("create",) or base.is_tainted:
        return False
    ours, theirs = planned_values(own), planned_values(base)
    if not own.is_managed:
        return not _sets_back(base.before, theirs, ours)

    names: Iterable[str] = base.updated
    if base.actions != ("update",):
        # A replacement has null for an unset argument, where the provider has stored a zero value.
        names = {*arguments, *base.forced_by, *filter(base.before.get, base.before)}
    return not any(
        _sets_back(base.before.get(name), theirs.get(name), ours.get(name)) for name in names
    )


def _removes(change: PlannedChange) -> bool:
    return change.actions in (("delete",), ("forget",))


def _agree(one: Json, other: Json) -> bool:
    """Return whether two values are equal. An unknown part equals anything."""
    one, other = without_type(one), without_type(other)
    if isinstance(one, msgpack.ExtType) or isinstance(other, msgpack.ExtType):
        return True
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_agree(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        if has_unknown([one, other]):  # the order of a set is not final
            return all(_has(other, each) for each in one) and all(_has(one, each) for each in other)
        return len(one) == len(other) and all(map(_agree, one, other))
    return bool(one == other) and isinstance(one, bool) == isinstance(other, bool)


def _has(elements: list[Json], wanted: Json) -> bool:
    return any(_agree(element, wanted) for element in elements)


def _sets_back(stored: Json, base: Json, own: Json) -> bool:
    """Return whether the checkout follows the base in any part that the base changes."""
    stored, base, own = values = [_decoded(value) for value in (stored, base, own)]
    if _agree(stored, base):
        return False
    if _agree(base, own):
        return True
    if all(isinstance(value, dict | None) for value in values):
        stored, base, own = (value or {} for value in values)
        return any(
            _sets_back(stored.get(key), base.get(key), own.get(key)) for key in stored | base
        )
    if all(isinstance(value, list | None) for value in values):
        return _sets_back_elements(stored or [], base or [], own or [])
    return False


def _sets_back_elements(stored: list[Json], base: list[Json], own: list[Json]) -> bool:
    """Compare by content, since the list may be a set."""
    added = [each for each in stored if not _has(base, each)]
    removed = [each for each in base if not _has(stored, each)]
    if any(_has(own, each) for each in removed):
        return True
    if all(_has(own, each) for each in added):
        return False
    # Elements have no identity, so only a single one that both sides have edited can be followed.
    own_versions = [each for each in own if not _has(base, each)]
    if len(added) == len(removed) == len(own_versions) == 1:
        return _sets_back(added[0], removed[0], own_versions[0])
    return True


def _decoded(value: Json) -> Json:
    """Return the parts of a text: a JSON document and a script each hold many values."""
    value = without_type(value)
    if not isinstance(value, str):
        return value
    if value.lstrip().startswith(("{", "[")):
        with suppress(ValueError, RecursionError):
            return json.loads(value, parse_float=Decimal)
    return value.splitlines() if "\n" in value else value
