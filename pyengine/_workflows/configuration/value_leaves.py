"""Take an expression apart, into the *leaves* whose references value_flow.py follows.

Where an expression only assembles a value, as a literal map or `merge` does, just the wanted part
counts. Any other expression is a leaf, and counts with all that it mentions.

A loop takes from its collection what its body takes from the iterator. So each of these reads only
the IDs of the subnets, and which subnets there are:

    [for subnet in data.aws_subnet.all : subnet.id]
    values(data.aws_subnet.all)[*].id
"""

import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyengine._workflows.configuration.graph import ALL
from pyengine._workflows.configuration.value_parts import (
    INDEXES,
    KEYS,
    SPLAT,
    WHOLE,
    Part,
    constant_key,
    steps_after,
)

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# Functions whose result has each field of their arguments in the same place.
_ASSEMBLING: Final = re.compile(
    rb"merge|concat|flatten|try|coalesce|to(?:map|list|set)|(?:json|yaml)encode|sensitive"
)
# Those of them that move, merge or encode the elements of a collection.
_RESHAPING: Final = (b"flatten", b"toset", b"jsonencode", b"yamlencode")
# Functions that take only elements or keys from their first argument.
_SELECTING: Final = (b"values", b"one", b"element", b"keys", b"length")
# Syntax that only groups its children.
_CONTAINERS: Final = ("config_file", "body", "collection_value", "object")
_LOOPS: Final = ("for_tuple_expr", "for_object_expr", "template_for")
# A name, unless it is an attribute or the key of an entry. A word in a string counts, to be safe.
_USE: Final = rb"(?<![\w\x80-\xff.])%s(?![\w\x80-\xff-]|\s*=[^=>])"


class Leaf(NamedTuple):
    """An expression that cannot be taken apart."""

    syntax: "Syntax"
    # Its text, with spaces in place of the loops, which have their own leaves.
    text: bytes
    # The part of its value that matters.
    part: Part

    def part_of(self, start: int, end: int) -> Part:
        """Return the part that matters of a term in the text."""
        return self.part if (start, end) == (0, len(self.text)) else WHOLE


class Leaves:
    """Finds the leaves of expressions. Without `follows_loops`, a loop is one leaf."""

    def __init__(self, *, follows_loops: bool) -> None:
        self._follows_loops = follows_loops

    def of(self, syntax: "Syntax", part: Part) -> Iterator[Leaf]:
        """Yield the expressions that make up a part of a value."""
        children = syntax.named_children
        if syntax.type in ("attribute", "block", "object_elem"):
            yield from self._of_member(syntax, part)
        elif syntax.type in _CONTAINERS or (syntax.type == "expression" and len(children) == 1):
            yield from self._of_each(children, part)
        elif syntax.type == "tuple":
            is_indexed = self._follows_loops and part.path and part.path[0] in INDEXES
            yield from self._of_each(children, part.of_element() if is_indexed else part)
        elif syntax.type == "conditional" and len(children) == 3:
            yield from self._of_opaque(children[0], WHOLE)
            yield from self._of_each(children[1:], part)
        elif syntax.type == "function_call" and len(children) == 2:
            yield from self._of_call(syntax, part)
        else:
            yield from self._of_opaque(syntax, part)

    def _of_each(self, expressions: Iterable["Syntax"], part: Part) -> Iterator[Leaf]:
        for expression in expressions:
            yield from self.of(expression, part)

    def _of_call(self, call: "Syntax", part: Part) -> Iterator[Leaf]:
        function, arguments = _function_and_arguments(call)
        second = _text(arguments[1]) if len(arguments) > 1 else b""
        if function == b"lookup" and second.startswith(b'"') and (key := constant_key(second)):
            yield from self.of(arguments[0], part.behind([key]))
            yield from self._of_each(arguments[2:], part)
        elif _ASSEMBLING.fullmatch(function):
            is_reshaped = function in _RESHAPING or arguments[-1].type == "ellipsis"
            is_path_lost = self._follows_loops and is_reshaped and part.path
            yield from self._of_each(arguments, WHOLE if is_path_lost else part)
        else:
            yield from self._of_opaque(call, part)

    def _of_member(self, member: "Syntax", part: Part) -> Iterator[Leaf]:
        """Yield the leaves of an argument, a nested block or an entry of a map, if it matters."""
        name = name_of(member)
        if not name:
            yield from self._of_opaque(member, WHOLE)
        elif inner := part.below(name):
            if member.type != "block":
                yield from self.of(member.named_children[-1], inner)
            elif member.named_children[0].text == b"dynamic":
                yield from self._of_dynamic(member, inner)
            else:
                yield from self._of_each(members_of(member), inner)

    def _of_dynamic(self, block: "Syntax", part: Part) -> Iterator[Leaf]:
        iterator, collection, body = name_of(block).encode(), None, list[Leaf]()
        for member in members_of(block):
            name = name_of(member)
            if name == "content":
                body += self.of(member, part.behind(["content"]))
            elif name == "for_each" and self._follows_loops:
                collection = member.named_children[-1]
            elif name == "iterator":
                iterator = _text(member.named_children[-1]).strip(b'()" \t\r\n')
            else:
                body += self._of_opaque(member, WHOLE)
        yield from body

        if collection:
            values = (use.below("value") for use in _uses(iterator, body))
            yield from self._of_collection(collection, filter(None, values))

    def _of_opaque(self, syntax: "Syntax", part: Part) -> Iterator[Leaf]:
        """Yield an expression as a leaf, and the leaves of the loops inside it."""
        leaf = Leaf(syntax, _text(syntax), part)
        rest = bytearray(leaf.text)
        for loop in _outermost_loops(syntax) if self._follows_loops else ():
            start, end = (offset - syntax.start_byte for offset in loop.byte_range)
            rest[start:end] = b" " * (end - start)
            steps, end = steps_after(leaf.text, end)
            wanted = leaf.part_of(start, end).behind(steps)
            if loop.type == "function_call":
                yield from self._of_selection(loop, wanted)
            else:
                yield from self._of_loop(loop, wanted)
        yield leaf._replace(text=bytes(rest))

    def _of_selection(self, call: "Syntax", part: Part) -> Iterator[Leaf]:
        function, (collection, *others) = _function_and_arguments(call)
        yield from self._of_each(others, WHOLE)
        if function == b"values":
            yield from self._of_collection(collection, [part.of_element()])
        elif function in (b"one", b"element"):
            yield from self._of_collection(collection, [part])
        else:
            yield from self.of(collection, KEYS)

    def _of_loop(self, loop: "Syntax", part: Part) -> Iterator[Leaf]:
        """Yield the leaves of a `for` expression or directive."""
        head = next(child for child in loop.named_children if _is_head(child))
        others = [child for child in loop.named_children if child != head]
        result = _result_of(loop, part)
        body: list[Leaf] = []
        for child in others:
            body += self.of(child, part.of_element() if child == result else WHOLE)
        yield from body

        iterator = _text(_children_of_type(head, "identifier")[-1])
        (collection,) = _children_of_type(head, "expression")
        yield from self._of_collection(collection, _uses(iterator, body))

    def _of_collection(self, collection: "Syntax", parts: Iterable[Part]) -> Iterator[Leaf]:
        """Yield the leaves for the keys of a collection, and for some parts of its elements."""
        for part in {KEYS, *(part.behind([ALL]) for part in parts)}:
            yield from self.of(collection, part)


