"""Find the write-only arguments that a plan sets.

A plan has null in their place, and no schema that would mark them. So an argument counts as
write-only if its name ends with `_wo`, as is the convention, or if a new object has null for it
although its expression has a value. free_inputs.py also finds those with an ephemeral value.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import Final

from pyengine._workflows.configuration.addresses import Node, node_of, show
from pyengine._workflows.configuration.evaluation import UNKNOWN, Values
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.syntax import NativeFile
from pyengine._workflows.configuration.value_flow import item_texts, native_texts
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.policies.plan_json import Change, PlanJson, decode_values

# At any depth of a block, in native or JSON syntax.
_CONVENTIONAL: Final = re.compile(rb'\b(\w+_wo)"?\s*[=:{]')


def find_written(plan: PlanJson) -> dict[Node, list[Change]]:
    """Return the creations and updates of each block. Only those send write-only arguments."""
    written = defaultdict(list)
    for resource in plan.resource_changes:
        if resource.mode == "managed" and {"create", "update"} & set(resource.change.actions):
            written[node_of(resource.address)].append(resource.change)
    return written


def find_write_only(
    configuration: Configuration, variables: Variables, written: Mapping[Node, Sequence[Change]]
) -> Iterator[str]:
    """Yield names such as `aws_db_instance.main.password_wo`."""
    root = Values(configuration, variables)
    instances_of = cache(lambda module: list(root.in_module(module)))
    for block, changes in written.items():
        if block in configuration:
            names = _find_in_block(configuration, block, changes, instances_of(block.module))
            yield from (f"{show(block)}.{name}" for name in names)


def _find_in_block(
    configuration: Configuration, block: Node, changes: Sequence[Change], modules: Sequence[Values]
) -> set[str]:
    """`modules` has the values in each instance of the block's module."""
    files = [NativeFile(text + b"\n") for text in native_texts(configuration, block)]
    texts = [file.text for file in files] or item_texts(configuration, block)
    names = {name.decode() for name in _CONVENTIONAL.findall(b"\n".join(texts))}

    members = (member for file in files for member in file.elements()[0].members())
    expressions = {member.name: member.expression for member in members if not member.is_block}
    is_new = all("create" in change.actions for change in changes)
    for name in _null_attributes(changes) & expressions.keys():
        if is_new or name in names:
            values = [module.of(expressions[name]) for module in modules]
            if all(value is None for value in values):
                names.discard(name)
            elif all(value and value is not UNKNOWN for value in values):
                names.add(name)
    return names


def _null_attributes(changes: Sequence[Change]) -> set[str]:
    """Return the attributes that are null in all these planned objects."""
    objects = (decode_values(change.after) or {} for change in changes)
    nulls = [{name for name, value in after.items() if value is None} for after in objects]
    return set.intersection(*nulls)
