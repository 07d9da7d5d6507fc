"""Edit the `for_each` arguments of a scratch copy, so that Terraform repeats less work.

Terraform evaluates the `for_each` of a resource again for each instance. With a `for` expression
in it, that is most of the cost of a plan. A local value has the same result, marks and
dependencies, and is evaluated once. Only a probe gets one, because no user sees its plan.

Terraform also evaluates the variables, local values and outputs in every instance of a module,
whatever the targets are. They could fail for an instance whose objects the slice lacks
(planning/caching/siblings.py), so the call loses those keys.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, node_of, parent
from pyengine.client.configuration.syntax.native_syntax import (
    Edit,
    NativeElement,
    NativeFile,
    edited,
)

# The numbers of a list become null keys, so a list remains an error.
_WITHOUT_KEYS: Final = (
    "for_each = [for kl_idle in [{%s}] : {for kl_key, kl_value in (%s) :"
    " (kl_key == tostring(kl_key) ? kl_key : null) => kl_value if !can(kl_idle[kl_key])}][0]"
)


def has_editable_loop(configuration: Configuration, block: Node) -> bool:
    """Return whether a block has `for_each`, in native syntax and without an override."""
    if block not in configuration or configuration.repetition(block) != "for_each":
        return False
    has_override = len(configuration.items(block)) > 1
    return (
        not has_override and not configuration.module(block.module).files_of(block.key)[0].is_json
    )


def evaluate_loops_once(
    configuration: Configuration, scratch: Scratch, blocks: Iterable[Node]
) -> None:
    """Move the `for_each` of each resource among some blocks into a local value."""
    resources = (node for node in blocks if node.kind == "resource")
    for path, loops in _find_loops(configuration, scratch, resources):
        edits, values = [], []
        for block, argument in loops.items():
            name = f"kl_for_each_{block.type}--{block.name}"
            edits.append(_replace(argument, f"for_each = local.{name}"))
            values.append(f"\nlocals {{\n{name} = {argument.expression}\n}}\n")
        path.write_bytes(edited(path.read_bytes(), edits) + "".join(values).encode())


def drop_module_instances(
    configuration: Configuration, scratch: Scratch, addresses: Iterable[str]
) -> None:
    """Drop the instances of modules that are among some addresses. No key may need escaping."""
    entries = defaultdict(list)
    for address in addresses:
        block, _, key = address.removesuffix("]").partition("[")
        if not (node := node_of(block)).key:
            entries[parent(node.module)].append(f"{key} = true")

    for path, loops in _find_loops(configuration, scratch, entries):
        edits = [
            _replace(argument, _WITHOUT_KEYS % (", ".join(entries[call]), argument.expression))
            for call, argument in loops.items()
        ]
        path.write_bytes(edited(path.read_bytes(), edits))


def _find_loops(
    configuration: Configuration, scratch: Scratch, blocks: Iterable[Node]
) -> Iterator[tuple[Path, dict[Node, NativeElement]]]:
    """Yield the copied files that have some blocks, each with their editable `for_each`."""
    by_file: defaultdict[Path, dict[tuple[str, ...], Node]] = defaultdict(dict)
    for block in blocks:
        if has_editable_loop(configuration, block):
            name = configuration.module(block.module).files_of(block.key)[0].name
            labels = [block.name] if block.kind == "module" else [block.type, block.name]
            by_file[scratch.copy_of(block.module) / name][block.kind, *labels] = block

    for path, by_header in by_file.items():
        loops = {}
        for element in NativeFile(path.read_bytes()).elements():
            if found := by_header.get((element.name, *element.labels)):
                arguments = (member for member in element.members() if not member.is_block)
                loops[found] = next(each for each in arguments if each.name == "for_each")
        yield path, loops


def _replace(argument: NativeElement, text: str) -> Edit:
    return argument.start, argument.end, text.encode()
