"""Read the values of a plan from its file, in the form of `terraform show -json`.

That command starts every provider again, only for its schema. This file does without schemas, so
its result lacks the configuration, the drift, the defaults of variables, and possibly the sensitive
marks that only a schema has. It is enough to compare values, but not to show them.
"""

import re
import zipfile
from collections.abc import Iterable, Iterator
from decimal import Decimal
from pathlib import Path
from typing import Final

import msgpack
import msgspec

from pyengine.client.configuration.syntax.addresses import (
    Node,
    module_instance,
    node_of,
    split_instance,
)
from pyengine.client.terraform import tfplan_pb2 as proto
from pyengine.client.terraform.plan import Json, Plan
from pyengine.client.terraform.plan_file import ACTIONS, UNREADABLE
from pyengine.client.terraform.state_blocks import (
    Blocks,
    Instance,
    node_and_key,
    object_address,
    read_blocks,
)
from pyengine.client.text import encode_json

# A plan file has a number as a string unless it is exact in 64 bits. Only a schema tells 0.1 from
# "0.1" then.
_MAY_BE_NUMBER: Final = re.compile(r"-?(?:(?:0|[1-9]\d*)\.\d*[1-9]|[1-9]\d{18,})")
# Terraform escapes these parts of an instance key differently than `object_address` does.
_ESCAPED: Final = re.compile(r"[$%]\{|\\[bfu]")
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode

_Steps = list[str | int]


def read_plan_values(path: Path, plan: Plan) -> bytes | None:
    """Return the file of `plan` as JSON, or None if only `show -json` has its exact values."""
    if not plan.is_tested:
        return None
    try:
        with zipfile.ZipFile(path) as parts:
            stored = proto.Plan.FromString(parts.read("tfplan"))
            prior = read_blocks(parts.read("tfstate"))
        return encode_json(_describe_plan(stored, prior))
    except UNREADABLE:
        return None


def _describe_plan(plan: proto.Plan, prior: Blocks) -> Json:
    resources = (_describe_resource(entry, prior) for entry in plan.resource_changes)
    return {
        "format_version": "1.2",
        "terraform_version": plan.binary_version,
        "variables": {name: {"value": _unpack(value)} for name, value in plan.variables.items()},
        "resource_changes": list(filter(None, resources)),
        "output_changes": {output.name: _describe_output(output) for output in plan.output_changes},
        "prior_state": {"values": {"root_module": {"resources": list(_describe_state(prior))}}},
    }


def _describe_resource(entry: proto.ResourceChange, prior: Blocks) -> Json:
    """Return None for an entry that `show -json` omits."""
    node, change, actions = node_of(entry.address), entry.change, ACTIONS[entry.change.action]
    if node.kind != "resource" and actions != ("read",):
        return None

    if actions == ("no-op",):  # the state has the same value, and in JSON
        _, key = node_and_key(entry.address, entry.deposed_key)
        before = after = _attributes_of(prior[node][key])
        unknown = None
    else:
        values = [msgpack.unpackb(value.msgpack) for value in change.values]
        old = None if actions == ("create",) else values[0]
        new = None if actions in (("delete",), ("forget",)) else values[-1]
        before, after, unknown = _known(old), _known(new), _unknown(new)

    _, index = split_instance(entry.address)
    module = module_instance(entry.address, node.module) if node.module else None
    is_moved = entry.previous_address not in ("", entry.address)
    return {
        "address": entry.address,
        "previous_address": entry.previous_address if is_moved else None,
        "module_address": module,
        "mode": _mode_of(node),
        "type": node.type,
        "name": node.name,
        "index": index,
        "deposed": entry.deposed_key or None,
        "action_reason": "read_because_check_nested" if entry.reason == entry.IN_CHECK else None,
        "change": {
            "actions": actions,
            "before": before,
            "after": after,
            "after_unknown": unknown,
            "before_sensitive": _as_tree(map(_steps_in_plan, change.sensitive_before)),
            "after_sensitive": _as_tree(map(_steps_in_plan, change.sensitive_after)),
            "importing": {} if change.HasField("importing") else None,
        },
    }


