"""Find the attributes of a resource that its block does not set, and that no expression can read.

The graph says that `lookup(x.y, KEY, {}).id` and `for_each = x.y` read ALL attributes. That is
right for a planned change, whose unknown values spread. Drift has only known values, so this module
follows whole objects from item to item, and whole_objects.py follows them inside each item.

A search for an attribute's name would not do: `jsonencode(x.y["a"])` reads it without naming it.
"""

import re
from collections import defaultdict
from functools import cache
from typing import Final

from pyengine._workflows.configuration.addresses import Node, is_root_output, parent
from pyengine._workflows.configuration.block_arguments import configured_arguments
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.expressions import reference_at
from pyengine._workflows.configuration.graph import ALL, ORDER
from pyengine._workflows.configuration.reverse_graph import Dependents
from pyengine._workflows.configuration.syntax import NativeFile
from pyengine._workflows.configuration.whole_objects import WholeObjects

# Objects that pass through more items than this are not followed. That also ends a cycle.
_MAX_ITEMS: Final = 20
# In the type of a variable or an output, the order of a set depends on all attributes. A validation
# may read any.
_READS_ALL: Final = re.compile(rb"\bset\s*\(|\bvalidation\b")
_EACH: Final = re.compile(rb"(?<!\w)each\b")
_SELF: Final = re.compile(rb"(?<!\w)self\b")


class AttributeReads:
    """The attributes that a configuration uses."""

    def __init__(self, dependents: Dependents) -> None:
        self._dependents, self._configuration = dependents, dependents.configuration
        self._used, self._read_from = cache(self._find_used), cache(self._find_read_from)
        self._parse, self._texts_in = cache(NativeFile), cache(_texts_by_key)
        self._references = cache(self._find_references)
        # The items that the present search has passed through.
        self._path: list[Node] = []

    def unused(self, resource: Node, names: set[str]) -> set[str]:
        """Return those of some attributes that a block does not set, and that nothing can read."""
        used = self._used(resource)
        return set() if ALL in used or ALL in names else names - used

    def _find_used(self, resource: Node) -> set[str]:
        configuration = self._configuration
        if resource not in configuration or configuration.unreadable:
            return {ALL}
        arguments = set(configured_arguments(configuration, resource))
        refers_to_itself = resource in dict(configuration.edges(resource))
        if refers_to_itself or "_" in arguments:  # a block named _ has further arguments
            return {ALL}
        depth = 1 if configuration.repetition(resource) else 0
        return arguments | self._read_from_self(resource) | self._read_from(resource, depth)

    def _read_from_self(self, resource: Node) -> set[str]:
        """Return what the conditions and provisioners of a block read."""
        item, *_ = self._configuration.items(resource)
        text, *overrides = self._texts(resource)
        if any(map(_SELF.search, overrides)):
            return {ALL}
        if not _SELF.search(text):
            return set()
        file = self._file_of(resource)
        return self._objects_in(file, resource).of_self(item.start, item.end) if file else {ALL}

    def _find_read_from(self, node: Node, depth: int) -> set[str]:
        """Return what the dependents of an item read from the objects in its value."""
        if node not in self._configuration or is_root_output(node):
            return {ALL}
        if node in self._path or len(self._path) > _MAX_ITEMS:
            return {ALL}
        if node.kind in ("var", "output") and any(map(_READS_ALL.search, self._texts(node))):
            return {ALL}

        found = set()
        self._path.append(node)
        for dependent, attribute in set(self._dependents.of(node)):
            if node.kind == "argument":  # its only dependent is the module's variable
                found |= self._read_from(dependent, depth)
            elif attribute == ALL:
                found |= self._read_by(dependent, node, depth)
            elif attribute != ORDER:
                found.add(attribute)
        self._path.pop()
        return found

    def _read_by(self, reader: Node, source: Node, depth: int) -> set[str]:
        """Return what one item reads from the objects in the value of another."""
        configuration, file = self._configuration, self._file_of(reader)
        if file is None or self._has_reading_override(reader):
            return {ALL}
        if source.kind == "output":
            # A reference starts at the module call, which is an object of outputs, or has several.
            depth += 2 if configuration.repetition(parent(source.module)) else 1

        objects, references = self._objects_in(file, reader), self._references(reader, file)
        results = [objects.of_reference(start, key, depth) for start, key in references[source]]
        return set().union(*results) if results else {ALL}

    def _find_references(self, reader: Node, file: NativeFile) -> dict[Node, list[tuple[int, str]]]:
        """Return the offset and the key of each reference in an item, by the item that it names."""
        item, found = self._configuration.items(reader)[0], defaultdict(list)
        for start in file.starts_between(item.start, item.end, guesses=True):
            if reference := reference_at(file.text, start):
                for source in dict(self._configuration.resolve(reader.module, reference)):
                    found[source].append((start, reference.key))
        return found

    def _has_reading_override(self, node: Node) -> bool:
        """Return whether an override of an item refers to anything. Only the first text is read."""
        _, *overrides = self._configuration.items(node)
        _, *texts = self._texts(node)
        return any(item.needs or item.guesses for item in overrides) or any(
            map(_EACH.search, texts)
        )

    def _objects_in(self, file: NativeFile, node: Node) -> WholeObjects:
        return WholeObjects(file, lambda key, depth: self._read_from(Node(node.module, key), depth))

    def _file_of(self, node: Node) -> NativeFile | None:
        """Return the first file that has an item, unless its syntax is JSON."""
        directory = self._configuration.module(node.module)
        first = directory.files_of(node.key)[0]
        return None if first.is_json else self._parse(directory.sources[first.name])

    def _texts(self, node: Node) -> list[bytes]:
        """Return the text of an item, and those of its overrides."""
        directory = self._configuration.module(node.module)
        files = directory.files_of(node.key)
        return [text for file in files for text in self._texts_in(directory, file.name)[node.key]]


def _texts_by_key(directory: ModuleDirectory, name: str) -> dict[str, list[bytes]]:
    file = next(file for file in directory.files if file.name == name)
    texts = defaultdict(list)
    for item in file.items():
        texts[item.key].append(directory.sources[name][item.start : item.end])
    return texts
