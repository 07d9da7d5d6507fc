"""Take the arguments of provider blocks from a configuration, for refreshes.

1. Cut the configuration to the provider blocks and their dependencies.
2. Let the real binary plan a resource with the same arguments for each block. The plan has their
   values, and says which of them are secret.
3. To store a block, look up more secrets in the provider's schema, and replace all secrets
   with environment variables.
"""

import os
import re
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import reduce
from operator import getitem
from typing import Any, Final

import msgspec
from msgspec import Struct

from pyengine.client.configuration.cutting.cut import Cut, Scope, cut, values_of_requirements
from pyengine.client.configuration.cutting.providers import add_resources, find_problem
from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import ProviderAddress, without_default_host
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.provider_sources import ComputedSources
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.connections import ServerClient
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import (
    PlanFailedError,
    Workplace,
    scratch_workplace,
)
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.errors import quote_errors
from pyengine.client.terraform.shown_plan import marked
from pyengine.codec import ProviderConfig
from pyengine.errors import KilolockError
from pyengine.provider.address import REGISTRIES, parse_config_address, parse_source
from pyengine.provider.discovery import SearchPath
from pyengine.provider.lockfile import read_lock_file
from pyengine.refresh.providers import Providers, RequiredProvider, Session
from pyengine.refresh.result import ProviderBlock

Json = Any
Module = RootModule | MirroredModule
Steps = tuple[str | int, ...]  # to a value, such as ("assume_role", 0, "external_id")

_PLAN_FLAGS: Final = ("-refresh=false", "-lock=false", "-no-color")
_BY_HAND: Final = "to store this block, use -from-json"
_VARIABLE: Final = re.compile(r"\$\{\s*var\s*\.\s*([\w-]+)\s*\}")


def evaluate_blocks(
    root: Module, providers: Sequence[str], flags: Sequence[str]
) -> dict[str, ProviderBlock]:
    """Return the arguments for some provider addresses of a state, secrets included.

    `flags` has Terraform's -var and -var-file flags. Raises KilolockError if the configuration
    cannot be read.
    """
    found, nodes = find_blocks(root, providers, flags)
    for evaluated in _evaluate(root, sorted(set(nodes.values())), flags):
        config = None if evaluated.problem else msgspec.json.encode(evaluated.values)
        for provider, node in nodes.items():
            key = parse_config_address(provider).key
            fails_all_instances = evaluated.problem and not evaluated.key
            if node == evaluated.node and (evaluated.key == key or fails_all_instances):
                found[provider] = ProviderBlock(config, evaluated.problem, evaluated.defaults)
    return found


def find_blocks(
    root: Module, providers: Sequence[str], flags: Sequence[str]
) -> tuple[dict[str, ProviderBlock], dict[str, Node]]:
    """Return the result for each provider address unless a block gives one, and those blocks."""
    configuration = _readable(root)
    computed = _computed_sources(root, flags)
    addresses = {provider: ProviderAddress.parse(provider) for provider in providers}
    in_state = {address.source for address in addresses.values() if address}
    found: dict[str, ProviderBlock] = {}
    nodes: dict[str, Node] = {}
    for provider, address in addresses.items():
        found[provider] = ProviderBlock(problem="the configuration has no such provider block")
        if address is None:
            continue
        blocks = computed.blocks_of(address)
        with suppress(KeyError):
            items = configuration.providers.blocks_of_state(address)
            blocks += [node for node in items if node.kind == "provider"]
        if len(blocks) > 1:
            found[provider] = ProviderBlock(problem=f"both {' and '.join(map(show, blocks))} match")
        elif blocks:
            nodes[provider] = blocks[0]
        elif doubt := computed.find_doubt(address, in_state):
            found[provider] = ProviderBlock(problem=doubt)
        elif not (address.module or address.alias):
            # Terraform gives a default provider without a block no arguments.
            found[provider] = ProviderBlock(b"{}")
    return found, nodes


