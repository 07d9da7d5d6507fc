"""Find, start and configure the providers that a state needs."""

import asyncio
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, Protocol, TypeVar

import msgspec
from msgspec import Raw, Struct

from pyengine.codec import CodecError, ProviderConfig
from pyengine.errors import KilolockError
from pyengine.provider.address import ConfigAddress, parse_config_address
from pyengine.provider.client import Provider
from pyengine.provider.discovery import FoundProvider, SearchPath
from pyengine.provider.errors import Diagnostic, ProviderError
from pyengine.refresh.reading import ResourceType

T = TypeVar("T")

_SURROGATES: Final = re.compile(rb"\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[dD][89a-fA-F]..")
_CONFIGURE: Final = "run in the root module: kl provider configure -from ."
# Cached with the provider's schema. GetMetadata reports it too, but after that call the AWS
# provider fails reads with "Invalid Provider Server Combination".
_CALL_OPTIONAL: Final = "get_provider_schema_optional"
_encode: Final = msgspec.json.Encoder().encode


class Client(Protocol):
    """Calls functions of `kl` in a database or through a server, several at the same time."""

    async def call(self, function: str, arguments: dict[str, Any]) -> bytes:
        """Call a function with named arguments, and return its result as JSON."""
        ...


class Session(Struct, frozen=True):
    """Decodes what a client returns."""

    client: Client

    async def call(self, type_: type[T], function: str, **arguments: Any) -> T:  # noqa: ANN401
        """Call a function of `kl` with named arguments."""
        result = await self.client.call(function, arguments)
        try:
            return msgspec.json.decode(result, type=type_)
        except msgspec.DecodeError:
            # Half a surrogate pair. Terraform reads it as U+FFFD, too.
            whole = _SURROGATES.sub(lambda m: m[0] if len(m[0]) != 6 else rb"\ufffd", result)
            return msgspec.json.decode(whole, type=type_)


class RequiredProvider(Struct, frozen=True):
    """A provider configuration of a state, and the objects that belong to it."""

    provider: str
    types: list[str]
    objects: list[int]
    config: Raw

    @property
    def is_configured(self) -> bool:
        """Tell whether a configuration is stored for it."""
        return bytes(self.config) != b"null"

    @property
    def is_builtin(self) -> bool:
        """Tell whether this is Terraform itself. Its objects have no counterpart anywhere."""
        return 'provider["terraform.io/builtin/' in self.provider


class ReadyProvider(Struct, frozen=True):
    """A running, configured provider. `types` lacks resource types that it does not have."""

    found: FoundProvider
    client: Provider
    types: Mapping[str, ResourceType]
    warnings: tuple[Diagnostic, ...]


class Schemas(Struct, frozen=True):
    """The schemas of a provider: that of its configuration, and those of some resource types."""

    provider: Raw
    resources: dict[str, Raw]


class StoredConfig(Struct, frozen=True):
    """The provider address of a stored configuration, and whether the state has it."""

    provider: str
    is_used: bool


