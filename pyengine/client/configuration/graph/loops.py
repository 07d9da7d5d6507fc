"""Find out from the text which blocks an item reads only by key. Nothing is evaluated here.

A *reader* is a unit (units.py), or any other item outside the keyed modules, such as a local value.
A keyed module is one reader, together with its call and that call's arguments. A *reference by key*
has the form `x.y[KEY]` or `lookup(x.y, KEY, ...)`, where `x.y` has `for_each`. A loop over `x.y`
that keeps its keys also counts as one, with the key `each.key`.

`depends_on` supplies no value, so a refresh can leave out the block that it names. A lock cannot:
the reader may name any of its instances by a string. `for_locks` selects between these two views.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.dependencies import ORDER, Configuration
from pyengine.client.configuration.graph.units import unit_of
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent, show
from pyengine.client.configuration.syntax.expressions import IMPURE_CALL, reference_at
from pyengine.client.configuration.syntax.items import Item, Reference
from pyengine.client.configuration.syntax.native_syntax import NativeElement, NativeFile

# A fresh checkout lacks the objects of these types.
_FILE_TYPES: Final = ("local_file", "local_sensitive_file", "archive_file")
_CALL_PARTS: Final = ("module", "argument", "passed")
# The names that mean the same wherever a key stands in its block, unless the block binds them.
_FREE_NAME: Final = re.compile(rb"(each|local|var|path|terraform)\s*\.")
_EACH_VALUE: Final = re.compile(rb"\beach\b(?!\.key\b)")
_BINDS_FREE_NAME: Final = re.compile(
    rb'(\bfor\s+([\w-]+\s*,\s*)?|\bdynamic\s+"?|\biterator\s*=\s*)'
    rb"(each|local|var|path|terraform)(?![\w-])"
)


@dataclass
class Reader:
    """What one reader refers to."""

    # The readers that it reads only by key, each with the expressions of those keys. One that it
    # only waits for has none.
    by_key: dict[Node, set[str]] = field(default_factory=dict)
    # Those of them that it passes to `lookup`.
    looked_up: set[Node] = field(default_factory=set)
    # The other keyed units that it refers to, each with the reason.
    whole: dict[Node, str] = field(default_factory=dict)
    # The keyed units in its `depends_on`, which only a lock needs whole, each with the reason.
    waits: dict[Node, str] = field(default_factory=dict)
    # The expression of its `for_each`, if that can be evaluated without a provider.
    for_each: str | None = None
    # The unit that it loops over with the same keys. `for_each` is then that unit's expression: it
    # has all keys that the reader may have, but other values.
    loops_over: Node | None = None
    # The items that this expression and the keys refer to.
    inputs: set[Node] = field(default_factory=set)
    # Why none of them can be evaluated, as the rest of a sentence about the reader.
    obstacle: str | None = None


class Loops:
    """The readers of a configuration. Each is parsed on first use."""

    def __init__(self, configuration: Configuration) -> None:
        self._configuration = configuration
        self.reader_of = cache(self._find_reader)
        self.needs = cache(self._find_needs)
        self.describe = cache(self._describe)
        self._parse = cache(NativeFile)
        self._needs_files = cache(self._find_local_files)
        self._elements_by_start = cache(_index_elements)

    def members(self, reader: Node) -> list[Node]:
        """Return the items of a reader."""
        if reader.key:
            return [reader]
        call = parent(reader.module)
        keys = self._configuration.module(call.module).keys(*_CALL_PARTS)
        parts = [Node(call.module, key) for key in keys]
        inside = self._configuration.nodes(below=reader.module)
        return [*(part for part in parts if part.call == call), *inside]

    def closure(self, nodes: Iterable[Node]) -> set[Node]:
        """Return the readers of some items, and all readers that they depend on."""
        found = {reader for reader in map(self.reader_of, nodes) if reader in self._configuration}
        todo = list(found)
        while todo:
            new = self.needs(todo.pop()) - found
            found |= new
            todo += new
        return found

    def repetition(self, reader: Node) -> str:
        """Return "count" or "for_each" for a keyed resource or module, and otherwise ""."""
        block = block_of(reader)
        if block.kind not in ("resource", "module") or block not in self._configuration:
            return ""
        return self._configuration.repetition(block)

    def keyed_needs(self, reader: Node) -> list[Node]:
        """Return the keyed resources and modules that a reader refers to."""
        return sorted(filter(self.repetition, self.needs(reader)))

    def by_key(self, reader: Node, *, for_locks: bool = True) -> dict[Node, set[str]]:
        """Return `Reader.by_key`, without parsing a reader that refers to no keyed unit."""
        if not self.keyed_needs(reader):
            return {}
        found = self.describe(reader)
        locked = found.waits if for_locks else {}
        return {unit: keys for unit, keys in found.by_key.items() if unit not in locked}

    def whole(self, reader: Node, *, for_locks: bool = True) -> dict[Node, str]:
        """Return the other keyed units that a reader refers to, each with the reason."""
        if not self.keyed_needs(reader):
            return {}
        found = self.describe(reader)
        return found.whole | found.waits if for_locks else found.whole

    def deciding_keys(self, node: Node) -> set[Node]:
        """Return the items that decide which instances an object's block has.

        Those are the references in its `count` or `for_each`, and in those of the calls around it.
        The unit that a reader loops over with the same keys is left out.
        """
        configuration, found = self._configuration, set()
        for block in (node, *map(parent, enclosing(node.module))):
            if block not in configuration or not configuration.repetition(block):
                continue
            first, *overrides = configuration.module(block.module).files_of(block.key)
            if first.is_json or overrides:
                found |= {needed for needed, _ in configuration.edges(block)}
                continue

            argument = self._argument_of(block, configuration.repetition(block))
            reader, file = self.reader_of(block), self.file_of(block)
            keeps_keys = block_of(reader) == block and self.describe(reader).loops_over
            starts = set(file.starts_between(argument.start, argument.end, guesses=True))
            if keeps_keys:
                starts.discard(argument.same_keys_at())
            found.update(self.resolve(block, (reference_at(file.text, at) for at in starts)))
        return found

    def for_each_of(self, unit: Node) -> NativeElement:
        """Return the `for_each` argument of a unit."""
        return self._argument_of(unit, "for_each")

    def _argument_of(self, unit: Node, name: str) -> NativeElement:
        block = block_of(unit)
        file, start = self.file_of(block), self._configuration.items(block)[0].start
        element = self._elements_by_start(file)[start]
        return next(member for member in element.members() if member.name == name)

    def _find_reader(self, node: Node) -> Node:
        configuration = self._configuration
        unit = unit_of(configuration, node)
        if unit.kind in _CALL_PARTS and configuration.repetition(unit.call):
            return Node(unit.called_module)
        return unit

    def _find_needs(self, reader: Node) -> set[Node]:
        """Return the direct dependencies. A module needs itself if its call reads its outputs."""
        found = set()
        for member in self.members(reader):
            is_in_call = not reader.key and member.module == block_of(reader).module
            for dependency, _ in self._configuration.edges(member):
                if is_in_call or self.reader_of(dependency) != reader:
                    found.add(self.reader_of(dependency))
        return found

    def _describe(self, reader: Node) -> Reader:
        block = block_of(reader)
        found = Reader(obstacle=self._find_obstacle(reader))
        if block.module:
            found.inputs.add(parent(block.module))
        if not found.obstacle:
            self._add_for_each(reader, found)
        self._add_waits(reader, found)
        if not found.obstacle:
            self._add_references(reader, found)

        for unit in self.keyed_needs(reader):
            if unit in found.waits and not self._reads_values(reader, unit):
                found.by_key[unit] = set()
            elif self.repetition(unit) == "count":
                found.whole[unit] = f"it has count, and {show(reader)} refers to it"
            elif unit not in found.by_key:
                reason = f"{show(reader)} refers to it, and {found.obstacle or 'has no key'}"
                found.whole.setdefault(unit, reason)
            if unit in found.whole:
                found.by_key.pop(unit, None)
        return found

    def _find_obstacle(self, reader: Node) -> str | None:
        configuration, block = self._configuration, block_of(reader)
        if reader.key and reader.kind not in ("resource", "local", "argument", "output"):
            return "is neither a resource nor a module call with for_each"
        if self.repetition(reader) == "count":
            return "has count"
        item, *overrides = configuration.items(block)
        is_json = configuration.module(block.module).files_of(block.key)[0].is_json
        if is_json or (
            overrides and not (reader.kind == "resource" and all(map(_is_constant, overrides)))
        ):
            return "is in a JSON file or has an override"
        if _BINDS_FREE_NAME.search(self.file_of(block).text, item.start, item.end):
            return "has an iterator with a reserved name, such as each"
        if block.module and (cause := self.find_unknown([parent(block.module)])):
            return f"is in a module that depends on {cause}"
        return configuration.find_uncuttable(block)

    def _add_for_each(self, reader: Node, found: Reader) -> None:
        if not self.repetition(reader):
            return
        argument = self.for_each_of(reader)
        inputs = self.resolve(reader, [*argument.references(), *argument.guesses()])
        if unit := self._find_looped_unit(reader):
            source = self.describe(unit)
            found.for_each, found.loops_over = source.for_each, unit
            found.inputs.update(source.inputs)
        elif cause := self.find_unknown(inputs, argument.text()):
            found.obstacle = f"has a for_each that depends on {cause}"
        else:
            found.for_each = argument.expression
            found.inputs.update(inputs)

    def _find_looped_unit(self, reader: Node) -> Node | None:
        """Return the unit whose keys a reader's `for_each` keeps, if those can be evaluated."""
        start = self.for_each_of(reader).same_keys_at()
        text = self.file_of(block_of(reader)).text
        named = [] if start is None else self.resolve(reader, [reference_at(text, start)])
        if not named:
            return None
        unit = self.reader_of(named[0])
        if block_of(unit) != named[0] or self.repetition(unit) != "for_each":
            return None
        is_cycle = reader in self.closure([unit])
        return None if is_cycle or self.describe(unit).for_each is None else unit

    def _add_waits(self, reader: Node, found: Reader) -> None:
        for item in self._configuration.items(block_of(reader)):
            for unit in map(self.reader_of, self.resolve(reader, item.waits_for)):
                if self.repetition(unit):
                    is_order = self._waits_only_for_order(reader) and not self._needs_files(unit)
                    reasons = found.waits if is_order else found.whole
                    reasons[unit] = f"{show(reader)} has it in depends_on"

    def _waits_only_for_order(self, reader: Node) -> bool:
        """Return whether a reader's plan is the same, whatever the blocks in its `depends_on` do.

        That is false for a data source, which Terraform defers if one of them has a change.
        """
        if reader.key:
            return reader.kind == "resource"
        kinds = ("data", "ephemeral", "check")
        return not self._configuration.nodes(*kinds, below=reader.module)

    def _find_local_files(self, unit: Node) -> bool:
        """Return whether a unit needs local files, which only a refresh finds to be missing."""
        nodes = self._configuration.closure(self.members(unit))
        return any(node.kind == "resource" and node.type in _FILE_TYPES for node in nodes)

    def _reads_values(self, reader: Node, unit: Node) -> bool:
        edges = (edge for node in self.members(reader) for edge in self._configuration.edges(node))
        return any(use != ORDER and self.reader_of(node) == unit for node, use in edges)

    def _add_references(self, reader: Node, found: Reader) -> None:
        """Sort each reference to a keyed unit into `by_key` or `whole`."""
        block = block_of(reader)
        file, item = self.file_of(block), self._configuration.items(block)[0]
        looped_at = self.for_each_of(reader).same_keys_at() if found.loops_over else None
        waits = self._argument_of(reader, "depends_on") if found.waits else None
        for start in file.starts_between(item.start, item.end, guesses=True):
            if waits and waits.start <= start < waits.end:
                continue
            named = self.resolve(reader, [reference_at(file.text, start)])
            if not named or not self.repetition(unit := self.reader_of(named[0])):
                continue
            if start == looped_at:
                found.by_key.setdefault(unit, set()).add("each.key")
                continue
            looked_up = file.lookup_key_at(start)
            key = looked_up or file.index_key_at(start)
            problem = self._add_key(reader, found, unit, key) if key else "without a key"
            if problem:
                place = self._locate(block, start)
                found.whole.setdefault(unit, f"{show(reader)} refers to it {problem} ({place})")
            elif looked_up:
                found.looked_up.add(unit)

    def _add_key(self, reader: Node, found: Reader, unit: Node, key: tuple[int, int]) -> str | None:
        """Add the key in a range of the reader's file, or return why it cannot be evaluated."""
        file = self.file_of(block_of(reader))
        text, starts = file.text[slice(*key)], file.starts_between(*key)
        inputs = self.resolve(reader, (reference_at(file.text, start) for start in starts))
        if cause := self.find_unknown(inputs, text):
            return f"with a key that depends on {cause}"
        if not all(_FREE_NAME.match(file.text, start) for start in starts):
            return "with a key from a for expression, a dynamic block or a module"
        if found.loops_over and _EACH_VALUE.search(text):
            return f"with a key that depends on {show(found.loops_over)}"
        found.by_key.setdefault(unit, set()).add(text.decode(errors="replace"))
        found.inputs.update(inputs)
        return None

    def find_unknown(self, inputs: Iterable[Node], expression: bytes = b"") -> str | None:
        """Name a dependency of an expression that needs a provider, or varies between plans."""
        if call := IMPURE_CALL.search(expression):
            return f"{call[1].decode()}()"
        for node in sorted(self._configuration.closure(inputs)):
            if node.is_object or node.kind == "ephemeral":
                return show(node)
            for item in self._configuration.items(node):
                if item.impure_calls:
                    return f"{item.impure_calls[0]}()"
        return None

    def resolve(self, reader: Node, references: Iterable[Reference | None]) -> list[Node]:
        """Return the items that some references in a reader's block name."""
        module = block_of(reader).module
        return [
            node
            for reference in filter(None, references)
            for node, _ in self._configuration.resolve(module, reference)
        ]

    def file_of(self, block: Node) -> NativeFile:
        """Return the first file that has an item, which must be in native syntax."""
        directory = self._configuration.module(block.module)
        return self._parse(directory.sources[directory.files_of(block.key)[0].name])

    def _locate(self, block: Node, offset: int) -> str:
        directory = self._configuration.module(block.module)
        name = directory.files_of(block.key)[0].name
        line = directory.sources[name].count(b"\n", 0, offset) + 1
        return f"{Path(self._configuration.module_path(block.module), name)}:{line}"


def block_of(reader: Node) -> Node:
    """Return the item with a reader's `for_each`. For a module, that is its call."""
    return reader if reader.key else parent(reader.module)


def _is_constant(override: Item) -> bool:
    """Return whether an override leaves a block's keys as they are, and refers to nothing."""
    has_references = override.needs or override.guesses or override.waits_for
    return not has_references and override.fact("for_each") is None


def _index_elements(file: NativeFile) -> dict[int, NativeElement]:
    return {element.start: element for element in file.elements()}
