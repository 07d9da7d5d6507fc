"""Read the changes in a plan file.

The file is a zip whose entry `tfplan` is protobuf. Reading it takes a millisecond, while
`terraform show -json` starts every provider again. The format is internal, so that command is the
way for a release that is not tested, an unknown action, and an encrypted plan.
"""

import zipfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import msgpack
import msgspec

from cli.configuration.addresses import Node, node_of
from cli.configuration.graph import ALL
from cli.terraform.prior_state import PriorState

Json = Any
Message = defaultdict[int, list[Any]]  # the values of each field

# The first and the last minor release of 1.x that tests compare with `show -json`.
_TESTED: Final = {"terraform": (5, 15), "tofu": (9, 11)}
_FORMAT: Final = 3
_ACTIONS: Final = {
    0: ("no-op",),
    1: ("create",),
    2: ("read",),
    3: ("update",),
    5: ("delete",),
    6: ("delete", "create"),
    7: ("create", "delete"),
    8: ("forget",),
}
_BECAUSE_TAINTED: Final = 1


@dataclass(frozen=True)
class Change:
    """What a plan does to one object or root output.

    attributes: the names whose value or sensitivity changes, or ALL. after: the planned value.
    detail: equal in two plans of one binary if they plan the same values.
    """

    address: str
    deposed: str
    actions: tuple[str, ...]
    moved_from: str | None
    is_import: bool
    is_tainted: bool
    attributes: frozenset[str]
    after: Json
    detail: object

    @cached_property
    def node(self) -> Node:
        """Return its block."""
        return node_of(self.address)

    @property
    def is_managed(self) -> bool:
        """Tell whether it is a resource, and neither a data source nor an output."""
        return self.node.kind not in ("data", "output", "ephemeral")

    @property
    def action(self) -> str:
        """Return what happens in words, such as "move and update"."""
        words = ["move"] * bool(self.moved_from) + ["import"] * self.is_import
        return " and ".join(words + [action for action in self.actions if action != "no-op"])

    @property
    def destroys(self) -> bool:
        """Tell whether the current object is destroyed or replaced."""
        return not self.deposed and ("delete" in self.actions or len(self.actions) > 1)


@dataclass(frozen=True)
class Plan:
    """changes: without no-ops. evaluated: the blocks that have an entry, no-ops included."""

    changes: list[Change]
    evaluated: set[Node]
    state: PriorState

    @property
    def managed(self) -> list[Change]:
        """Return the changes of resources."""
        return [change for change in self.changes if change.is_managed]


def read_plan(path: Path, show: Callable[[], bytes], *, tofu: bool) -> Plan:
    """Read a plan file. show: returns the output of `show -json` for it."""
    state = None
    try:
        with zipfile.ZipFile(path) as parts:
            state = PriorState.from_documents(parts.read("tfstate"), parts.read("tfstate-prev"))
            return _read_protobuf(parts.read("tfplan"), state, "tofu" if tofu else "terraform")
    except (zipfile.BadZipFile, LookupError, ValueError, TypeError):
        return read_shown(show(), state)


def _read_protobuf(data: bytes, state: PriorState, binary: str) -> Plan:
    plan = _fields(data)
    major, minor, _ = map(int, plan[14][0].split(b"."))
    if plan[1] != [_FORMAT] or major != 1 or not _TESTED[binary][0] <= minor <= _TESTED[binary][1]:
        raise ValueError("untested format")
    entries = [(entry[13][0].decode(), entry, entry[9]) for entry in map(_fields, plan[3])]
    outputs = map(_fields, plan[4])
    entries += [(f"output.{output[1][0].decode()}", _fields(b""), output[2]) for output in outputs]
    changes = []
    for address, entry, (encoded,) in entries:
        change = _fields(encoded)
        actions = _ACTIONS[sum(change[1])]
        previous = b"".join(entry[14]).decode()
        moved_from = previous if previous not in ("", address) else None
        if actions == ("no-op",) and not moved_from and not change[5]:
            continue
        packed = [_fields(value)[1][0] for value in change[2]]
        values = [msgpack.unpackb(value) for value in packed]
        attributes = {ALL}
        if actions == ("update",) and entry[13] and not moved_from and not change[5]:
            attributes = _differing(values[0], values[1], msgpack.packb)
            for path in set(change[3]) ^ set(change[4]):
                steps = _fields(path)[1]
                attributes.add(_fields(steps[0])[1][0].decode() if steps else ALL)
        changes.append(
            Change(
                address,
                b"".join(entry[7]).decode(),
                actions,
                moved_from,
                bool(change[5]),
                entry[12] == [_BECAUSE_TAINTED],
                frozenset(attributes),
                values[-1],
                (packed, set(change[4])),
            )
        )
    return Plan(changes, {node_of(address) for address, _, _ in entries}, state)


def _fields(data: bytes) -> Message:
    """Split a protobuf message that has only integers, strings and other messages."""
    found: Message = defaultdict(list)
    position = 0
    while position < len(data):
        tag, position = _integer(data, position)
        number, position = _integer(data, position)
        if tag & 7 == 0:
            found[tag >> 3].append(number)
        elif tag & 7 == 2:
            found[tag >> 3].append(data[position : position + number])
            position += number
        else:
            raise ValueError("unknown wire type")
    return found


def _integer(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while (byte := data[position]) > 127:
        value, shift, position = value | (byte & 127) << shift, shift + 7, position + 1
    return value | byte << shift, position + 1


def read_shown(text: bytes, state: PriorState | None = None) -> Plan:
    """Read the output of `show -json`."""
    shown = msgspec.json.Decoder(float_hook=Decimal).decode(text)
    state = state or PriorState.from_shown(shown)
    entries = shown.get("resource_changes", []) + [
        {"address": f"output.{name}", "change": change}
        for name, change in shown.get("output_changes", {}).items()
    ]
    changes = []
    for entry in entries:
        change, moved_from = entry["change"], entry.get("previous_address")
        actions, is_import = tuple(change["actions"]), change.get("importing") is not None
        if actions == ("no-op",) and not moved_from and not is_import:
            continue
        attributes = {ALL}
        if actions == ("update",) and "mode" in entry and not moved_from and not is_import:
            marks = set(marked(change["before_sensitive"])) ^ set(marked(change["after_sensitive"]))
            marks.update(marked(change["after_unknown"]))
            attributes = _differing(change["before"], change["after"], repr)
            attributes.update(str(path[0]) if path else ALL for path in marks)
            # The JSON has no types, so a list that becomes a set would look unchanged.
            attributes |= state.dynamic_attributes(node_of(entry["address"]))
        changes.append(
            Change(
                entry["address"],
                entry.get("deposed", ""),
                actions,
                moved_from,
                is_import,
                entry.get("action_reason") == "replace_because_tainted",
                frozenset(attributes),
                change.get("after"),
                change | {"replace_paths": None},  # their order is random
            )
        )
    return Plan(changes, {node_of(entry["address"]) for entry in entries}, state)


def _differing(before: Json, after: Json, form: Callable[[Json], object]) -> set[str]:
    return {name for name in before | after if form(before.get(name)) != form(after.get(name))}


def marked(marks: Json) -> Iterator[tuple[str | int, ...]]:
    """Yield the places that the JSON of a plan marks with `true`."""
    if marks is True:
        yield ()
    elif isinstance(marks, dict | list):
        for step, inner in marks.items() if isinstance(marks, dict) else enumerate(marks):
            yield from ((step, *steps) for steps in marked(inner))
