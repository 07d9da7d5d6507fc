"""Tell which unknown values of a change the configuration sets.

A plan has one marker for two things: an expression whose value is unknown, and an attribute that
the provider will choose. Only the first stops a mandatory policy. When in doubt, a value is set.

A plan's JSON has the references of each expression, but lacks local values and `dynamic` blocks.
So a check also reads the root module's files, if it finds them. Nothing in the JSON tells a
`dynamic` block whose `for_each` is unknown from an unset block that the provider fills in.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from pyengine._workflows.configuration.addresses import show
from pyengine._workflows.configuration.block_arguments import (
    configured_arguments,
    find_set_arguments,
)
from pyengine._workflows.configuration.evaluation import Values
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.policies.plan_json import (
    ConfiguredModule,
    Json,
    Path,
    PlanJson,
    ResourceBlock,
    ResourceChange,
    decode_values,
    true_paths,
)
from pyengine.instance_keys import without_keys

# The attributes into which a provider merges an argument and its own defaults.
_MERGED: Final = {"tags_all": "tags", "effective_labels": "labels", "terraform_labels": "labels"}
# Providers refuse an argument together with its alternative, as they do `name` with `name_prefix`.
_ALTERNATIVES: Final = {"cidr_block": "ipv4_netmask_length"}


@dataclass(frozen=True)
class _Block:
    """A resource block, with the references to its module's variables that are null."""

    resource: ResourceBlock
    null_variables: frozenset[str]


class Blocks:
    """The resource blocks of a plan."""

    def __init__(self, plan: PlanJson, configuration: Configuration | None) -> None:
        module = plan.configuration.root_module
        nulls = {name for name, given in plan.variables.items() if given.get("value") is None}
        self._blocks = dict(_find_blocks(module, "", nulls))
        self._in_files = _read_files(plan, configuration) if configuration else {}

    def of(self, resource: ResourceChange) -> ResourceBlock | None:
        """Return the block of an object, if the plan has it."""
        block = self._blocks.get(without_keys(resource.address))
        return block.resource if block else None

    def find_configured(self, resource: ResourceChange, unknown: list[Path]) -> list[Path]:
        """Return those unknown paths of a change that the configuration sets."""
        address = without_keys(resource.address)
        block = self._blocks.get(address)
        if block is None:
            return unknown
        given = block.resource.expressions or {}
        expressions = {name: decode_values(raw) for name, raw in given.items()}
        after = decode_values(resource.change.after) or {}
        in_files = self._in_files.get(address, {})

        def is_configured(path: Path) -> bool:
            name = str(path[0])
            if source := _MERGED.get(name):
                return bool(after.get(source)) or any(other[0] == source for other in unknown)
            if after.get(_ALTERNATIVES.get(name, f"{name}_prefix")) or in_files.get(name) is False:
                return False
            if (resource.type, name) == ("kubernetes_manifest", "object"):  # the live object
                return False
            is_dynamic = name in in_files and name not in expressions
            return is_dynamic or _is_set(block, expressions, resource.change.after_unknown, path)

        return list(filter(is_configured, unknown))


def has_blocks_of(configuration: Configuration, plan: PlanJson) -> bool:
    """Return whether a configuration has all resource blocks of a plan."""
    planned = {
        address
        for address, block in _find_blocks(plan.configuration.root_module, "", set())
        if not block.resource.address.startswith(("data.", "ephemeral."))
    }
    return bool(planned) and planned <= set(map(show, configuration.nodes("resource")))


def _is_set(block: _Block, body: Mapping[str, Json], unknown: Json, path: Path) -> bool:
    """Return whether the expressions of a body set a path. `unknown` is its `after_unknown`."""
    name, rest = path[0], path[1:]
    expression = body.get(str(name))
    if expression is None:
        return bool(rest)  # a nested block without expressions is dynamic
    if isinstance(expression, list):
        # More elements than blocks come from a dynamic block. The order of a set is not the file's.
        if len(rest) < 2 or len(unknown[name]) > len(expression):
            return True
        return any(_is_set(block, each, unknown[name][rest[0]], rest[1:]) for each in expression)
    if "constant_value" in expression:
        return False
    # An expression without references, such as timestamp(), can be unknown too.
    references = expression.get("references", [])
    return len(references) != 1 or references[0] not in block.null_variables


def _find_blocks(
    module: ConfiguredModule, prefix: str, nulls: set[str]
) -> Iterator[tuple[str, _Block]]:
    """Yield each resource block with its address. `nulls` names the variables that are null."""
    null_variables = frozenset(f"var.{name}" for name in nulls)
    for block in module.resources:
        yield prefix + block.address, _Block(block, null_variables)

    null_expressions = [{"constant_value": None}, *({"references": [v]} for v in null_variables)]
    for name, call in module.module_calls.items():
        inner_nulls = {
            variable
            for variable, declared in call.module.variables.items()
            if call.expressions.get(variable, {"constant_value": declared.default})
            in null_expressions
        }
        yield from _find_blocks(call.module, f"{prefix}module.{name}.", inner_nulls)


def _read_files(plan: PlanJson, configuration: Configuration) -> dict[str, dict[str, bool]]:
    """Return the arguments and nested blocks of each block, and whether each may have a value."""
    wanted = defaultdict(set)
    for resource in plan.resource_changes:
        for path in filter(None, true_paths(resource.change.after_unknown)):
            wanted[resource.type].add(str(path[0]))
    if not wanted:
        return {}
    variables = {f"var.{name}": given.get("value") for name, given in plan.variables.items()}
    values = Values(configuration, Variables(configuration.directory, []), given=variables)
    with_value = find_set_arguments(values, wanted, lambda _: True)
    return {
        show(node): {
            name: name in with_value[show(node)]
            for name in configured_arguments(configuration, node)
        }
        for node in configuration.nodes("resource")
    }