def store_blocks(
    root: RootModule,
    use: Callable[[Any], Any],
    state: str,
    flags: Sequence[str],
    search: SearchPath,
) -> dict[str, str | None]:
    """Store the provider blocks of a root module, also those in modules.

    `use` runs a coroutine function with a client of the state, and `flags` has Terraform's -var and
    -var-file flags. Returns the address of each block, with the reason if it cannot be stored.
    """
    blocks = _evaluate(root, _readable(root).nodes("provider"), flags)
    computed = _computed_sources(root, flags)

    async def store(client: ServerClient) -> dict[str, str | None]:
        session = Session(client)
        required = await session.call(list[RequiredProvider], "required_providers", state=state)
        sources = []
        for item in required:
            with suppress(KilolockError):  # a legacy address names no source
                sources.append(str(parse_config_address(item.provider).source))
        sources += read_lock_file(root.directory) or ()
        providers = Providers(session, search, os.environ)
        schemas: dict[str, ProviderConfig] = {}
        stored: dict[str, str | None] = {}
        for block in blocks:
            written = computed.source_of(block.node)
            if written is None:
                stored[show(block.node)] = f"{computed.describe(block.node)}; {_BY_HAND}"
                continue
            name = _address(root, block, written, sources)
            address = parse_config_address(name)
            source = str(address.source)
            try:
                if source not in schemas:
                    schemas[source] = await providers.arguments_of(address)
                config = block.storable(schemas[source], os.environ)
            except KilolockError as exc:
                stored[name] = exc.message
                continue
            await session.call(
                object, "configure_provider", state=state, provider=name, config=config
            )
            stored[name] = None
        return stored

    return dict(use(store))


class _Change(Struct, frozen=True):
    after: dict[str, Json]
    after_unknown: dict[str, Json]
    after_sensitive: dict[str, Json]


class _ResourceChange(Struct, frozen=True):
    name: str
    change: msgspec.Raw
    index: str | int | None = None


class _Plan(Struct, frozen=True):
    """The part of the output of `show -json` that has the evaluated arguments."""

    resource_changes: list[_ResourceChange] = []


class _Evaluated(Struct, frozen=True):
    """A provider block with its values, or the reason why it has none."""

    node: Node
    problem: str = ""
    # The instance key from OpenTofu's `for_each`, in brackets.
    key: str = ""
    # The arguments as Terraform has evaluated them.
    values: dict[str, Json] = {}
    # The arguments as the configuration has them, in Terraform's JSON syntax.
    written: dict[str, Json] = {}
    # The paths to the values that the plan marks as sensitive.
    sensitive: Sequence[Steps] = ()
    # The root variables that the block reads, and that took their default values.
    defaults: Sequence[str] = ()

    def storable(self, schema: ProviderConfig, environ: Mapping[str, str]) -> dict[str, Json]:
        """Return the arguments, with the names of variables in place of secrets.

        Raises `invalid_request` if there is none for a secret, or if a value is unknown.
        """
        if self.problem:
            raise _refusal(f"{self.problem}; {_BY_HAND}")
        config = self.values
        secrets = {steps for steps in self.sensitive if _find(config, steps) is not None}
        secrets |= set(map(_steps, schema.check(msgspec.json.encode(config))))
        for steps in secrets:
            value, written = _find(config, steps), _find(self.written, steps)
            variable = _VARIABLE.fullmatch(str(written))
            # Only a string that comes straight from a root variable can be read from TF_VAR_NAME.
            if not (variable and isinstance(value, str)) or self.node.module:
                raise _refusal(f"{_show(steps)} is secret; {_BY_HAND}")
            name = f"TF_VAR_{variable[1]}"
            if environ.get(name) != value:
                raise _refusal(f"{_show(steps)} is secret; set it with {name} in the environment")
            _find(config, steps[:-1])[steps[-1]] = {"env": name}
        schema.check(msgspec.json.encode(config))  # a map, for example, cannot have variables
        return config


def _readable(root: Module) -> Configuration:
    """Return the configuration. A file that cannot be read may hide a provider block."""
    if unreadable := root.configuration.unreadable:
        raise _refusal(f"{unreadable[0]} cannot be read")
    if not root.configuration.module("").files:
        raise KilolockError("invalid_configuration", "the directory has no configuration files")
    return root.configuration


def _computed_sources(root: Module, flags: Sequence[str]) -> ComputedSources:
    return ComputedSources(root.configuration, terraform_flags.collect("plan", flags))


def _address(root: RootModule, block: _Evaluated, source: str, sources: Sequence[str]) -> str:
    """Return the provider address of a block with a source.

    The registry is taken from `sources`, which are those of the state and the lock file. If none of
    them matches, the binary's default registry applies.
    """
    full = str(parse_source(source, REGISTRIES[root.binary.is_tofu]))
    full = next((known for known in sources if without_default_host(known) == source), full)
    alias = ".".join(block.node.key.split(".")[2:])
    return f"{ProviderAddress(block.node.module, full, alias)}{block.key}"


