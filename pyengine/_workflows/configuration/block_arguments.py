"""Find the arguments that each resource block sets.

A state cannot tell a security group's inline rule from one that was added by hand, so the server
needs these names to judge drift. When in doubt, an argument counts as set.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from functools import lru_cache

import msgspec

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.evaluation import UNKNOWN, Values, arguments
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.json_syntax import JsonElement
from pyengine._workflows.configuration.syntax import NativeElement

# Each argument of a block, with the expressions that can leave it unset: a value that is null, or
# the `for_each` of a dynamic block that is empty. None stands for a use that certainly sets it.
_Uses = dict[str, list[tuple[str, bool] | None]]


def find_block_arguments(configuration: Configuration) -> dict[str, list[str]]:
    """Return the names that each block has, by its address. A literal null sets nothing."""
    return {show(node): sorted(uses) for node, uses in _read(configuration)}


def configured_arguments(configuration: Configuration, node: Node) -> list[str]:
    """Return the names of the arguments and nested blocks in one resource block."""
    return list(_read_directory(configuration.module(node.module)).get(node.key, {}))


def find_set_arguments(
    values: Values, wanted: Mapping[str, AbstractSet[str]], is_certain: Callable[[Node], bool]
) -> dict[str, list[str]]:
    """Return the same, but without the arguments that are unset in every instance of their block.

    Only the `wanted` arguments of each type are evaluated, with the root module's `values`.
    `is_certain` says whether the variables of a block have the values that its applies get.
    """
    assert values.configuration is not None
    found = {}
    for node, uses in _read(values.configuration):
        unset = {
            name
            for name in uses.keys() & wanted.get(node.type, frozenset())
            if _is_unset(values, node, uses[name]) and is_certain(node)
        }
        found[show(node)] = sorted(uses.keys() - unset)
    return found


def _is_unset(root: Values, node: Node, uses: list[tuple[str, bool] | None]) -> bool:
    assert root.configuration is not None
    if None in uses:
        return False
    given = arguments(root.configuration.module(node.module), node.key)
    for module in root.in_module(node.module):
        for instance in module.instances(given):
            for expression, is_dynamic in filter(None, uses):
                value = instance.of(expression)
                if value is UNKNOWN or (bool(value) if is_dynamic else value is not None):
                    return False
    return True


def _read(configuration: Configuration) -> Iterator[tuple[Node, _Uses]]:
    read: dict[ModuleDirectory, dict[str, _Uses]] = {}
    for module in configuration.modules:
        directory = configuration.module(module)
        if directory not in read:
            read[directory] = _read_directory(directory)
        for key, uses in read[directory].items():
            yield Node(module, key), uses


@lru_cache(maxsize=16)
def _read_directory(directory: ModuleDirectory) -> dict[str, _Uses]:
    """Return the uses in each block, together with those in its overrides."""
    blocks: dict[str, _Uses] = {}
    for key, block in directory.resource_blocks():
        uses = blocks.setdefault(key, defaultdict(list))
        if isinstance(block, NativeElement):
            _add_native(uses, block)
        else:
            _add_json(uses, block)
    return blocks


def _add_native(uses: _Uses, block: NativeElement) -> None:
    for member in block.members():
        if not member.is_block:
            if member.expression.strip() != "null":
                uses[member.name].append((member.expression, False))
        elif member.name == "dynamic" and member.labels:
            settings = {setting.name: setting for setting in member.members()}
            for_each = settings.get("for_each")
            uses[member.labels[0]].append((for_each.expression, True) if for_each else None)
        else:
            uses[member.name].append(None)


def _add_json(uses: _Uses, block: JsonElement) -> None:
    for member in block.members():
        value = msgspec.json.decode(member.json)
        if member.name == "dynamic":
            for labelled in value if isinstance(value, list) else [value]:
                for name in labelled if isinstance(labelled, dict) else ():
                    uses[name].append(None)
        elif value is not None:
            uses[member.name].append(None)
