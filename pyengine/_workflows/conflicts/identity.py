"""The attributes by which one state can name an object of another."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Self

from pyengine._catalog import TYPES_WITH_CONSTANT_ID
from pyengine._workflows.configuration.addresses import node_of

_IDENTIFYING: Final = ("id", "arn", "self_link", "name")


@dataclass(frozen=True)
class Identity:
    """An object of a plan or a state, with the attributes by which other roots can name it."""

    address: str
    type: str
    # Its identifying attributes, which may be secret.
    values: dict[str, str] = field(repr=False)

    @classmethod
    def of(cls, address: str, attributes: Mapping[str, object] | None) -> Self:
        """Return the identity in an object's attributes, which the server may have masked."""
        resource_type = node_of(address).type
        if resource_type in TYPES_WITH_CONSTANT_ID:
            return cls(address, resource_type, {})
        values = {}
        for name, value in (attributes or {}).items():
            if name in _IDENTIFYING and value and value != "(sensitive value)":
                values[name] = str(value)
        return cls(address, resource_type, values)

    @property
    def identifiers(self) -> list[str]:
        """Return its identifying values in lower case, except its name, which may be any word."""
        return [value.lower() for name, value in self.values.items() if name != "name"]

    def is_in(self, value: object) -> bool:
        """Return whether a planned value contains one of its identifiers."""
        text = repr(value).lower()
        return any(identifier in text for identifier in self.identifiers)
