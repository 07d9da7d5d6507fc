"""Describe everything that decides the plan of each entry of a loop."""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgpack

from pyengine.client.configuration.cutting.cut import find_created_first
from pyengine.client.configuration.files.fingerprints import Fingerprint, with_values
from pyengine.client.configuration.graph.dependencies import Edge
from pyengine.client.configuration.graph.loops import block_of
from pyengine.client.configuration.syntax.addresses import Node, parse_target, show
from pyengine.client.configuration.syntax.expressions import MODULE, PATH_NAME
from pyengine.client.configuration.values.named_files import NamedFiles, content_digest
from pyengine.client.planning.caching.entries.computed_files import ComputedFiles
from pyengine.client.planning.caching.examined import find_unexamined, is_assumed
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.keys.cells import Cell, has_unknown
from pyengine.client.planning.keys.table import Table, instance_address
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.scratch_checks import strings_in
from pyengine.errors import KilolockError


class AttributeRead(NamedTuple):
    """An attribute of a resource that an entry reads."""

    block: Node
    attribute: str
    # The instance of the block's unit, or None for all of them.
    instance: str | None


class InstanceInputs(NamedTuple):
    """The inputs of one instance of a unit."""

    digest: bytes
    reads: list[AttributeRead]


@dataclass(frozen=True)
class Loop:
    """A unit whose entries can have receipts."""

    unit: Node
    # The addresses of all its instances in the configuration.
    instances: set[str]
    # Those that can have a receipt.
    entries: dict[str, InstanceInputs]
    # The attributes of data sources that they read, whose values are known only after a plan.
    data_reads: list[Edge]


