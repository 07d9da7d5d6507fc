"""Tell whether the apply of a plan must end in a new version of the state.

Terraform saves only a state that differs from the stored one. A plan with changes may end in the
same state: it may revert drift, or replace an object by an equal one. So the plan is compared with
the stored objects, and not with the refreshed ones. If unsure, kl answers no, because a wrong yes
would fail a good apply.
"""

from collections.abc import Iterator
from decimal import Context, Decimal, InvalidOperation
from numbers import Number
from typing import Final

import msgpack
from msgspec import Raw

from pyengine.client.terraform.plan import Json, Plan, PlannedChange
from pyengine.client.terraform.shown_plan import with_unknown

# A plan has some fractions in binary form, whose further digits may differ from the state's text.
_COMPARED_DIGITS: Final = Context(prec=15)


def changes_state(plan: Plan) -> bool:
    """Return whether a plan adds or removes an address, or has a known value that is not stored."""
    return any(find_state_changes(plan))


def find_state_changes(plan: Plan) -> Iterator[PlannedChange]:
    """Yield the changes that the stored state does not have yet."""
    for change in plan.changes:
        is_new_output = change.node.kind == "output" and changes_output(change)
        if is_new_output or (change.is_managed and _changes_object(plan, change)):
            yield change


def changes_more_than_values(change: PlannedChange) -> bool:
    """Return whether a change shows in the state, whatever values the provider returns."""
    is_removal = change.actions in (("delete",), ("forget",))
    return is_removal or bool(change.moved_from) or change.is_import or change.is_tainted


def _changes_object(plan: Plan, change: PlannedChange) -> bool:
    if changes_more_than_values(change):
        return True
    if plan.has_drift and not plan.state.has_stored_values:
        return False
    stored = plan.state.stored_values(change.address)
    return stored is None or differs(planned_values(change), stored)


def planned_values(change: PlannedChange) -> Json:
    """Return the planned attributes. `show -json` lists the unknown ones separately."""
    if isinstance(change.detail, dict):
        return with_unknown(change.after, change.detail.get("after_unknown"))
    return change.after


def changes_output(change: PlannedChange) -> bool:
    """Return whether the known parts of a planned output differ from the stored one."""
    if change.actions == ("delete",):
        return change.before is not None
    planned = change.after[1] if isinstance(change.after, list) else change.after
    if change.actions == ("create",):  # an unknown value may become null, which is not stored
        return planned is not None and not isinstance(planned, msgpack.ExtType)
    return differs(planned, change.before)


def differs(planned: Json, stored: Json) -> bool:
    """Return whether the known parts of a planned value contradict a stored value."""
    planned, stored = without_type(planned), without_type(stored)
    if isinstance(planned, msgpack.ExtType):  # it is unknown
        return False
    if planned is None or stored is None:  # older providers mix up null and empty values
        return bool(planned or stored)
    if isinstance(planned, dict) and isinstance(stored, dict):
        return any(differs(planned.get(key), stored.get(key)) for key in planned | stored)
    if isinstance(planned, list) and isinstance(stored, list):
        return _elements_differ(planned, stored)
    if _is_number(planned) or _is_number(stored):
        return bool(_as_number(planned) != _as_number(stored))
    return bool(planned != stored)


def _elements_differ(planned: list[Json], stored: list[Json]) -> bool:
    if has_unknown(planned):  # in a set, the order and the number of elements can still change
        return any(all(differs(new, old) for old in stored) for new in planned)
    return len(planned) != len(stored) or any(map(differs, planned, stored))


def has_unknown(value: Json) -> bool:
    """Return whether any part of a planned value is known only after the apply."""
    if isinstance(value, dict):
        return any(map(has_unknown, value.values()))
    if isinstance(value, list):
        return any(map(has_unknown, value))
    return isinstance(value, msgpack.ExtType)


def list_strings(value: object) -> Iterator[str]:
    """Yield the strings in a planned or stored value, without the keys of maps."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for element in value.values() if isinstance(value, dict) else value:
            yield from list_strings(element)


def without_type(value: Json) -> Json:
    """Return a value of any type without the type, which a plan and a state put beside it."""
    while True:
        if isinstance(value, list) and len(value) == 2 and isinstance(value[0], bytes):
            value = value[1]
        elif isinstance(value, dict) and value.keys() == {"value", "type"}:
            value = value["value"]
        else:
            return value


def as_plain_json(value: Json) -> Json:
    """Return a planned or stored value as the drift functions of the database take it."""
    value = without_type(value)
    if isinstance(value, msgpack.ExtType):
        return {"(unknown)": True}
    if isinstance(value, dict):
        return {as_plain_json(key): as_plain_json(part) for key, part in value.items()}
    if isinstance(value, list):
        return list(map(as_plain_json, value))
    if isinstance(value, Decimal):
        return Raw(str(value).encode())
    if isinstance(value, str):
        return value.replace("\0", "\\0")  # jsonb cannot hold a NUL
    return value


def _is_number(value: Json) -> bool:
    return isinstance(value, Number) and not isinstance(value, bool)


def _as_number(value: Json) -> Json:
    """Return a rounded number. Both a plan and `PriorState` have some numbers as strings."""
    try:
        return _COMPARED_DIGITS.create_decimal(str(value))
    except InvalidOperation:
        return str(value)
