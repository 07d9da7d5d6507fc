"""Ask the AWS provider for its account, a region's tags, and the objects of one type.

This is all that Python knows about listing AWS. sql/functions/unmanaged/listed_types.sql has the
types, and no other may be listed: the list of SSM parameters, for example, decrypts each of them.
"""

from collections.abc import Mapping
from typing import Any, Final, Self

import msgspec
from msgspec import Struct

from pyengine.codec import Codec, ProviderConfig
from pyengine.provider.address import parse_config_address
from pyengine.provider.client import Provider
from pyengine.provider.errors import ProviderError
from pyengine.provider.schemas import ProviderSchemas

# The release whose lists were tested.
RELEASE: Final = "hashicorp/aws 6.46"
# The provider passes it on to S3, which accepts no more, and stops there without an error.
MOST_OBJECTS: Final = 10_000
GLOBAL: Final = "global"


class FoundObject(Struct, frozen=True):
    """An object of a list."""

    id: str
    name: str


class TaggedObject(Struct, frozen=True):
    """The tags of an object of any type."""

    region: str
    arn: str
    tags: Mapping[str, str] | None


def is_aws(provider: str) -> bool:
    """Return whether a provider configuration's address names the AWS provider, in any registry."""
    try:
        return str(parse_config_address(provider).source).endswith("/hashicorp/aws")
    except ProviderError:  # the refresh has reported it
        return False


class Aws:
    """A configured provider. Its methods raise ProviderError and CodecError."""

    def __init__(
        self, provider: Provider, schemas: ProviderSchemas, identities: Mapping[str, bytes]
    ) -> None:
        self._provider, self._schemas, self._identities = provider, schemas, identities
        # The types that this version can list.
        self.types = sorted(schemas.lists.keys() & identities.keys())

    @classmethod
    async def open(cls, provider: Provider) -> Self:
        """Fetch the schemas."""
        return cls(provider, await provider.get_schema(), await provider.identity_schemas())

    async def read_account(self) -> str:
        """Return the account of the provider's credentials."""
        return str((await self._read("aws_caller_identity", {}))["account_id"])

    async def read_tags(self, region: str) -> list[TaggedObject]:
        """Return all tags of a region. No other source has those that start with "aws:"."""
        found = await self._read("aws_resourcegroupstaggingapi_resources", {"region": region})
        return [
            TaggedObject(region, item["resource_arn"], item["tags"])
            for item in found["resource_tag_mapping_list"] or ()
        ]

    async def list_objects(
        self, region: str, type_name: str, field: str, config: Mapping[str, Any]
    ) -> list[FoundObject]:
        """Return at most MOST_OBJECTS objects. `field` is the part of the identity to keep."""
        if region != GLOBAL:
            config = {**config, "region": region}
        arguments = _encode(self._schemas.list_arguments(type_name), config)
        codec = Codec(self._identities[type_name])
        found = []
        for item in await self._provider.list_resource(type_name, arguments, MOST_OBJECTS):
            identity = msgspec.json.decode(codec.decode(item.identity))
            if not identity.get(field):
                raise ProviderError("provider_misbehaved", f"a listed object has no {field}")
            found.append(FoundObject(identity[field], item.display_name))
        return found

    async def _read(self, type_name: str, config: Mapping[str, Any]) -> dict[str, Any]:
        if type_name not in self._schemas.data_sources:
            raise ProviderError("provider_unsupported", f"there is no data source {type_name}")
        schema = self._schemas.data_source(type_name)
        value = await self._provider.read_data_source(type_name, _encode(schema, config))
        return msgspec.json.decode(Codec(schema).decode(value), type=dict[str, Any])


def _encode(schema: bytes, config: Mapping[str, Any]) -> bytes:
    return ProviderConfig(schema).build(msgspec.json.encode(config), {})
