"""Tell whether a provider's arguments name its server, or leave that to the environment.

They name it if they set an argument that the schema names like an address. A provider without such
an argument, as those of the large clouds, has no other server to choose.
sql/functions/refresh/unnamed_servers.sql has the rule that needs this.
"""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from pyengine.codec.schema import NestedType, SchemaBlock
from pyengine.provider.address import parse_config_address

# The names that lead to an argument, through nested blocks and attributes.
_Path = tuple[str, ...]

# The context of a kubeconfig names a server. Its path does not: the current context changes.
_ADDRESS: Final = (
    "(?:ur[il]|host(?:name)?|addr(?:ess)?|endpoint|server|config_context)(?:e?s)?|^(?:sub)?domain"
)
_MAIN_ADDRESS: Final = re.compile(_ADDRESS)
_ANY_ADDRESS: Final = re.compile(f"(?:^|_)(?:{_ADDRESS})$")
# An argument or a block that is about another service than the one with the objects.
_OTHER_SERVICE: Final = re.compile(
    "(?:^|_)(?:proxy|metadata|msi|oidc|oauth|token|login|custom|regional|registry|registries)(?:_|$)"
)
# The arguments that choose among the tenants of one server, by the provider's type.
_TENANT_ARGUMENTS: Final = {"github": [("owner",), ("organization",)]}


def leaves_server_to_environment(provider: str, schema: SchemaBlock, config: bytes) -> bool:
    """Return that for a provider address, and the JSON of its block or stored configuration."""
    tenants = _TENANT_ARGUMENTS.get(parse_config_address(provider).source.type)
    paths = tenants or _address_arguments(schema)
    arguments = msgspec.json.decode(config)
    return bool(paths) and not any(_sets(arguments, path) for path in paths)


def _address_arguments(schema: SchemaBlock) -> list[_Path]:
    """Return the arguments for the server. Beside a `url`, an `oncall_url` is not one of them."""
    paths = [path for path in _arguments(schema) if _ANY_ADDRESS.search(path[-1])]
    paths = [path for path in paths if not any(map(_OTHER_SERVICE.search, path))]
    return [path for path in paths if _MAIN_ADDRESS.fullmatch(path[-1])] or paths


def _arguments(schema: SchemaBlock | NestedType, parent: _Path = ()) -> Iterator[_Path]:
    for attribute in schema.attributes:
        if attribute.nested_type:
            yield from _arguments(attribute.nested_type, (*parent, attribute.name))
        elif attribute.type not in ("bool", "number"):
            yield (*parent, attribute.name)
    if isinstance(schema, SchemaBlock):
        for nested in schema.block_types:
            yield from _arguments(nested.block, (*parent, nested.type_name))


def _sets(value: object, path: _Path) -> bool:
    """Return whether a value has a string at a path. {"env": "NAME"} stands for a variable."""
    if isinstance(value, list):
        return any(_sets(element, path) for element in value)
    if not path:
        return isinstance(value, str) and bool(value)
    return isinstance(value, dict) and _sets(value.get(path[0]), path[1:])
