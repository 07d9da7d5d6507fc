"""Copy the attributes by which the server can recognize an object of a plan.

The server decides whether two objects are the same (sql/functions/core/same_object.sql), and lists
the attributes that it needs. The others may be secret, so kl does not send them.
"""

import hmac
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Self

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.terraform.state_changes import without_type
from pyengine.facts.generated import IDENTIFYING_ATTRIBUTES, TYPES_WITH_CONSTANT_ID


@dataclass(frozen=True)
class Excerpt:
    """An object of a plan or a state, with only its identifying attributes."""

    address: str
    type: str
    # By paths such as "metadata.0.uid". The values may be secret.
    values: dict[str, str] = field(repr=False)

    @classmethod
    def of(cls, address: str, attributes: Mapping[str, object] | None) -> Self:
        """Return the excerpt of an object's attributes, which the server may have masked."""
        resource_type = node_of(address).type
        if resource_type in TYPES_WITH_CONSTANT_ID:
            return cls(address, resource_type, {})
        values = {}
        for path in IDENTIFYING_ATTRIBUTES:
            value = _value_at(attributes, path)
            if value and isinstance(value, str | int) and value != "(sensitive value)":
                values[path] = str(value)
        return cls(address, resource_type, values)

    @property
    def identifiers(self) -> list[str]:
        """Return its identifiers in lower case. Its name is not one, because it may be any word."""
        return [
            value.lower()
            for path, value in self.values.items()
            if IDENTIFYING_ATTRIBUTES[path] == "identifier"
        ]

    def is_in(self, value: object) -> bool:
        """Return whether a planned value contains one of its identifiers."""
        text = repr(value).lower()
        return any(identifier in text for identifier in self.identifiers)

    def concealed(self, key: bytes) -> Self:
        """Return a copy with keyed digests in place of its identifiers and its name."""
        values = dict(self.values)
        for path, value in self.values.items():
            if IDENTIFYING_ATTRIBUTES[path] != "kind":
                values[path] = hmac.digest(key, value.lower().encode(), "sha256").hex()
        return replace(self, values=values)

    def as_json(self) -> dict[str, object]:
        """Return it as kl.same_objects takes it. SQL reads the key "0" like a list's index."""
        attributes: dict[str, Any] = {}
        for path, value in self.values.items():
            *parents, name = path.split(".")
            inner = attributes
            for parent in parents:
                inner = inner.setdefault(parent, {})
            inner[name] = value
        return {"type": self.type, "attributes": attributes}


def _value_at(value: object, path: str) -> object:
    for step in path.split("."):
        if isinstance(value, dict):
            value = without_type(value.get(step))
        elif isinstance(value, list) and value and step == "0":
            value = value[0]
        else:
            return None
    return value
