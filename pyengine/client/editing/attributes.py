"""Take the attributes out of the resources that were read, and put the edited ones back."""

from pyengine.client.editing import json_text
from pyengine.client.editing.protocol import Reading
from pyengine.errors import KilolockError


def attributes_of(reading: Reading) -> str:
    """Return the attributes of the instance's current object."""
    for resource in json_text.elements(reading.resources):
        for instance in json_text.elements(json_text.fields(resource)["instances"]):
            fields = json_text.fields(instance)
            if "deposed" not in fields and fields.get("attributes", "").startswith("{"):
                return fields["attributes"]
    raise KilolockError(
        "invalid_request",
        f"{reading.address} has no attributes to edit: it is an output, has only deposed objects,"
        " or is in the format of Terraform 0.11",
    )


def with_attributes(reading: Reading, attributes: str) -> str:
    """Return the resources that were read, with other attributes in the current object."""
    resources = []
    for resource in json_text.elements(reading.resources):
        instances = json_text.elements(json_text.fields(resource)["instances"])
        for position, instance in enumerate(instances):
            if "deposed" not in json_text.fields(instance):
                instances[position] = json_text.with_field(instance, "attributes", attributes)
        resources.append(json_text.with_field(resource, "instances", json_text.array(instances)))
    return json_text.array(resources)
