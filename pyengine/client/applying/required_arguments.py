"""Tell which arguments of some resource types are required, for turns.py.

The schemas come from the relay's cache (terraform/relay/schemas.py), which the plan has filled for
the large providers. Any other provider is started once for each build, without a configuration.
The server's schemas would not do: only `kl refresh` stores them, and any token could change them.
"""

import logging
from collections.abc import Collection
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.provider_graph import ProviderAddress, without_default_host
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.codec.schema import Attribute
from pyengine.errors import KilolockError

_LOG: Final = logging.getLogger("kilolock.turns")


class Arguments(NamedTuple):
    """Some top-level attributes of a resource type."""

    # The required strings.
    required: frozenset[str]
    # Those that name no parent, because they are secret, or only the provider sets them.
    ignored: frozenset[str]


def read_arguments(
    root: RootModule, kinds: Collection[tuple[str, str]]
) -> dict[tuple[str, str], Arguments]:
    """Return the arguments of some pairs of a provider and a type, if their schemas can be read."""
    if not kinds:
        return {}
    from pyengine.client.terraform.relay import schemas  # gRPC takes time to import

    sources = {provider: _source_of(provider) for provider, _ in kinds}
    found = {}
    try:
        installed = schemas.read_installed(root.binary, root.configuration, set(sources.values()))
        for source, cached in installed:
            for provider, name in kinds:
                if sources[provider] == source and (attributes := cached.attributes(name)):
                    found[provider, name] = _classify(attributes)
    except (KilolockError, OSError, ValueError) as exc:  # the apply then takes more turns
        _LOG.info("no schema: %s", exc)
    return found


def _source_of(provider: str) -> str:
    """Return the source in a provider's address. `show -json` has only the source."""
    address = ProviderAddress.parse(provider)
    return address.source if address else without_default_host(provider)


def _classify(attributes: Collection[Attribute]) -> Arguments:
    return Arguments(
        frozenset(each.name for each in attributes if each.required and each.type == "string"),
        frozenset(
            each.name
            for each in attributes
            if each.sensitive or not (each.required or each.optional)
        ),
    )
