"""Put a placeholder wherever a planned object has a value that only the apply will know.

Terraform marks most of these values. In two cases, providers plan a known value that is only a
stand-in, which would mislead the reviewer and stop the apply.
"""

from collections.abc import Collection

from pyengine.client.configuration.graph.bodies import all_members, is_dynamic, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.planning.values.diff import UNKNOWN, UNKNOWN_BLOCKS, Attributes
from pyengine.client.policies.plan_json import Json, ResourceChange, decode_values


def planned_attributes(
    resource: ResourceChange, configuration: Configuration, *, has_unknown_provider: bool
) -> Attributes | None:
    """Return the attributes after a change, or None if the object leaves the state."""
    change, block = resource.change, node_of(resource.address)
    if change.actions in (("delete",), ("forget",)):
        return None
    members = all_members(read_body(configuration, block))
    dynamic = {name for name, member in members if is_dynamic(member)}
    after: Attributes = _fill(decode_values(change.after) or {}, change.after_unknown, dynamic)

    # If one default tag is unknown, the AWS provider plans as if there were none.
    if has_unknown_provider and "tags_all" in after:
        lacks_defaults = (after["tags_all"] or {}) == (after.get("tags") or {})
        before = decode_values(change.before) or {}
        if lacks_defaults and (
            "create" in change.actions or after["tags_all"] != before["tags_all"]
        ):
            after["tags_all"] = UNKNOWN
    return after


def _fill(value: Json, unknown: Json, dynamic: Collection[str], name: str = "") -> Json:
    """`unknown` has the shape of the value, with `true` at each unknown part."""
    if unknown is True:
        return UNKNOWN
    if isinstance(value, dict) and isinstance(unknown, dict):
        return value | {key: _fill(value.get(key), unknown[key], dynamic, key) for key in unknown}
    if not (isinstance(value, list) and isinstance(unknown, list)):
        return value

    elements = list(value)
    for index, inner in enumerate(unknown):
        element = _fill(value[index], inner, dynamic)
        elements[index] = UNKNOWN_BLOCKS if name in dynamic and _is_stand_in(element) else element
    return elements


def _is_stand_in(element: Json) -> bool:
    """A `dynamic` block over an unknown collection becomes one block without any known value."""
    fields = list(element.values()) if isinstance(element, dict) else []
    return UNKNOWN in fields and all(field == UNKNOWN or not field for field in fields)
