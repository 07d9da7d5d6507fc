"""Ask the AWS provider for its place, the objects of one type, and their tags.

This is all that Python knows about listing AWS. sql/functions/unmanaged/listed_types.sql has the
types, and no other may be listed: the list of SSM parameters, for example, decrypts each of them.
"""

from collections.abc import Mapping, Sequence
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
GLOBAL: Final = "global"
# A provider that does not know its account lists no VPC, and reports no error.
OVERRIDES: Final = {"skip_requesting_account_id": False}
# The tagging API takes no more ARNs at a time. Asking for a whole region instead would take the
# provider a time that is quadratic in its objects.
TAGGED_AT_ONCE: Final = 100
# The provider passes it on to S3, which accepts no more, and stops there without an error.
_MOST_OBJECTS: Final = 10_000
# The provider does not page through queues, and AWS then returns no more.
_MOST_QUEUES: Final = 1000


class Claim(Struct, frozen=True):
    """A list to run: a row of kl.begin_listing."""

    region: str
    type: str
    # The part of the identity that is the object's ID.
    field: str
    arn_prefix: str
    config: dict[str, Any]


class FoundObject(Struct):
    """An object of a list."""

    id: str
    name: str
    # None until they are read. Those of a global object never are.
    tags: Mapping[str, str] | None = None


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
        # `open` sets these.
        self.account = self.region = self._partition = ""

    @classmethod
    async def open(cls, provider: Provider) -> Self:
        """Fetch the schemas, and find out where the provider's credentials lead."""
        cloud = cls(provider, await provider.get_schema(), await provider.identity_schemas())
        caller = await cloud._read("aws_caller_identity", {})
        cloud.account, cloud._partition = caller["account_id"], caller["arn"].split(":")[1]
        region = await cloud._read("aws_region", {})
        cloud.region = region.get("region") or region["name"]  # the latter before version 6
        return cloud

    async def list_objects(self, claim: Claim) -> list[FoundObject] | None:
        """Return the objects of a list, or None if there are more than it can return."""
        config = claim.config if claim.region == GLOBAL else claim.config | {"region": claim.region}
        arguments = _encode(self._schemas.list_arguments(claim.type), config)
        most = _MOST_QUEUES if claim.type == "aws_sqs_queue" else _MOST_OBJECTS
        items = await self._provider.list_resource(claim.type, arguments, most)
        if len(items) == most:
            return None

        codec = Codec(self._identities[claim.type])
        found = []
        for item in items:
            id_ = msgspec.json.decode(codec.decode(item.identity)).get(claim.field)
            if not id_:
                raise ProviderError("provider_misbehaved", f"a listed object has no {claim.field}")
            if claim.type == "aws_sqs_queue":  # the provider shows its whole URL
                found.append(FoundObject(id_, id_.rpartition("/")[2]))
            elif claim.type != "aws_kms_key" or await self._is_customer_key(claim.region, id_):
                found.append(FoundObject(id_, item.display_name))
        return found

    async def add_tags(self, region: str, objects: Sequence[tuple[Claim, FoundObject]]) -> None:
        """Read the tags of some objects. No other source has those that start with "aws:"."""
        by_arn = [(self._arn(claim, item), item) for claim, item in objects]
        tags = await self._read_tags(region, sorted({arn for arn, _ in by_arn}))
        for arn, item in by_arn:
            item.tags = tags.get(arn) or {}

    async def require_tags(self, region: str) -> None:
        """Fail with a single request if the region is unknown, or its tags may not be read."""
        await self._read_tags(region, [f"arn:{self._partition}:sqs:{region}:{self.account}:any"])

    async def _read_tags(self, region: str, arns: Sequence[str]) -> dict[str, Any]:
        response = await self._read(
            "aws_resourcegroupstaggingapi_resources", {"region": region, "resource_arn_list": arns}
        )
        mappings = response["resource_tag_mapping_list"] or ()
        return {mapping["resource_arn"]: mapping["tags"] for mapping in mappings}

    async def _is_customer_key(self, region: str, key_id: str) -> bool:
        """Return false for a key such as aws/s3. Nobody can manage it, or tell it by its name."""
        key = await self._read("aws_kms_key", {"region": region, "key_id": key_id})
        return bool(key["key_manager"] != "AWS")

    def _arn(self, claim: Claim, item: FoundObject) -> str:
        if not claim.arn_prefix:
            return item.id
        service, _, resource = claim.arn_prefix.partition(":")
        region = "" if service == "s3" else claim.region
        account = "" if service in ("s3", "apigateway") else self.account
        name = item.name if service == "sqs" else item.id
        return f"arn:{self._partition}:{service}:{region}:{account}:{resource}{name}"

    async def _read(self, type_name: str, config: Mapping[str, Any]) -> dict[str, Any]:
        if type_name not in self._schemas.data_sources:
            raise ProviderError("provider_unsupported", f"there is no data source {type_name}")
        schema = self._schemas.data_source(type_name)
        value = await self._provider.read_data_source(type_name, _encode(schema, config))
        return msgspec.json.decode(Codec(schema).decode(value), type=dict[str, Any])


def _encode(schema: bytes, config: Mapping[str, Any]) -> bytes:
    return ProviderConfig(schema).build(msgspec.json.encode(config), {})