def members_of(syntax: "Syntax") -> "list[Syntax]":
    """Return the arguments and nested blocks of a block or a file."""
    return [member for body in _children_of_type(syntax, "body") for member in body.named_children]


def name_of(member: "Syntax") -> str:
    """Return the attribute or the key that a member sets, or "" if that is computed."""
    first, second = member.named_children[:2]
    is_dynamic = member.type == "block" and first.text == b"dynamic"
    return constant_key(_text(second if is_dynamic else first)) or ""


def _uses(iterator: bytes, body: Iterable[Leaf]) -> Iterator[Part]:
    """Yield the parts of an iterator that the body of its loop takes."""
    pattern = re.compile(_USE % re.escape(iterator))
    for leaf in body:
        for use in pattern.finditer(leaf.text):
            steps, end = steps_after(leaf.text, use.end())
            yield leaf.part_of(use.start(), end).behind(steps)


def _result_of(loop: "Syntax", part: Part) -> "Syntax | None":
    """Return the expression of a loop's elements, if the first step of `part` selects one."""
    is_grouped = bool(_children_of_type(loop, "ellipsis"))
    is_wrapped = loop.type == "for_object_expr" and part.path[:1] == (SPLAT,)
    if loop.type == "template_for" or is_grouped or is_wrapped:
        return None
    return _children_of_type(loop, "expression")[-1]


def _outermost_loops(syntax: "Syntax") -> "Iterator[Syntax]":
    """Yield the loops, and the calls that select from a collection, that no other contains."""
    todo = [syntax]
    while todo:
        inner = todo.pop()
        if (inner.type in _LOOPS or _is_selection(inner)) and not inner.has_error:
            yield inner
        else:
            todo += inner.named_children


def _is_selection(syntax: "Syntax") -> bool:
    if syntax.type != "function_call" or syntax.named_child_count != 2:
        return False
    function, arguments = _function_and_arguments(syntax)
    return function in _SELECTING and arguments[-1].type != "ellipsis"


def _is_head(syntax: "Syntax") -> bool:
    return syntax.type in ("for_intro", "template_for_start")


def _function_and_arguments(call: "Syntax") -> "tuple[bytes, list[Syntax]]":
    function, arguments = call.named_children
    return _text(function), arguments.named_children


def _children_of_type(syntax: "Syntax", kind: str) -> "list[Syntax]":
    return [child for child in syntax.named_children if child.type == kind]


def _text(syntax: "Syntax") -> bytes:
    return syntax.text or b""
