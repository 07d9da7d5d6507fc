"""Convert the schemas that providers send to the JSON text that `pyengine.codec` reads."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
from google.protobuf.message import DecodeError
from msgspec import Raw, Struct

from pyengine.codec.schema import Attribute, NestedBlock, NestedType, Schema, SchemaBlock
from pyengine.provider.errors import ProviderError
from pyengine.provider.proto import tfplugin_pb2 as tfplugin

_ATTRIBUTES: Final[Mapping[int, Any]] = {5: tfplugin.Attribute5, 6: tfplugin.Attribute6}


class ProviderSchemas(Struct, frozen=True):
    """All schemas of a provider. Resource schemas are converted on demand."""

    protocol: int
    provider: bytes
    resource_types: Mapping[str, bytes]
    is_call_optional: bool = False  # whether the provider works without GetProviderSchema
    data_sources: Mapping[str, bytes] = {}
    # The arguments of the list of each resource type that has one.
    lists: Mapping[str, bytes] = {}

    def resource(self, type_name: str) -> bytes:
        """Return the schema of a resource type. Raises KeyError if the provider lacks it."""
        return self._convert(type_name, self.resource_types[type_name])

    def data_source(self, type_name: str) -> bytes:
        """Return the schema of a data source. Raises KeyError if the provider lacks it."""
        return self._convert(type_name, self.data_sources[type_name])

    def list_arguments(self, type_name: str) -> bytes:
        """Return the schema of a list's arguments. Raises KeyError if the type has no list."""
        return self._convert(type_name, self.lists[type_name])

    def _convert(self, type_name: str, message: bytes) -> bytes:
        try:
            return schema_json(tfplugin.Schema.FromString(message), self.protocol)
        except (DecodeError, ValueError) as exc:
            raise ProviderError(
                "provider_misbehaved", f"the schema of {type_name} is invalid: {exc}"
            ) from exc


def schema_json(schema: Any, protocol: int) -> bytes:
    """Return a Schema message as JSON text."""
    return msgspec.json.encode(Schema(schema.version, _block(schema.block, protocol)))


def identity_schema_json(schema: Any) -> bytes:
    """Return a ResourceIdentitySchema message as JSON text, like other schemas."""
    attributes = [
        Attribute(item.name, Raw(item.type), optional=True) for item in schema.identity_attributes
    ]
    return msgspec.json.encode(Schema(schema.version, SchemaBlock(attributes)))


def _block(block: Any, protocol: int) -> SchemaBlock:
    return SchemaBlock(
        [_attribute(item, protocol) for item in block.attributes],
        [
            NestedBlock(
                item.type_name,
                tfplugin.Nesting.Name(item.nesting),
                _block(item.block, protocol),
                item.min_items,
                item.max_items,
            )
            for item in block.block_types
        ],
    )


def _attribute(data: bytes, protocol: int) -> Attribute:
    message = _ATTRIBUTES[protocol].FromString(data)
    attribute = Attribute(
        message.name,
        required=message.required,
        optional=message.optional,
        computed=message.computed,
        sensitive=message.sensitive,
        write_only=message.write_only,
    )
    if message.type:
        attribute.type = Raw(message.type)
    else:
        nested = message.nested_type
        attributes = [_attribute(item, protocol) for item in nested.attributes]
        attribute.nested_type = NestedType(tfplugin.Nesting.Name(nested.nesting), attributes)
    return attribute
