"""Find what an argument reads: variables, attributes of objects, and files.

The search follows local values and modules, and stops at resources and data sources. Nothing is
evaluated. Where an expression only assembles a value (value_leaves.py), the search follows just the
wanted `Part`. Any other expression counts with all that it mentions:

    locals { job = { id = var.job_id, stage = var.stage } }
    name = "${local.job.stage}-web"       reads var.stage
    name = values(local.job)[1]           reads var.job_id and var.stage
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import TYPE_CHECKING, Final, NamedTuple

from pyengine import hcl
from pyengine._workflows.configuration.addresses import Node, parent, show
from pyengine._workflows.configuration.expressions import DOTTED, reference_at
from pyengine._workflows.configuration.function_reads import (
    FileRead,
    Untraced,
    files_in_item,
    files_in_leaf,
    untraced_calls,
)
from pyengine._workflows.configuration.graph import ALL, Configuration
from pyengine._workflows.configuration.items import UNKNOWN_BLOCKS, Reference
from pyengine._workflows.configuration.remote_states import without_comments
from pyengine._workflows.configuration.value_leaves import Leaf, Leaves, members_of, name_of
from pyengine._workflows.configuration.value_parts import (
    INDEXES,
    KEYS,
    NO_FIELD,
    SPLAT,
    WHOLE,
    Part,
    leading_keys,
    steps_after,
)

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# The path of a read that takes no attribute of a block, but only which instances it has.
INSTANCES: Final = ("(instances)",)
# These give no value to an attribute, except for_each through `each`.
_META_ARGUMENTS: Final = frozenset(
    {"count", "for_each", "depends_on", "provider", "lifecycle", "provisioner", "connection"}
)
_SET_TYPE: Final = re.compile(rb"\bset\s*\(")


class Read(NamedTuple):
    """A variable, or a part of a resource, a data source or an opaque module."""

    node: Node
    # The attribute, and the fields below it. It is empty for the whole value.
    path: tuple[str, ...] = ()


AnyRead = Read | FileRead | Untraced
Reads = set[AnyRead]
# A read, or the part of an item in which the search goes on.
_Target = AnyRead | tuple[Node, Part]


class ValueFlow:
    """The reads of one configuration."""

    def __init__(
        self, configuration: Configuration, *, with_counts: bool = True, follows_loops: bool = False
    ) -> None:
        """Prepare the search.

        `with_counts`: the outputs of a module also read its `count`.
        `follows_loops`: a loop or an index may take only a part of each element.
        """
        self._configuration, self._with_counts = configuration, with_counts
        self._follows_loops = follows_loops
        self._leaves = Leaves(follows_loops=follows_loops)
        self._members = cache(self._parse)
        self._direct = cache(self._find_direct)

    def arguments(self, block: Node) -> set[str]:
        """Return the names of a block's arguments and nested blocks. In JSON, that is ALL."""
        members = self._members(block)
        return {ALL} if members is None else set(map(name_of, members)) - _META_ARGUMENTS

    def is_opaque(self, call: Node) -> bool:
        """Return whether an item calls a module that is not downloaded."""
        is_call = call.kind == "module" and call in self._configuration
        return is_call and not self._configuration.module(call.called_module).files

    def reads(self, block: Node, part: Part) -> Reads:
        """Return what a part of a block reads. Its path starts with the name of a member."""
        found: Reads = set()
        todo = [(block, part)]
        seen = set(todo)
        while todo:
            for target in self._direct(*todo.pop()):
                if isinstance(target, Read | FileRead | Untraced):
                    found.add(target)
                elif target not in seen:
                    seen.add(target)
                    todo.append(target)
        return found

    def _find_direct(self, node: Node, part: Part) -> list[_Target]:
        """Return the reads of one item, and the parts of other items that it takes."""
        members = self._members(node)
        if members is None:
            return list(self._scan_json(node))
        found: list[_Target] = []
        for member in members:
            for leaf in self._leaves.of(member, part):
                found += files_in_leaf(node, leaf)
                found += untraced_calls(node, leaf.text, is_tofu=self._configuration.is_tofu)
                found += self._scan(node, leaf)
                found += self._find_unknown(node, leaf.text)
        return found

    def _find_unknown(self, node: Node, text: bytes) -> Iterator[_Target]:
        """Yield the values from unknown syntax in some text of an item.

        Such a value may pass on all that the unknown blocks of its module read.
        """
        configuration, blocks = self._configuration, Node(node.module, UNKNOWN_BLOCKS)
        for name in configuration.unknown_reads(node) if configuration.unknown else ():
            if name.encode() in b"".join(text.split()):
                yield Untraced(f"{name} at {configuration.location(node)}", is_unknown=True)
                if blocks in configuration:
                    yield blocks, WHOLE

    def _scan_json(self, node: Node) -> Iterator[_Target]:
        """Follow all that an item in JSON mentions."""
        for item in self._configuration.items(node):
            yield from files_in_item(node, item)
            for reference in item.needs:
                steps = [reference.first, reference.second]
                steps = [step if step.isidentifier() else ALL for step in steps]
                # Here, ALL may also stand for a splat or for no step.
                wanted = self._select_keys(Node(node.module, reference.key), steps, WHOLE)
                yield from self._follow(node.module, reference, wanted)
        for text in item_texts(self._configuration, node):
            yield from untraced_calls(node, text, is_tofu=self._configuration.is_tofu)
            yield from self._find_unknown(node, text)
        if node.kind == "argument":  # it may read `each`
            yield node.call, WHOLE

    def _scan(self, node: Node, leaf: Leaf) -> Iterator[_Target]:
        """Follow each reference in a leaf."""
        text = leaf.text
        select = self._select if self._follows_loops else self._select_keys
        for match in DOTTED.finditer(text):
            dot = text.index(b".", match.start())
            first = text[match.start() : dot].strip()
            steps, end = steps_after(text, dot)
            part = leaf.part_of(match.start(), end)
            if first == b"each":
                repeated = node.call if node.kind == "argument" else node
                is_value = steps[:1] == ["value"]
                element = select(None, steps[1:], part) if is_value else Part((NO_FIELD,))
                yield repeated, element.behind(["for_each", ALL])
            elif reference := reference_at(text, match.start()):
                labels = reference.key.count(".") + (first == b"resource")
                wanted = select(Node(node.module, reference.key), steps[labels:], part)
                yield from self._follow(node.module, reference, wanted)

    def _select(self, item: Node | None, steps: list[str], part: Part) -> Part:
        """Return what a reference takes from each instance of an item.

        `steps` come after the item's address, and `part` is what matters of the reference's value.
        """
        wanted = part.behind(steps)
        repetition = item and self._configuration.repetition(item)
        if repetition == "for_each" and wanted.path[:1] == (SPLAT,):
            return WHOLE
        return wanted.of_element() if repetition else wanted

    def _select_keys(self, item: Node | None, steps: list[str], part: Part) -> Part:
        """Return the same as `_select`, but take all of an element that an index selects."""
        if any(step in INDEXES for step in steps):
            part = WHOLE
        if item and self._configuration.repetition(item):
            steps, part = steps[1:], part if steps else WHOLE
        return part.behind(leading_keys(steps))

    def _follow(self, module: str, reference: Reference, wanted: Part) -> Iterator[_Target]:
        """Yield where a reference leads, for the `wanted` part of each instance of its item."""
        for node, attribute in self._configuration.resolve(module, reference):
            if node.is_object or self.is_opaque(node):
                yield self._read_of(node, attribute, wanted)
            elif node.kind == "module" and self._with_counts:
                yield node, Part(("count",))
                if self._follows_loops:
                    yield node, KEYS.behind(["for_each"])
            elif node.kind == "output":
                if output := wanted.below(node.name):
                    yield node, output.behind(["value"])
            elif node.kind == "local":
                yield node, wanted.behind([node.name])
            elif node.kind == "var":
                yield from self._follow_variable(node, wanted)
            elif node.kind == "ephemeral":
                yield Untraced(show(node), is_ephemeral=True)

    def _read_of(self, block: Node, attribute: str, wanted: Part) -> Read:
        """`attribute` is the one that the reference plainly names, or ALL."""
        path = leading_keys(wanted.path)
        if self._follows_loops and path == (NO_FIELD,):
            return Read(block, INSTANCES)
        return Read(block, path or (() if attribute == ALL else (attribute,)))

    def _follow_variable(self, variable: Node, part: Part) -> Iterator[_Target]:
        if self._configuration.fact(variable, "ephemeral") != "true":
            yield Read(variable)
        elif not variable.module:
            yield Untraced(variable.key, is_ephemeral=True)
        call = parent(variable.module)
        argument = Node(call.module, f"{call.key}({variable.name})")
        if variable.module and argument in self._configuration:
            # The keys and the order of a set depend on all fields of its elements.
            if self._follows_loops and part.path and self._may_have_set(variable):
                part = Part(leading_keys(part.path))
            yield argument, part.behind([variable.name])

    def _may_have_set(self, variable: Node) -> bool:
        return any(map(_SET_TYPE.search, item_texts(self._configuration, variable)))

    def _parse(self, node: Node) -> "list[Syntax] | None":
        """Return the members of a block, or an assignment itself. None for an item in JSON."""
        texts = native_texts(self._configuration, node)
        members = []
        for text in texts:
            (top,) = members_of(hcl.syntax_tree(without_comments(text + b"\n")))
            members += members_of(top) if top.type == "block" else [top]
        return members if texts else None


def item_texts(configuration: Configuration, node: Node) -> list[bytes]:
    """Return the text of an item and of its overrides, in any syntax."""
    directory = configuration.module(node.module)
    files, items = directory.files_of(node.key), directory.items(node.key)
    if len(files) != len(items):  # a file overrides the item twice
        return [directory.sources[file.name] for file in files]
    return [
        directory.sources[file.name][item.start : item.end]
        for file, item in zip(files, items, strict=True)
    ]


def native_texts(configuration: Configuration, node: Node) -> list[bytes]:
    """Return the text of an item and of its overrides, unless one of them is JSON."""
    directory = configuration.module(node.module)
    files, items = directory.files_of(node.key), directory.items(node.key)
    if len(files) != len(items) or any(file.is_json for file in files):
        return []
    return item_texts(configuration, node)
