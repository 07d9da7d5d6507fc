"""Read a file in Terraform's native syntax, and write it again without some of its items.

Text is copied, never printed anew, and cut lines stay as empty lines. So Terraform's messages name
the right line.
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from functools import cache, cached_property
from typing import TYPE_CHECKING, Final

from pyengine.client.configuration.syntax.expressions import (
    DOTTED,
    FILE_CALL,
    UNKNOWN_CALL,
    called_name,
    file_calls,
    may_name_configuration,
    reference_at,
)
from pyengine.client.configuration.syntax.items import Reference, UnreadableError
from pyengine.hcl import literals

if TYPE_CHECKING:
    from tree_sitter import Node, Query

Edit = tuple[int, int, bytes]  # a range of bytes, and its new text
# An expression that means something else in a copy: "module", "abspath" or "file", and its range.
PathUse = tuple[str, int, int]

_PATH_MODULE: Final = re.compile(rb"path\s*\.\s*module\b")
_FUNCTION: Final = re.compile(rb"(?:core\s*::\s*)?(\w*)")
_ALIGNED: Final = re.compile(rb"(?m)^([\w-]+)[ \t]+=[ \t]*")
_INDEXED: Final = re.compile(rb"[\w-]+\.[\w-]+\[")
_LOOKUP: Final = re.compile(rb"lookup\(\s*([\w-]+\.[\w-]+)\s*,")
_ATTRIBUTE: Final = re.compile(rb"\.[A-Za-z_][\w\x80-\xff-]*")
_NAMED: Final = re.compile(rb"[\w-]+\.[\w-]+")
_SAME_KEYS: Final = re.compile(
    rb"\{\s*for\s+([\w-]+)\s*,\s*(?!\1\s)[\w-]+\s+in\s+([\w-]+\.[\w-]+)\s*:\s*\1\s*=>"
)
_PLAIN_STRING: Final = re.compile(r'"[^"\\$%]*"')
_WRAPPERS: Final = ("body", "expression", "collection_value", "object")


class NativeFile:
    """A parsed file."""

    def __init__(self, source: bytes) -> None:
        """Parse the source. Raises UnreadableError."""
        from tree_sitter import QueryCursor

        root = literals.syntax_tree(source)
        if root.has_error or any(child.type == "object" for child in root.children):
            while inner := next((child for child in root.children if child.has_error), None):
                root = inner
            raise UnreadableError(root.start_byte)
        self._root, self._found = root, QueryCursor(_query()).captures(root)
        comments = (node.byte_range for node in self._found.get("comment", ()))
        # The source with spaces in place of comments, so that all offsets stay valid.
        self.text = edited(source, ((start, end, b" " * (end - start)) for start, end in comments))
        # The offsets at which the parser has found the start of a reference.
        self.starts = sorted(node.start_byte for node in self._found.get("variable", ()))
        # The plain scan: text that looks like an address, although the parser found none there.
        scanned = {match.start() for match in DOTTED.finditer(self.text)}
        self.other_starts = sorted(scanned.difference(self.starts))

    def elements(self) -> list["NativeElement"]:
        """Return the top-level blocks and arguments."""
        return [NativeElement(self, node) for node in _members(self._root)]

    def starts_between(self, start: int, end: int, *, guesses: bool = False) -> list[int]:
        """Return the `starts` in a range, and with `guesses` also the `other_starts`."""
        found = _between(self.starts, start, end)
        return found + _between(self.other_starts, start, end) if guesses else found

    @cached_property
    def call_starts(self) -> list[int]:
        """Return the offsets at which a function call begins."""
        return sorted(node.start_byte for node in self._found.get("call", ()))

    def calls_between(self, start: int, end: int) -> list[tuple[int, int]]:
        """Return the ranges of the function calls in a range."""
        calls = (
            self._enclosing(at, "function_call") for at in _between(self.call_starts, start, end)
        )
        return [call.byte_range for call in calls if call]

    def step_ends_at(self, start: int) -> Iterator[int]:
        """Yield the end of each `.name` and `[KEY]` that follows the name at an offset."""
        variable = self.variable_at(start)
        end = variable.end_byte if variable else len(self.text)
        # This follows the text, since the parser may attach an operand's steps to its operation.
        while True:
            if attribute := _ATTRIBUTE.match(self.text, end):
                end = attribute.end()
            elif (index := self._enclosing(end, "new_index")) and index.start_byte == end:
                end = index.end_byte
            else:
                return
            yield end

    def index_key_at(self, start: int) -> tuple[int, int] | None:
        """Return the range of KEY, if `x.y[KEY]` begins at an offset."""
        match = _INDEXED.match(self.text, start)
        index = match and self._enclosing(match.end() - 1, "new_index")
        if match and index and index.start_byte == match.end() - 1:
            return index.start_byte + 1, index.end_byte - 1
        return None

    def lookup_key_at(self, start: int) -> tuple[int, int] | None:
        """Return the range of KEY, if the `x.y` of `lookup(x.y, KEY, ...)` begins at an offset."""
        arguments = self._enclosing(start, "function_arguments")
        if arguments is None or arguments.parent is None:
            return None
        match = _LOOKUP.match(self.text, arguments.parent.start_byte)
        values = [node for node in arguments.children if node.type == "expression"]
        is_expanded = any(node.type == "ellipsis" for node in arguments.children)
        if match and match.start(1) == start and len(values) > 1 and not is_expanded:
            return values[1].byte_range
        return None

    def variable_at(self, start: int) -> "Node | None":
        """Return the first name of the reference at an offset, if the parser has found one."""
        variable = self._enclosing(start, "variable_expr")
        return variable if variable and variable.start_byte == start else None

    def _enclosing(self, offset: int, kind: str) -> "Node | None":
        node = self._root.descendant_for_byte_range(offset, offset + 1)
        while node and node.type != kind:
            node = node.parent
        return node

    def path_uses(self) -> Iterator[PathUse]:
        """Yield `path.module`, calls of `abspath`, and computed paths of file functions."""
        starts = set(self.starts)
        for match in _PATH_MODULE.finditer(self.text):
            if match.start() in starts:
                yield "module", *match.span()
        for call in self._found.get("call", ()):
            name = _FUNCTION.match(self.text, call.start_byte)
            assert name is not None
            if name[1] == b"abspath":
                yield "abspath", *call.byte_range
            elif name[1] != b"fileset" and FILE_CALL.match(self.text, name.start(1)):
                _, pattern = next(file_calls(self.text[call.start_byte : call.end_byte]))
                for inner in call.children:
                    if inner.type == "function_arguments" and may_name_configuration(pattern):
                        yield "file", *inner.children[0].byte_range


class NativeElement:
    """A block or an argument in native syntax. `element.Element` describes the methods."""

    __slots__ = ("_children", "_file", "end", "is_block", "name", "start")

    def __init__(self, file: NativeFile, node: "Node") -> None:
        self._file, self._children = file, node.children
        self.start, self.end = node.byte_range
        self.name = self._text_of(self._children[0]).strip('"')
        self.is_block = node.type == "block"
        if node.type == "object_elem":
            self.name = "".join(self.name.split())
            if comma := re.compile(rb"\s*,").match(file.text, self.end):
                self.end = comma.end()

    @property
    def labels(self) -> list[str]:
        nodes = (node for node in self._children[1:] if node.type in ("identifier", "string_lit"))
        return [self._text_of(node).strip('"') for node in nodes]

    @property
    def expression(self) -> str:
        return self._text_of(self._children[-1])

    @property
    def value(self) -> str:
        return self.expression.strip().strip('"')

    @property
    def template(self) -> str:
        expression = self.expression.strip()
        return self.value if _PLAIN_STRING.fullmatch(expression) else f"${{{expression}}}"

    def members(self, blocks: Sequence[str] = ()) -> list["NativeElement"]:  # noqa: ARG002
        inside = (node for node in self._children[1:] if node.type in _WRAPPERS)
        return [NativeElement(self._file, node) for outer in inside for node in _members(outer)]

    def text(self) -> bytes:
        text = self._file.text[self.start : self.end]
        if b"<<" in text:  # only in a heredoc does a string go on in the next line
            return text
        if b"\n" in text:
            text = b"\n".join(filter(None, map(bytes.strip, text.split(b"\n"))))
        return _ALIGNED.sub(lambda match: match[1] + b"=", text)

    def references(self) -> list[Reference]:
        return self._references_at(self._file.starts)

    def same_keys_at(self) -> int | None:
        """Return the offset of `x.y`, if the value is `x.y` or `{ for k, v in x.y : k => ... }`."""
        value, text = self._children[-1], self._file.text
        if _NAMED.fullmatch(text, *value.byte_range):
            return value.start_byte
        match = _SAME_KEYS.match(text, *value.byte_range)
        is_whole_value = [child.type for child in value.children] == ["for_expr"]
        return match.start(2) if match and is_whole_value else None

    def guesses(self) -> list[Reference]:
        return self._references_at(self._file.other_starts)

    def unknown_calls(self) -> list[str]:
        starts = _between(self._file.call_starts, self.start, self.end)
        calls = (UNKNOWN_CALL.match(self._file.text, start) for start in starts)
        return [called_name(call) for call in calls if call]

    def contains(self, text: bytes) -> bool:
        return self._file.text.find(text, self.start, self.end) >= 0

    def strings(self) -> bytes:
        return self._file.text[self.start : self.end]

    def _references_at(self, starts: list[int]) -> list[Reference]:
        text = self._file.text
        inside = _between(starts, self.start, self.end)
        return [reference for start in inside if (reference := reference_at(text, start))]

    def uncuttable_reason(self) -> str | None:
        return None

    def _text_of(self, node: "Node") -> str:
        return self._file.text[node.start_byte : node.end_byte].decode(errors="replace")


def edited(source: bytes, edits: Iterable[Edit]) -> bytes:
    """Replace ranges of the source. A range inside of one that is replaced does not count."""
    pieces, position = [], 0
    for start, end, new in sorted(edits, key=lambda edit: edit[:2]):
        if start >= position:
            pieces += [source[position:start], new]
            position = end
    return b"".join([*pieces, source[position:]])


def blank(source: bytes, start: int, end: int) -> Edit:
    """Return the edit that leaves only the line ends of a range."""
    return start, end, b"\n" * source.count(b"\n", start, end)


def _between(offsets: list[int], start: int, end: int) -> list[int]:
    return offsets[bisect_left(offsets, start) : bisect_left(offsets, end)]


def _members(outer: "Node") -> "Iterator[Node]":
    for node in outer.children:
        if node.type in ("block", "attribute", "object_elem"):
            yield node
        elif node.type in _WRAPPERS:
            yield from _members(node)


@cache
def _query() -> "Query":
    from tree_sitter import Query

    language = literals.parser().language
    assert language is not None
    return Query(language, "(variable_expr) @variable (function_call) @call (comment) @comment")
