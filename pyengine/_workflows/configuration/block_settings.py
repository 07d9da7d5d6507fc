"""Find which parts of its value a resource block sets, at any depth.

A provider computes the other parts, such as `uid` in a Kubernetes `metadata` block. So such a part
can be unknown in a plan, and still hide no edit. When in doubt, a part counts as set and computed.
"""

import re
from collections import defaultdict
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

import msgspec

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.syntax import NativeElement

# A call, a template or a condition.
_COMPUTES: Final = re.compile(r"[(?]|[$%]\{")
_PLAIN_KEY: Final = re.compile(r"[A-Za-z_][\w-]*")


@dataclass
class Setting:
    """All that sets one argument, or the nested blocks of one type."""

    # An expression sets the whole value.
    is_expression: bool = False
    # That expression does more than refer to other values.
    computes: bool = False
    # The settings in a nested block, or in an object whose keys are written out.
    members: defaultdict[str, "Setting"] = field(default_factory=lambda: defaultdict(Setting))

    @property
    def computes_any_part(self) -> bool:
        """Return whether an expression at any depth does more than refer to other values."""
        return self.computes or any(member.computes_any_part for member in self.members.values())

    def add_expression(self, *, computes: bool) -> None:
        """Record an expression for the whole value."""
        self.is_expression = True
        self.computes = self.computes or computes


def read_settings(configuration: Configuration, node: Node) -> dict[str, Setting]:
    """Return the settings of one resource block with its overrides, by name."""
    blocks = _read_directory(configuration.module(node.module))
    return dict(blocks[node.key].members) if node.key in blocks else {}


@lru_cache(maxsize=16)
def _read_directory(directory: ModuleDirectory) -> dict[str, Setting]:
    blocks: defaultdict[str, Setting] = defaultdict(Setting)
    for key, block in directory.resource_blocks():
        setting = blocks[key]
        if isinstance(block, NativeElement):
            _add_native(setting, block, is_dynamic=False)
        else:
            _add_json(setting, msgspec.json.decode(block.json))
    return dict(blocks)


def _add_native(setting: Setting, outer: NativeElement, *, is_dynamic: bool) -> None:
    """Add the members of a block or an object. A dynamic block may compute any of its values."""
    for member in outer.members():
        if member.is_block and member.name == "dynamic" and member.labels:
            nested = setting.members[member.labels[0]]
            nested.members["for_each"].add_expression(computes=True)
            for content in (each for each in member.members() if each.is_block):
                _add_native(nested, content, is_dynamic=True)
        elif member.is_block or _has_plain_keys(member):
            _add_native(setting.members[member.name], member, is_dynamic=is_dynamic)
        elif member.expression.strip() != "null":
            computes = is_dynamic or bool(_COMPUTES.search(member.expression))
            setting.members[member.name].add_expression(computes=computes)


def _has_plain_keys(argument: NativeElement) -> bool:
    """Return whether a value is an object, and no expression computes any of its keys."""
    members = argument.members()
    is_object = bool(members) and argument.expression.rstrip().endswith("}")
    return is_object and all(_PLAIN_KEY.fullmatch(member.name) for member in members)


def _add_json(setting: Setting, value: object) -> None:
    """Add a JSON value. A list of objects stands for blocks."""
    if isinstance(value, list):
        for element in value:
            _add_json(setting, element)
    elif isinstance(value, dict) and all(map(_PLAIN_KEY.fullmatch, value.keys() - {"//"})):
        for name, member in value.items():
            if name == "dynamic":
                _add_json_dynamic(setting, member)
            else:
                _add_json(setting.members[name], member)
    elif value is not None:
        setting.add_expression(computes=True)


def _add_json_dynamic(setting: Setting, blocks: object) -> None:
    setting.members["dynamic"].add_expression(computes=True)  # it may also be a key of a map
    for labelled in blocks if isinstance(blocks, list) else [blocks]:
        for name in labelled if isinstance(labelled, dict) else ():
            setting.members[name].add_expression(computes=True)