def _evaluate(root: Module, nodes: Sequence[Node], flags: Sequence[str]) -> list[_Evaluated]:
    """Return the values of provider blocks. A block that fails does not stop the others."""
    found, planned = [], []
    for node in nodes:
        if problem := find_problem(root.configuration, node):
            given = Variables(root.directory, terraform_flags.collect("plan", flags)).texts
            defaults = _defaults(root.configuration, node, given)
            found.append(_Evaluated(node, problem, defaults=defaults))
        elif root.configuration.providers.is_empty(node):
            found.append(_Evaluated(node))
        else:
            planned.append(node)
    try:
        return found + (_plan(root, planned, flags) if planned else [])
    except (PlanFailedError, FallbackError) as exc:
        if len(planned) > 1:
            for node in planned:  # plan each block alone, to find those that fail
                found += _evaluate(root, [node], flags)
            return found
        text = exc.output.decode(errors="replace") if isinstance(exc, PlanFailedError) else str(exc)
        problem = quote_errors(text)
        return [*found, _Evaluated(planned[0], problem or f"{root.binary.name} plan failed")]


def _plan(root: Module, nodes: Sequence[Node], flags: Sequence[str]) -> list[_Evaluated]:
    """Plan a resource for each provider block. Raises FallbackError and PlanFailedError."""
    configuration = root.configuration
    scope = Scope(frozenset(), also=frozenset(nodes), only_evaluates=True)
    chosen, flags = cut_with_flags(root, scope, flags)
    # A block that reads a resource gets the values in the state, not the planned ones.
    pinned = {node for node in chosen.keep if node.kind == "resource"}
    named = {f"kl_provider_{number}": node for number, node in enumerate(nodes)}

    def add_blocks(scratch: Scratch) -> dict[str, dict[str, Json]]:
        copy = Configuration(scratch.shadow.root, scratch.data, tofu=root.binary.is_tofu)
        return add_resources(copy, named)

    if isinstance(root, MirroredModule):
        with root.scratch(chosen, pinned) as scratch:
            written = add_blocks(scratch)
            plan = msgspec.json.decode(root.plan(scratch, flags), type=_Plan)
    else:
        with scratch_workplace(root, chosen, pinned, flags) as (workplace, scratch):
            written = add_blocks(scratch)
            plan = _plan_and_erase(root, workplace)
    given = Variables(root.directory, flags).texts
    evaluated = []
    for resource in plan.resource_changes:
        if node := named.get(resource.name):
            defaults = _defaults(configuration, node, given)
            evaluated.append(_read_change(node, resource, written[resource.name], defaults))
    return evaluated


def cut_with_flags(root: Module, scope: Scope, flags: Sequence[str]) -> tuple[Cut, list[str]]:
    """Return a cut, and the flags for a plan of it that reads no resource. Raises FallbackError."""
    configuration = root.configuration
    chosen = cut(configuration, root.statements, scope)
    # An unused variable is removed, not given a value: if it is used after all, the plan fails.
    declared = set(configuration.root("var"))
    required = values_of_requirements(configuration, chosen.unused_providers)
    unused = declared - configuration.closure((chosen.keep - declared) | required)
    chosen = replace(chosen, keep=chosen.keep - unused)
    return chosen, [*_variable_flags(flags, unused), *_PLAN_FLAGS]


def _variable_flags(flags: Sequence[str], removed: set[Node]) -> list[str]:
    """Return the flags that set variables. Terraform would refuse -var for a removed one."""
    found = []
    for flag in terraform_flags.collect("plan", flags):
        if flag.startswith("-var-file="):
            found.append(flag)
        elif flag.startswith("-var="):
            variable = Node("", f"var.{flag.split('=')[1]}")
            if variable not in removed:
                found.append(flag)
    return found


def _plan_and_erase(root: RootModule, workplace: Workplace) -> _Plan:
    """Return the plan. Its files have secrets, so they are deleted even if the run stays."""
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        try:
            workplace.plan()
        finally:
            if root.binary.interrupts:  # Terraform may have finished regardless, or said nothing
                raise KeyboardInterrupt
        return msgspec.json.decode(workplace.show(), type=_Plan)
    finally:
        for path in set(workplace.run.directory.iterdir()) - {workplace.run.lock}:
            path.unlink()
        signal.signal(signal.SIGTERM, before)


def _defaults(configuration: Configuration, block: Node, given: Mapping[str, object]) -> list[str]:
    """Return the root variables that a block depends on, and that were given no value."""
    return sorted(
        node.key
        for node in configuration.closure([block], guesses=False)
        if node.kind == "var" and not node.module and node.name not in given
    )


def _read_change(
    node: Node, resource: _ResourceChange, written: dict[str, Json], defaults: Sequence[str]
) -> _Evaluated:
    change = msgspec.json.decode(resource.change, type=_Change)
    key = "" if resource.index is None else msgspec.json.encode([resource.index]).decode()
    for steps in marked(change.after_unknown.get("input")):
        return _Evaluated(node, f"{_show(steps)} is known only after an apply", key)
    sensitive = list(marked(change.after_sensitive.get("input")))
    return _Evaluated(node, "", key, change.after["input"], written, sensitive, defaults)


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
