"""Find the expressions through which the body of a loop reads local values and variables.

An edit of a data file changes the local value that decodes it, but rarely the part that one
instance takes from it, such as `local.users[each.key].role`. A *row* is such an expression, if it
can be evaluated without a provider. Its value then stands for all its inputs.

A row is a reference with its steps, or a call such as `contains(local.admins, each.key)`. Both give
a value without a type if they fail, so that one failure is as good as another.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

import msgspec

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.loops import Loops, block_of
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.blocks import items_of
from pyengine.client.configuration.syntax.expressions import ANY, FILE_CALL, LOCATION, reference_at
from pyengine.client.configuration.syntax.items import Item
from pyengine.client.configuration.syntax.native_syntax import Edit, NativeFile, edited

_SHARED_NAME: Final = re.compile(rb"(?:local|var)\.[\w-]")
_EACH: Final = re.compile(rb"each\.(?:key|value)(?![\w-])")
_EACH_KEY: Final = re.compile(rb"each\.key(?![\w-])")
_FOR_KEY: Final = re.compile(rb"\bfor\b\s*([\w-]*)")


class Row(NamedTuple):
    """One expression in the block of a keyed unit."""

    # The range of bytes in the file.
    start: int
    end: int
    # The same expression for a place where only `each` is bound.
    expression: str
    # Whether it reads no `each`, and so has one value for all entries.
    is_shared: bool
    # The items that it refers to.
    inputs: list[Node]


class Rows:
    """The rows of the keyed units that have no obstacle."""

    def __init__(self, configuration: Configuration, loops: Loops) -> None:
        self._configuration, self._loops = configuration, loops
        self.of = cache(self._find)

    def bodies(self, unit: Node) -> dict[Node, list[Item]]:
        """Return the items in a unit's block, without the inputs that its entries stand for."""
        block, loop = block_of(unit), self._loops.for_each_of(unit)
        # A loop over a block keeps its `for_each`, which has the condition and reads that block.
        keeps_loop = self._loops.describe(unit).loops_over
        edits = [] if keeps_loop else [(loop.start, loop.end, b"for_each = {}")]
        # The space keeps `null` apart from a keyword, as in `upper(var.name)if`.
        rows = [(row.start, row.end, b"null ") for row in self.of(unit)]
        without_rows = self._parse(block, edits + rows)

        found = {}
        for key, body in self._parse(block, edits).items():
            node, rest = Node(block.module, key), without_rows[key]
            real, *overrides = self._configuration.items(node)
            # A path such as "users/${each.key}" is traced in the real text, with its `for_each`.
            is_computed = any(ANY in pattern for _, pattern in body.files)
            first = msgspec.structs.replace(
                body,
                start=real.start,
                end=real.end,
                files=real.files if is_computed else body.files,
                needs=rest.needs,
                guesses=rest.guesses,
            )
            found[node] = [first, *overrides]
        return found

    def _parse(self, block: Node, edits: list[Edit]) -> dict[str, Item]:
        item, text = self._configuration.items(block)[0], self._loops.file_of(block).text
        source = edited(text[: item.end], edits)[item.start :]
        return {each.key: each for each in items_of("", NativeFile(source + b"\n").elements()[0])}

    def _find(self, unit: Node) -> list[Row]:
        """Return the outermost rows, in the order of the text."""
        block, found = block_of(unit), list[Row]()
        file, item = self._loops.file_of(block), self._configuration.items(block)[0]
        for start, end in sorted(_candidates(file, item), key=lambda span: (span[0], -span[1])):
            is_nested = found and start < found[-1].end
            if not is_nested and (row := self._read(unit, start, end)):
                found.append(row)
        return found

    def _read(self, unit: Node, start: int, end: int) -> Row | None:
        """Return the row in a range, if the table can evaluate that expression."""
        loops = self._loops
        file, loop = loops.file_of(block_of(unit)), loops.for_each_of(unit)
        loops_over, text = loops.describe(unit).loops_over, file.text[start:end]
        # The table has only the keys of a loop over a block.
        own_name, expression = _EACH_KEY if loops_over else _EACH, text
        if loop.start <= start < loop.end:
            keys = _FOR_KEY.findall(file.text, loop.start, loop.end)
            if not loops_over or len(keys) != 1:
                return None
            # The k of `{ for k, v in x.y : k => ... }`, which no inner `for` can hide.
            own_name = re.compile(re.escape(keys[0]) + rb"(?![\w\x80-\xff-])")
            expression = b"[for %s in [each.key] : %s\n][0]" % (keys[0], text)

        starts = file.starts_between(start, end)
        own = {at for at in starts if own_name.match(file.text, at)}
        shared = [at for at in starts if at not in own]
        if not shared or not all(self._names_value(unit, at) for at in shared):
            return None
        guessed = file.starts_between(start, end, guesses=True)
        inputs = loops.resolve(unit, (reference_at(file.text, at) for at in guessed))
        if not self._can_evaluate(inputs, text):
            return None
        return Row(
            start, end, (expression if own else text).decode(errors="replace"), not own, inputs
        )

    def _names_value(self, unit: Node, start: int) -> bool:
        """Return whether a local value or a variable that exists is named at an offset."""
        text = self._loops.file_of(block_of(unit)).text
        is_shared = _SHARED_NAME.match(text, start)
        return bool(is_shared and self._loops.resolve(unit, [reference_at(text, start)]))

    def _can_evaluate(self, inputs: list[Node], text: bytes) -> bool:
        # Only the cut rewrites paths, and only it has the functions of other namespaces.
        if FILE_CALL.search(text) or LOCATION.search(text) or b"::" in text:
            return False
        configuration = self._configuration
        # No plan can hold an ephemeral value.
        if any(configuration.fact(node, "ephemeral") for node in configuration.closure(inputs)):
            return False
        return not self._loops.find_unknown(inputs, text)


def _candidates(file: NativeFile, item: Item) -> Iterator[tuple[int, int]]:
    """Yield the ranges of the calls, and of the references with and without their last steps."""
    yield from file.calls_between(item.start, item.end)
    for start in file.starts_between(item.start, item.end):
        if _SHARED_NAME.match(file.text, start):
            yield from ((start, end) for end in file.step_ends_at(start))
