"""Tell which unknown values of a change the configuration sets.

A plan has one marker for two things: an expression whose value is unknown, and an attribute that
the provider will choose. Only the first stops a mandatory policy. When in doubt, a value is set.

A plan's JSON lists the arguments of each block, but lacks local values and `dynamic` blocks. So a
check also reads the root module's files. Without them, every listed argument counts as set, and so
does every collection, which may be a `dynamic` block whose `for_each` is unknown.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from pyengine.client.configuration.graph.bodies import all_members, is_dynamic, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import node_of, show
from pyengine.client.configuration.values.block_arguments import (
    configured_arguments,
    find_set_arguments,
)
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.policies.origins import Origins
from pyengine.client.policies.plan_json import (
    ConfiguredModule,
    Json,
    Path,
    PlanJson,
    ResourceBlock,
    ResourceChange,
    decode_values,
    true_paths,
)
from pyengine.text.instance_keys import without_keys

# The attributes into which a provider merges an argument and its own defaults.
_MERGED: Final = {"tags_all": "tags", "effective_labels": "labels", "terraform_labels": "labels"}
# Providers refuse an argument together with its alternative, as they do `name` with `name_prefix`.
_ALTERNATIVES: Final = {"cidr_block": "ipv4_netmask_length"}
SECURITY_GROUPS: Final = ("aws_security_group", "aws_default_security_group")
# These are unknown for every new object, and no block has their names.
_IDENTIFIERS: Final = (("id",), ("arn",))
_NO_FILES: Final = (
    "A plan's JSON does not show where it comes from. Run kl check in the initialized root module,"
    " or put the plan's file there"
)


class Blocks:
    """The resource blocks of a plan."""

    def __init__(self, plan: PlanJson, configuration: Configuration | None) -> None:
        self._blocks = dict(_find_blocks(plan.configuration.root_module, ""))
        self._configuration = configuration
        self._in_files = _read_files(plan, configuration) if configuration else {}
        self._origins = Origins(plan, configuration) if configuration else None

    def of(self, resource: ResourceChange) -> ResourceBlock | None:
        """Return the block of an object, if the plan has it."""
        return self._blocks.get(without_keys(resource.address))

    def find_configured(self, resource: ResourceChange, unknown: list[Path]) -> list[Path]:
        """Return those unknown paths of a change that the configuration sets."""
        block = self.of(resource)
        if block is None:
            return [path for path in unknown if path not in _IDENTIFIERS]
        expressions = {name: decode_values(raw) for name, raw in (block.expressions or {}).items()}
        after = decode_values(resource.change.after) or {}
        in_files = self._in_files.get(without_keys(resource.address), {})

        def is_configured(path: Path) -> bool:
            name = str(path[0])
            if source := _MERGED.get(name):
                return bool(after.get(source)) or any(other[0] == source for other in unknown)
            if after.get(_ALTERNATIVES.get(name, f"{name}_prefix")) or in_files.get(name) is False:
                return False
            if (resource.type, name) == ("kubernetes_manifest", "object"):  # the live object
                return False
            is_listed = _is_set(expressions, resource.change.after_unknown, path)
            return is_listed or self._may_be_dynamic(resource, path)

        return list(filter(is_configured, unknown))

    def find_new_ids(self, resource: ResourceChange, configured: list[Path]) -> list[Path]:
        """Return the paths whose values only identify objects that the plan creates."""
        block, origins = node_of(resource.address), self._origins
        return [path for path in configured if origins and origins.is_new_id(block, path)]

    def advise(self, resource: ResourceChange, paths: list[Path]) -> dict[str, str]:
        """Return how to make some unknown values known, by their top-level attribute."""
        advice = {}
        for name, *rest in paths:
            path = (_MERGED.get(str(name), name), *rest)
            block, origins = node_of(resource.address), self._origins
            advice[str(name)] = origins.advise(block, path) if origins else _NO_FILES
        return advice

    def _may_be_dynamic(self, resource: ResourceChange, path: Path) -> bool:
        """Return whether a `dynamic` block may set a path that the plan's JSON has no block for."""
        if self._configuration and without_keys(resource.address) in self._in_files:
            body = read_body(self._configuration, node_of(resource.address))
            members = all_members({name: body[name] for name in body if name == path[0]})
            return any(name in path and is_dynamic(member) for name, member in members)

        if resource.type in SECURITY_GROUPS:  # the JSON does show its dynamic rules
            return False
        marks = resource.change.after_sensitive
        if marks is None:
            return path not in _IDENTIFIERS
        for step in path:  # the marks have every collection, but no scalar unless it is sensitive
            if isinstance(marks, dict):
                marks = marks.get(step, False)
            elif isinstance(marks, list) and isinstance(step, int) and step < len(marks):
                marks = marks[step]
        return marks is not False


def has_blocks_of(configuration: Configuration, plan: PlanJson) -> bool:
    """Return whether a configuration has all resource blocks of a plan."""
    planned = {
        address
        for address, block in _find_blocks(plan.configuration.root_module, "")
        if not block.address.startswith(("data.", "ephemeral."))
    }
    return bool(planned) and planned <= set(map(show, configuration.nodes("resource")))


def _is_set(body: Mapping[str, Json], unknown: Json, path: Path) -> bool:
    """Return whether the expressions of a body set a path. `unknown` is its `after_unknown`."""
    name, rest = path[0], path[1:]
    expression = body.get(str(name))
    if expression is None:
        return bool(rest)  # a nested block without expressions is dynamic
    if isinstance(expression, list):
        # More elements than blocks come from a dynamic block. The order of a set is not the file's.
        if len(rest) < 2 or len(unknown[name]) > len(expression):
            return True
        return any(_is_set(each, unknown[name][rest[0]], rest[1:]) for each in expression)
    return "constant_value" not in expression


def _find_blocks(module: ConfiguredModule, prefix: str) -> Iterator[tuple[str, ResourceBlock]]:
    """Yield each resource block with its address."""
    for block in module.resources:
        yield prefix + block.address, block
    for name, call in module.module_calls.items():
        yield from _find_blocks(call.module, f"{prefix}module.{name}.")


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
