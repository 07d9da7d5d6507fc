"""Read evaluated expressions from a plan file, with their types and sensitive marks.

`show -json` has no types, so this reads the file of any release. The format is internal, so the
caller must check the result against values that it knows (table.py).
"""

import zipfile
from collections import defaultdict
from pathlib import Path
from typing import Any, NamedTuple

import msgpack
import msgspec

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.terraform import tfplan_pb2 as proto


class Cell(NamedTuple):
    """The value of one expression for one entry."""

    value: Any
    # As Terraform writes a type in JSON, such as ["set", "string"].
    type: Any
    # The paths of the sensitive parts. The empty path is the whole value.
    marks: list[list[str]]


def read_cells(path: Path) -> dict[str, dict[str, Cell]]:
    """Return the `triggers_replace` of each planned resource, by its name and then by key.

    A resource is left out if its keys are unknown or sensitive. Raises `plan_file.UNREADABLE`.
    """
    with zipfile.ZipFile(path) as parts:
        plan = proto.Plan.FromString(parts.read("tfplan"))
    found = {}
    for resource in plan.resource_changes:
        if (cells := _read_change(resource.change)) is not None:
            found[node_of(resource.address).name] = cells
    return found


def has_unknown(value: object) -> bool:
    """Return whether any part of a value from a plan file is known only after the apply."""
    if isinstance(value, dict):
        return any(map(has_unknown, value.values()))
    if isinstance(value, list):
        return any(map(has_unknown, value))
    return isinstance(value, msgpack.ExtType)


def _read_change(change: proto.Change) -> dict[str, Cell] | None:
    typed = msgpack.unpackb(change.values[-1].msgpack)["triggers_replace"]
    if not isinstance(typed, list) or not isinstance(typed[1], dict):
        return None
    encoded_type, values = typed
    _, types = msgspec.json.decode(encoded_type)

    marks = defaultdict(list)
    for path in change.sensitive_after:
        _, *steps = map(_read_step, path.steps)
        if not steps:
            return None
        marks[steps[0]].append(steps[1:])
    return {key: Cell(value, types[key], sorted(marks[key])) for key, value in values.items()}


def _read_step(step: proto.Path.Step) -> str:
    """Return an attribute's name, a key or an index. Some releases store the type beside a key."""
    if step.HasField("attribute"):
        return step.attribute
    key = msgpack.unpackb(step.key.msgpack)
    return str(key[1] if isinstance(key, list) else key)
