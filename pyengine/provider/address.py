"""Addresses of providers and of their configurations, as states write them."""

import re
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from pyengine.provider.errors import ProviderError

REGISTRIES: Final = ("registry.terraform.io", "registry.opentofu.org")
_PART: Final = re.compile(r"[\w-][\w.:-]*")
_NAME: Final = r"[^\s.\[\]\"\\]+"
_CONFIG_ADDRESS: Final = re.compile(
    rf'(?P<module>(?:module\.{_NAME}\.)*)provider\["(?P<source>[^"]+)"\]'
    rf'(?:\.(?P<alias>{_NAME}(?:\["(?:[^"\\]|\\.)*"\])?))?'
)


class SourceAddress(Struct, frozen=True):
    """The source of a provider, such as `registry.terraform.io/hashicorp/aws`."""

    host: str
    namespace: str
    type: str

    def __str__(self) -> str:
        return f"{self.host}/{self.namespace}/{self.type}"

    @property
    def short(self) -> str:
        """Return the address without a public registry. Both registries count as one."""
        return f"{self.namespace}/{self.type}" if self.host in REGISTRIES else str(self)

    @property
    def is_builtin(self) -> bool:
        """Return whether the provider is part of Terraform and has no plugin."""
        return (self.host, self.namespace) == ("terraform.io", "builtin")

    def same_providers(self) -> list["SourceAddress"]:
        """Return this address, then the provider's address in the other public registry."""
        if self.host not in REGISTRIES:
            return [self]
        return [self, *(replace(self, host=host) for host in REGISTRIES if host != self.host)]


class ConfigAddress(Struct, frozen=True):
    """A provider block: `module.net.provider["registry.terraform.io/hashicorp/aws"].west`.

    OpenTofu's `for_each` adds a key to the alias: `west["eu"]`.
    """

    module: str
    source: SourceAddress
    alias: str | None = None

    @property
    def is_default(self) -> bool:
        """Return whether this is a default configuration, which needs no provider block."""
        return not self.module and self.alias is None

    @property
    def key(self) -> str:
        """Return OpenTofu's key in its brackets, or ""."""
        _, bracket, rest = (self.alias or "").partition("[")
        return bracket + rest

    def __str__(self) -> str:
        alias = f".{self.alias}" if self.alias else ""
        return f'{self.module}provider["{self.source}"]{alias}'


def parse_source(source: str, default_host: str = REGISTRIES[0]) -> SourceAddress:
    """Parse `TYPE`, `NAMESPACE/TYPE` or `HOST/NAMESPACE/TYPE`."""
    parts = source.split("/")
    if len(parts) > 3 or not all(map(_PART.fullmatch, parts)):
        raise ProviderError(
            "invalid_request", f"invalid provider source {source!r}: use [HOST/]NAMESPACE/TYPE"
        )
    host, namespace, type_ = [*[default_host, "hashicorp"][: 3 - len(parts)], *parts]
    return SourceAddress(host, namespace, type_)


def parse_config_address(address: str) -> ConfigAddress:
    """Parse the provider address of a resource in a state."""
    match = _CONFIG_ADDRESS.fullmatch(address)
    if match is None:
        raise ProviderError("invalid_request", f"invalid provider address: {address!r}")
    return ConfigAddress(match["module"], parse_source(match["source"]), match["alias"])


def config_address(source: str, alias: str | None) -> ConfigAddress:
    """Combine a provider source or a complete address with an alias, as users type them."""
    if "provider[" not in source:
        return ConfigAddress("", parse_source(source), alias)
    address = parse_config_address(source)
    if alias is not None and address.alias not in (None, alias):
        raise ProviderError(
            "invalid_request", f"the alias {alias!r} conflicts with the alias in {source}"
        )
    return replace(address, alias=alias or address.alias)