class EntryInputs:
    """Describes the loops of one root module."""

    def __init__(
        self, root: RootModule, receipts: Receipts, table: Table, computed_files: ComputedFiles
    ) -> None:
        self._root, self._receipts, self._table, self._loops = root, receipts, table, table.loops
        self._computed_files, self._unexamined = computed_files, find_unexamined(root)
        self._created_first = find_created_first(root.configuration, guesses=True)
        self._find_files = cache(NamedFiles(root.configuration).find)
        self._content = cache(content_digest)
        self._body = cache(self._hash_body)
        self.describe = cache(self._describe)

    def find_obstacle(self, unit: Node) -> str | None:
        """Return why no entry of a keyed unit can have a receipt, as far as the text shows."""
        if obstacle := self._loops.describe(unit).obstacle:
            return f"it {obstacle}"
        for node in sorted(self._receipts.always_planned.keys() & self._loops.members(unit)):
            is_unexamined = node in self._unexamined and not is_assumed(self._root, node)
            if is_unexamined or not self._computed_files.watch(node):
                return f"{show(node)} is always planned"
        if unit in self._loops.closure(self._loops.needs(unit)):
            return "its instances may read one another"
        if show(unit) in self._named_by_statements(unit):
            return "a moved, import or removed block may name any of its instances"
        # The table can read the computed paths of a `for_each` or a row, but not those of the body.
        return self._body(unit).volatile

    def _hash_body(self, unit: Node) -> Fingerprint:
        bodies = self._table.rows.bodies(unit)
        return self._receipts.fingerprints.of_body(self._members(unit), bodies)

    def _members(self, unit: Node) -> set[Node]:
        return {node for node in self._loops.members(unit) if node.kind != "check"}

    def _describe(self, unit: Node) -> Loop | None:
        """Return the loop of a unit without an obstacle, or None if the table lacks its entries."""
        cells, shared_rows = self._table.entries(unit), self._hash_shared_rows(unit)
        if cells is None or shared_rows is None:
            return None

        members, body = self._members(unit), self._body(unit)
        inputs = (node for row in self._table.rows.of(unit) for node in row.inputs)
        files = self._files_behind({block_of(unit), *inputs})
        # Only a provider can read such a file, and kl cannot tell for which entry.
        unread = sorted(path for path, is_read in files.items() if not is_read)
        order = [show(node).encode() for node in sorted(members & self._created_first)]
        shared = with_values(body.digest, [shared_rows, *order, *map(self._hash_file, unread)])
        by_stem = _group_by_stem(files)

        edges = [edge for edge in body.reads if edge[0] not in members]
        resource_reads = [edge for edge in edges if edge[0].kind == "resource"]
        keys, named = self._exact_keys(unit), self._named_by_statements(unit)
        entries = {}
        for key, cell in cells.items():
            address = instance_address(unit, key)
            own = self._hash_cell(unit, key, cell, by_stem)
            if address in named or own is None:
                continue
            reads = list(self._reads_of(address, resource_reads, keys))
            entries[address] = InstanceInputs(with_values(shared, [address.encode(), own]), reads)
        instances = {instance_address(unit, key) for key in cells}
        return Loop(unit, instances, entries, [edge for edge in edges if edge[0].kind == "data"])

    def _hash_shared_rows(self, unit: Node) -> bytes | None:
        cell, rows = self._table.shared(unit), self._table.rows.of(unit)
        files = self._files_behind({node for row in rows if row.is_shared for node in row.inputs})
        return self._hash_cell(unit, "", cell, _group_by_stem(files)) if cell else None

    def _hash_cell(
        self, unit: Node, key: str, cell: Cell, by_stem: dict[str, list[Path]]
    ) -> bytes | None:
        """Hash a cell with the files that it may name, if all of that is known."""
        files = self._files_of_entry(unit, key, cell, by_stem)
        if files is None or has_unknown(cell.value):
            return None
        return with_values(msgpack.packb(cell), map(self._hash_file, files))

    def _files_behind(self, items: Iterable[Node]) -> dict[Path, bool]:
        found: dict[Path, bool] = {}
        for item in items:
            found |= self._receipts.fingerprints.files_behind(item)
        return found

    def _exact_keys(self, unit: Node) -> dict[Node, dict[str, set[str]]]:
        """Return `Table.reads` for the units whose values reach a unit only through its keys."""
        loops = self._loops
        passed_on: set[Node] = set()
        todo = list(loops.needs(unit))
        while todo:
            reader = todo.pop()
            if block_of(reader).kind != "resource":  # the state has the values of a resource
                todo += loops.needs(reader) - passed_on
                passed_on |= loops.needs(reader)
        direct = loops.by_key(unit).keys() - passed_on
        return {other: reads for other in direct if (reads := self._table.reads(unit, other))}

    def _reads_of(
        self, address: str, edges: list[Edge], keys: dict[Node, dict[str, set[str]]]
    ) -> Iterator[AttributeRead]:
        for block, attribute in edges:
            other = self._loops.reader_of(block)
            if other in keys and show(other) not in keys[other][address]:
                yield from (
                    AttributeRead(block, attribute, each) for each in sorted(keys[other][address])
                )
            else:
                yield AttributeRead(block, attribute, None)

    def _files_of_entry(
        self, unit: Node, key: str, cell: Cell, by_stem: dict[str, list[Path]]
    ) -> list[Path] | None:
        """Return the files that the strings of an entry may name, or None if there are too many."""
        found: set[Path] = set()
        for name, text in strings_in("", [key, cell.value]):
            found.update(by_stem.get(_stem(text), ()))
            if not text.strip("./") or not text.isprintable():
                continue
            # The value of a row such as `local.source_dir` has lost the name that made it a path.
            is_directory = self._receipts.fingerprints.names_directory(text)
            path = f"{text}/" if is_directory or "/" in text or PATH_NAME.search(name) else text
            for pattern in (path, f"{MODULE}/{path}") if unit.module else (path,):
                files = self._find_files(unit.module, pattern)
                if files is None:
                    return None
                found.update(files)
        return sorted(found)

    def _hash_file(self, path: Path) -> bytes:
        name = os.path.relpath(path, self._root.directory)
        return with_values(os.fsencode(name), [self._content(path) or b""])

    def _named_by_statements(self, unit: Node) -> set[str]:
        """Return the instances that `moved` and `import` blocks name, or the unit's own address."""
        statements, module = self._root.statements, block_of(unit).module
        found = set()
        for statement in statements.about(self._loops.members(unit)):
            ends = statements.ends[statement]
            sides = [side for side in ends if self._loops.reader_of(ends[side]) == unit]
            if not sides or statement.module not in ("", module):
                found.add(show(unit))
            for side in sides:
                key = first_key(self._root.configuration.fact(statement, side) or "")
                found.add(show(unit) if key is None else instance_address(unit, key))
        return found


def first_key(address: str) -> str | None:
    """Return the first instance key in an address, if it is a constant."""
    try:
        steps = parse_target(address).steps
    except KilolockError:
        return None
    return next((str(key) for _, key in steps if key is not None), None)


def _group_by_stem(files: Iterable[Path]) -> dict[str, list[Path]]:
    found = defaultdict(list)
    for path in files:
        found[_stem(path.name)].append(path)
    return found


def _stem(path: str) -> str:
    """Return a file's name without its directory and its suffixes, which a block may add again."""
    return path.rpartition("/")[2].partition(".")[0]
