"""Take the arguments of provider blocks from a configuration, for refreshes.

1. Cut the configuration to the provider blocks and what they need.
2. Let the real binary plan a resource with the same arguments for each block. The plan has their
   values, and says which of them are secret.
3. Ask the provider's schema for more secrets, and put variables of the environment in their place.
"""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from operator import getitem
from typing import Any, Final

import msgspec
from msgspec import Struct

from cli.client import Client
from cli.configuration.cut import Scope, cut
from cli.configuration.graph import Configuration
from cli.configuration.items import FallbackError
from cli.configuration.provider_graph import without_default_host
from cli.configuration.providers import ProviderBlock, add_resources
from cli.planning.root_module import RootModule
from cli.planning.rounds import scratch_workplace
from cli.terraform import flags as terraform_flags
from cli.terraform.plan_file import marked
from pyengine.codec import ProviderConfig
from pyengine.errors import KilolockError
from pyengine.provider.address import parse_config_address
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Providers, RequiredProvider, Session

Json = Any
Steps = tuple[str | int, ...]  # to a value, such as ("assume_role", 0, "external_id")

_PLAN_FLAGS: Final = ("-refresh=false", "-lock=false")
_BY_HAND: Final = "to store this block, use -from-json"
_VARIABLE: Final = re.compile(r"\$\{\s*var\s*\.\s*([\w-]+)\s*\}")


def store_blocks(
    root: RootModule,
    use: Callable[[Any], Any],
    state: str,
    flags: Sequence[str],
    search: SearchPath,
) -> dict[str, str | None]:
    """Store the provider blocks of a root module, also those in modules.

    use: runs a coroutine function with a client of the state. flags: variables for Terraform.
    Returns the address of each block, with the reason if it cannot be stored. Raises
    PlanFailedError.
    """

    async def find_sources(client: Client) -> dict[str, str]:
        required = await Session(client).call(
            list[RequiredProvider], "required_providers", state=state
        )
        sources = [source for item in required for source in item.provider.split('"')[1:2]]
        return {without_default_host(source): source for source in sources}

    blocks = _evaluate(root, flags, use(find_sources))

    async def store(client: Client) -> dict[str, str | None]:
        session = Session(client)
        providers = Providers(session, search, os.environ)
        schemas: dict[str, ProviderConfig] = {}
        stored: dict[str, str | None] = {}
        for block in blocks:
            address = parse_config_address(block.address)
            source = str(address.source)
            try:
                if source not in schemas:
                    schemas[source] = await providers.arguments_of(address)
                config = block.config(schemas[source], os.environ)
            except KilolockError as exc:
                stored[block.address] = exc.message
                continue
            await session.call(
                object, "configure_provider", state=state, provider=block.address, config=config
            )
            stored[block.address] = None
        return stored

    return dict(use(store))


class _Change(Struct, frozen=True):
    after: dict[str, Json]
    after_unknown: dict[str, Json]
    after_sensitive: dict[str, Json]


class _Resource(Struct, frozen=True):
    name: str
    change: msgspec.Raw
    index: str | int | None = None


class _Provider(Struct, frozen=True):
    full_name: str
    module_address: str = ""
    alias: str = ""


class _Configuration(Struct, frozen=True):
    provider_config: dict[str, _Provider] = {}  # missing if there is no block


class _Plan(Struct, frozen=True):
    configuration: _Configuration
    resource_changes: list[_Resource] = []


class _Block(Struct, frozen=True):
    """A provider block with its planned values, if Terraform could evaluate it."""

    address: str
    written: ProviderBlock
    planned: _Change | None = None

    def config(self, schema: ProviderConfig, environ: Mapping[str, str]) -> dict[str, Json]:
        """Return the arguments, with the names of variables in place of secrets.

        Raises `invalid_request` if there is none for a secret, or if a value is unknown.
        """
        if self.planned is None:
            raise _refusal(f"{self.written.problem}; {_BY_HAND}")
        for steps in marked(self.planned.after_unknown.get("input")):
            raise _refusal(f"{_show(steps)} is known only after an apply; {_BY_HAND}")
        config: dict[str, Json] = self.planned.after["input"]
        sensitive = marked(self.planned.after_sensitive.get("input"))
        secrets = {steps for steps in sensitive if _find(config, steps) is not None}
        secrets |= set(map(_steps, schema.check(msgspec.json.encode(config))))
        for steps in secrets:
            value, written = _find(config, steps), _find(self.written.arguments, steps)
            variable = _VARIABLE.fullmatch(str(written))
            if not (variable and isinstance(value, str)) or self.address.startswith("module."):
                raise _refusal(f"{_show(steps)} is secret; {_BY_HAND}")
            name = f"TF_VAR_{variable[1]}"
            if environ.get(name) != value:
                raise _refusal(f"{_show(steps)} is secret; set it with {name} in the environment")
            _find(config, steps[:-1])[steps[-1]] = {"env": name}
        schema.check(msgspec.json.encode(config))  # a map, for example, cannot have variables
        return config


def _evaluate(root: RootModule, flags: Sequence[str], sources: Mapping[str, str]) -> list[_Block]:
    """Return the provider blocks with their values.

    sources: how the state names providers, by their names without a default registry.
    """
    plan, written = _plan(root, [*terraform_flags.collect("plan", flags), *_PLAN_FLAGS])
    found = []
    for name, block in written.items():
        provider = plan.configuration.provider_config[block.key]
        source = sources.get(without_default_host(provider.full_name), provider.full_name)
        steps = [provider.module_address, f'provider["{source}"]', provider.alias]
        address = ".".join(filter(None, steps))
        if block.problem:
            found.append(_Block(address, block))
        for resource in plan.resource_changes:
            if resource.name == name:  # with OpenTofu's for_each, there is one for each key
                key = "" if resource.index is None else f'["{resource.index}"]'
                planned = msgspec.json.decode(resource.change, type=_Change)
                found.append(_Block(address + key, block, planned))
    return found


def _plan(root: RootModule, flags: Sequence[str]) -> tuple[_Plan, dict[str, ProviderBlock]]:
    """Plan a resource for each provider block. Return the blocks by the names of the resources."""
    configuration = root.configuration
    scope = Scope(frozenset(), also=frozenset(configuration.nodes("provider")))
    try:
        chosen = cut(configuration, root.statements, scope)
        with scratch_workplace(root, chosen, set(), flags) as (workplace, scratch):
            copy = Configuration(scratch.mirror.root, scratch.data, tofu=root.binary.is_tofu)
            blocks = add_resources(copy)
            workplace.plan()
            return msgspec.json.decode(workplace.show(), type=_Plan), blocks
    except FallbackError as exc:
        raise _refusal(f"{exc}; store each provider block with -from-json") from exc


def _find(value: Json, steps: Steps) -> Json:
    with suppress(LookupError, TypeError):
        return reduce(getitem, steps, value)
    return None


def _steps(path: str) -> Steps:
    return tuple(int(s) if s.isdecimal() else s for s in re.findall(r'[^].["]+', path))


def _show(steps: Steps) -> str:
    return ".".join(map(str, steps))


def _refusal(message: str) -> KilolockError:
    return KilolockError("invalid_request", message)