class Providers:
    """Starts the providers of one command.

    state: where schemas are cached if the caller may not write to the shared cache.
    """

    def __init__(
        self,
        session: Session,
        search: SearchPath,
        environ: Mapping[str, str],
        state: str | None = None,
    ) -> None:
        self._state = state
        self._session = session
        self._search = search
        self._environ = environ
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    @asynccontextmanager
    async def ready(
        self, required: RequiredProvider, *, validate: bool = False
    ) -> AsyncIterator[ReadyProvider]:
        """Run a provider with its stored configuration, or an empty one.

        Raises ProviderError, and CodecError if the configuration does not fit the schema.
        """
        found = await self._find(parse_config_address(required.provider))
        async with await Provider.start(found.executable) as client:
            try:
                schemas = await self._schemas(found, required.types, client)
                warnings = await self._configure(required, schemas, client, validate=validate)
                name = f"{found.address} {found.version}"
                types = {
                    key: ResourceType(bytes(text), name) for key, text in schemas.resources.items()
                }
                yield ReadyProvider(found, client, types, warnings)
            except BaseException:
                await client.stop()
                raise

    async def store_config(
        self, state: str, address: ConfigAddress, config: bytes, *, allow_secrets: bool
    ) -> StoredConfig:
        """Check the arguments of a provider against its schema, and store them for refreshes.

        The schema says which arguments are secret. If the provider is not installed, any text may
        be one.
        """
        try:
            secrets, reason = (await self.arguments_of(address)).check(config), "secret"
        except ProviderError as exc:
            if exc.code not in ("provider_not_found", "provider_checksum"):
                raise
            secrets = _texts(msgspec.json.decode(config), "")
            reason = "may be secret (the provider is not installed here)"
        if secrets and not allow_secrets:
            raise KilolockError(
                "invalid_request",
                f'{", ".join(secrets)}: {reason}; use {{"env": "NAME"}} instead of the value, or'
                " --allow-literal-secrets",
            )
        return await self._session.call(
            StoredConfig,
            "configure_provider",
            state=state,
            provider=str(address),
            config=Raw(config),
        )

    async def arguments_of(self, address: ConfigAddress) -> ProviderConfig:
        """Return what checks the arguments of a provider. Raises ProviderError."""
        found = await self._find(address)
        async with await Provider.start(found.executable) as client:
            schemas = await self._schemas(found, [], client)
        return ProviderConfig(bytes(schemas.provider))

    async def _find(self, address: ConfigAddress) -> FoundProvider:
        # In a thread, since the program may have to be hashed.
        return await asyncio.to_thread(self._search.find, str(address.source))

    async def _configure(
        self, required: RequiredProvider, schemas: Schemas, client: Provider, *, validate: bool
    ) -> tuple[Diagnostic, ...]:
        accepted = ProviderConfig(bytes(schemas.provider))
        missing = f"no configuration is stored for {required.provider}; {_CONFIGURE}"
        is_default = parse_config_address(required.provider).is_default
        if not (required.is_configured or is_default or accepted.is_empty):
            # With the arguments of another block, it could look in another region.
            raise ProviderError("provider_unconfigured", missing)
        config = bytes(required.config) if required.is_configured else b"{}"
        try:
            return await client.configure(accepted.build(config, self._environ), validate=validate)
        except CodecError as exc:
            raise CodecError(
                f"the configuration of {required.provider} does not fit: {exc.message};"
                f" {_CONFIGURE}"
            ) from exc
        except ProviderError as exc:
            if required.is_configured or exc.code != "provider_failed":
                raise
            raise ProviderError(exc.code, f"{exc.message} ({missing})", exc.details) from exc

    async def _schemas(self, found: FoundProvider, types: list[str], client: Provider) -> Schemas:
        """Return schemas from the cache, or from the provider if its plugin is new there."""
        async with self._locks[found.hash]:
            cached = await self._session.call(
                list[Schemas],
                "provider_schema",
                source=str(found.address),
                hash=found.hash,
                types=types,
                state=self._state,
            )
            if not cached:
                return await self._fetch_schemas(found, types, client)
        # Older providers register their resource types during this call.
        if types and not msgspec.json.decode(cached[0].provider).get(_CALL_OPTIONAL):
            await client.get_schema()
        return cached[0]

    async def _fetch_schemas(
        self, found: FoundProvider, types: list[str], client: Provider
    ) -> Schemas:
        answer = await client.get_schema()
        identities = await client.identity_schemas()
        resources: dict[str, Raw] = {}
        for name in answer.resource_types:
            schema = msgspec.json.decode(answer.resource(name), type=dict[str, Raw])
            if name in identities:
                schema["identity"] = Raw(identities[name])
            resources[name] = Raw(_encode(schema))
        needed = {name: resources[name] for name in types if name in resources}
        cache = partial(
            self._session.call,
            object,
            "cache_provider_schema",
            source=str(found.address),
            hash=found.hash,
            version=found.version,
            provider=msgspec.json.decode(answer.provider)
            | {_CALL_OPTIONAL: answer.is_call_optional},
        )
        try:
            await cache(resources=resources)
        except KilolockError as exc:
            if exc.code != "forbidden":
                raise
            if self._state is not None:
                await cache(resources=needed, state=self._state)
        return Schemas(Raw(answer.provider), needed)


def _texts(value: Any, path: str) -> list[str]:  # noqa: ANN401
    """Return the paths of texts, but for the names of environment variables."""
    match value:
        case str():
            return [path]
        case {"env": _, **others} if not others:
            return []
        case dict():
            items = [(f"{path}.{name}".removeprefix("."), item) for name, item in value.items()]
        case list():
            items = [(f"{path}[{number}]", item) for number, item in enumerate(value)]
        case _:
            return []
    return [found for inner, item in items for found in _texts(item, inner)]