def _describe_output(output: proto.OutputChange) -> Json:
    actions = ACTIONS[output.change.action]
    after = None if actions == ("delete",) else _unpack(output.change.values[-1])
    return {"actions": actions, "after": after, "after_sensitive": output.sensitive}


def _describe_state(prior: Blocks) -> Iterator[Json]:
    for node, instances in prior.items():
        for key, instance in instances.items():
            address = object_address(node, key)
            if _ESCAPED.search(address) or not address.isprintable():
                raise ValueError("an address may be spelled differently")
            marks = map(_steps_in_state, instance.sensitive_attributes or ())
            yield {
                "address": address,
                "mode": _mode_of(node),
                "type": node.type,
                "deposed_key": instance.deposed,
                "values": _attributes_of(instance),
                "sensitive_values": _as_tree(marks),
            }


def _mode_of(node: Node) -> str:
    return "data" if node.kind == "data" else "managed"


def _attributes_of(instance: Instance) -> Json:
    has_types = b'"value"' in bytes(instance.attributes)
    return _without_types(_decode(instance.attributes)) if has_types else instance.attributes


def _without_types(value: Json) -> Json:
    """A state wraps a value of any type. An ordinary object has its keys in alphabetical order."""
    if isinstance(value, list):
        return list(map(_without_types, value))
    if not isinstance(value, dict):
        return value
    if list(value) == ["value", "type"]:
        return value["value"]
    return {key: _without_types(inner) for key, inner in value.items()}


def _unpack(value: proto.Value) -> Json:
    """Return a variable, an output or a key. For these, a number is as good as its text."""
    return _known(msgpack.unpackb(value.msgpack), is_exact=False)


def _untyped(value: Json) -> Json:
    """A plan has a value of any type as a pair, whose type is the only binary data."""
    is_pair = isinstance(value, list) and len(value) == 2 and isinstance(value[0], bytes)
    return value[1] if is_pair else value


def _known(value: Json, *, is_exact: bool = True) -> Json:
    """Return a value without its unknown parts. Raises ValueError unless the result is exact."""
    value = _untyped(value)
    if isinstance(value, msgpack.ExtType):
        return None
    if isinstance(value, dict):
        known = (key for key in value if not isinstance(_untyped(value[key]), msgpack.ExtType))
        return {key: _known(value[key], is_exact=is_exact) for key in known}
    if isinstance(value, list):
        return [_known(inner, is_exact=is_exact) for inner in value]
    if is_exact and isinstance(value, str) and _MAY_BE_NUMBER.fullmatch(value):
        raise ValueError("a string may be a number")
    return Decimal(repr(value)) if isinstance(value, float) else value


def _unknown(value: Json) -> Json:
    """Return the shape of a value, with `true` at each unknown part."""
    value = _untyped(value)
    if isinstance(value, dict):
        shapes = {key: _unknown(inner) for key, inner in value.items()}
        return {key: shape for key, shape in shapes.items() if shape is not False}
    if isinstance(value, list):
        return list(map(_unknown, value))
    return isinstance(value, msgpack.ExtType)


def _steps_in_plan(path: proto.Path) -> _Steps:
    return [_unpack(step.key) if step.HasField("key") else step.attribute for step in path.steps]


def _steps_in_state(path: list[Json]) -> _Steps:
    return [step["value"]["value"] if step["type"] == "index" else step["value"] for step in path]


def _as_tree(paths: Iterable[_Steps]) -> Json:
    """Return nested objects and lists with `true` at the end of each path."""
    below: dict[str | int, list[_Steps]] = {}
    for path in paths:
        if not path:
            return True
        below.setdefault(path[0], []).append(path[1:])

    indexes = [step for step in below if isinstance(step, int)]
    if indexes:
        return [_as_tree(below.get(index, ())) for index in range(max(indexes) + 1)]
    return {step: _as_tree(inner) for step, inner in below.items()}
