"""The schema responses of a plugin: cached in the user's cache directory, and cut to some types.

Loading the schema of a large provider is a fixed cost of every plan. The relay stands between
Terraform and the plugin, and serves a cached schema with only the types that the configuration or
the state names. If Terraform then fails over a `missing` type, kl repeats the run without the
relay.

The database also stores provider schemas. Any token could have written those, so they are never
used here.
"""

import asyncio
import hashlib
import re
import zlib
from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec import Struct

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.client.terraform.relay.plugins import Plugin, find_plugins
from pyengine.codec.schema import Attribute, Schema, SchemaBlock
from pyengine.provider.client import Provider
from pyengine.provider.discovery import user_cache
from pyengine.provider.lockfile import write_cache_file
from pyengine.provider.process import ProviderProcess
from pyengine.provider.proto import tfplugin_pb2 as tfplugin
from pyengine.provider.schemas import schema_json
from pyengine.provider.turns import taking_turns

_FORMAT: Final = 1  # of the cache
_MOST_FILES: Final = 24  # of up to 10 MB each
_POLL_SECONDS: Final = 0.1
_SWITCH: Final = re.compile(r"(?i)true|false|yes|no|on|off|[01tf]")
_INVALID_TYPE: Final = re.compile(rb"Invalid (resource|data|ephemeral|action|list)")
# The warnings before an error. That of a deprecated type names its successor, which may be cut.
_WARNINGS: Final = re.compile(rb"(?s)Warning: .*?(?=Error: )")
_MAPS: Final = (
    "resource_schemas",
    "data_source_schemas",
    "ephemeral_resource_schemas",
    "list_resource_schemas",
    "action_schemas",
)


class _Cached(Struct, frozen=True, array_like=True):
    """The content of a cache file, after its checksum."""

    # The version of the plugin protocol.
    protocol: int
    # The encoded responses. `identities` is None if the provider does not have that call.
    schema: bytes
    identities: bytes | None


class PluginSchemas:
    """A plugin's responses to the schema and identity schema calls."""

    def __init__(self, cached: _Cached) -> None:
        self.protocol = cached.protocol
        self._schema: Any = tfplugin.GetProviderSchema.Response.FromString(cached.schema)
        self._maps = [getattr(self._schema, name) for name in _MAPS]
        self._identities: Any = None
        if cached.identities is not None:
            response = tfplugin.GetResourceIdentitySchemas.Response
            self._identities = response.FromString(cached.identities)
            self._maps.append(self._identities.identity_schemas)
        self._removed: set[str] = set()
        prefixes = {re.escape(name.partition("_")[0]) for each in self._maps for name in each}
        # Matches the words that may be types of this provider, such as "aws_vpc".
        self._type = re.compile(rf"(?:{'|'.join(prefixes) or '(?!)'})(?:_\w+)?".encode())

    @property
    def is_call_optional(self) -> bool:
        """Return whether a process works without a preceding schema call."""
        return bool(self._schema.server_capabilities.get_provider_schema_optional)

    def attributes(self, resource_type: str) -> list[Attribute]:
        """Return the top-level attributes of a resource type, or none if the plugin lacks it."""
        message = self._schema.resource_schemas.get(resource_type)
        if message is None:
            return []
        return self._block_of(tfplugin.Schema.FromString(message)).attributes

    def provider_block(self) -> SchemaBlock:
        """Return the arguments of the provider itself."""
        return self._block_of(self._schema.provider)

    def cut(self, texts: Iterable[bytes]) -> None:
        """Remove the types that no text names. Functions and unknown protobuf fields stay.

        `texts` has the configuration files, and the state or the names of its types.
        """
        named = {name for text in texts for name in self._names(text)}
        for types in self._maps:
            for name in set(types) - named:
                del types[name]
                self._removed.add(name)

    def missing(self, errors: bytes) -> list[str]:
        """Return the types in Terraform's errors that were cut, or that may be misspelt.

        For a misspelt type, Terraform suggests a name from the whole schema.
        """
        names = self._names(_WARNINGS.sub(b"", errors))
        if not _INVALID_TYPE.search(errors):
            return sorted(names & self._removed)
        served = set().union(*self._maps)
        return sorted(name for name in names - served if "_" in name)

    def responses(self) -> dict[str, bytes]:
        """Return the encoded responses by the name of their call."""
        name = "GetSchema" if self.protocol == 5 else "GetProviderSchema"
        found = {name: self._schema.SerializeToString()}
        if self._identities is not None:
            found["GetResourceIdentitySchemas"] = self._identities.SerializeToString()
        return found

    def _block_of(self, schema: object) -> SchemaBlock:
        return msgspec.json.decode(schema_json(schema, self.protocol), type=Schema).block

    def _names(self, text: bytes) -> set[str]:
        return {name.decode() for name in set(self._type.findall(text))}


def read_installed(
    binary: TerraformBinary, configuration: Configuration, sources: Container[str]
) -> Iterator[tuple[str, PluginSchemas]]:
    """Yield some providers of a root module with their schemas. Start those that are not cached.

    Raises KilolockError, OSError and ValueError.
    """
    environ = binary.environment()
    for plugin in find_plugins(binary, binary.directory, lambda: configuration, sources):
        found = read_cached(plugin, environ)
        found = found or asyncio.run(fetch(plugin, binary.directory, environ))
        yield without_default_host(plugin.source), found


def read_cached(plugin: Plugin, environ: Mapping[str, str]) -> PluginSchemas | None:
    """Return the cached schemas, or None if the file is missing or corrupt."""
    path = _path(plugin, environ)
    with suppress(OSError, msgspec.DecodeError):
        content = memoryview(path.read_bytes())
        if content[:4] == _checksum(content[4:]):
            cached = msgspec.msgpack.decode(content[4:], type=_Cached)
            with suppress(OSError):
                path.touch()  # the file that was used longest ago is removed first
            return PluginSchemas(cached)
    return None


async def fetch(plugin: Plugin, directory: Path, environ: Mapping[str, str]) -> PluginSchemas:
    """Request the plugin's schemas, unless another process does. Raises ProviderError."""
    with ExitStack() as lock:
        while True:
            try:
                lock.enter_context(taking_turns(_path(plugin, environ).parent, wait=False))
                break
            except BlockingIOError:  # a blocking wait could not be cancelled
                await asyncio.sleep(_POLL_SECONDS)
        return read_cached(plugin, environ) or await _request(plugin, directory, environ)


async def _request(plugin: Plugin, directory: Path, environ: Mapping[str, str]) -> PluginSchemas:
    process = await ProviderProcess.start(plugin.executable, directory, environ)
    async with Provider(process) as provider:
        schema, identities = await provider.schema_responses()
        cached = _Cached(provider.protocol, schema, identities)
    content = msgspec.msgpack.encode(cached)
    write_cache_file(_path(plugin, environ), _checksum(content) + content, _MOST_FILES)
    return PluginSchemas(cached)


def _path(plugin: Plugin, environ: Mapping[str, str]) -> Path:
    """Return the cache file for a plugin in an environment.

    A schema can depend on whether a variable is set, and on a value such as "true" or "off". Other
    values are left out of the key: they may be credentials, which change in each run.
    """
    shape = sorted(
        (name, value if _SWITCH.fullmatch(value) else bool(value))
        for name, value in environ.items()
        if re.match(plugin.variables, name)
    )
    key = hashlib.sha256(repr((_FORMAT, plugin.hash, shape)).encode()).hexdigest()
    return user_cache() / "schemas" / key


def _checksum(content: bytes | memoryview) -> bytes:
    return zlib.crc32(content).to_bytes(4)
