"""Follow a resource's whole objects through one expression, to the attributes taken from them.

The *depth* of a value is the number of collections around the objects in it. So `x.y` has depth 1
if that block has instance keys, `x.y["a"]` has depth 0, and `[x.y]` has depth 2. A step into a
value of depth 0 names an attribute.

Only the forms below are followed. Any other form reads ALL attributes.
"""

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from pyengine._workflows.configuration.graph import ALL
from pyengine._workflows.configuration.items import STATEMENTS
from pyengine._workflows.configuration.syntax import NativeFile

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# `.name`, `[*].name`, `["name"]`, or the "name" in a call of `lookup`.
_NAME: Final = re.compile(r'(?:\[\*\])?\.([\w-]+)|\["([\w-]+)"\]|"([\w-]+)"')


class WholeObjects:
    """Follows objects in one file of one module. Each method returns attribute names, or ALL."""

    def __init__(self, file: NativeFile, passed_to: Callable[[str, int], set[str]]) -> None:
        """`passed_to` continues at the item with a key, such as "local.all", for a depth."""
        self._file, self._passed_to = file, passed_to

    def of_reference(self, start: int, key: str, depth: int) -> set[str]:
        """Follow the reference to an item, such as `x.y` or `local.all`, at an offset."""
        variable = self._file.variable_at(start)
        name = variable.next_named_sibling if variable else None
        if name is None or self._file.text[start : name.end_byte] != key.encode():
            return {ALL}
        return self._follow(name, depth)

    def of_self(self, start: int, end: int) -> set[str]:
        """Follow `self` in the block with this range."""
        return self._follow_name("self", start, end, 0)

    def _follow(self, last: "Syntax", depth: int) -> set[str]:
        """Follow the value that ends with the node `last`."""
        step, expression = last.next_named_sibling, last.parent
        if step and step.type in ("get_attr", "index"):
            return self._follow(step, depth - 1) if depth else self._name_in(step)
        if step and step.type == "splat" and depth == 1 and self._function_of(last) == "values":
            return self._name_in(step)
        if step or expression is None or expression.type != "expression":
            return {ALL}
        if expression.children[0].type in ("operation", "conditional"):
            return {ALL}  # the parser has attached the steps of an operand to its operation
        return self._follow_use(expression, depth)

    def _follow_use(self, expression: "Syntax", depth: int) -> set[str]:
        """Follow a complete expression into the construct around it."""
        user = expression.parent
        if user is None or _has_ellipsis(user):
            return {ALL}
        is_value = expression == _expressions_in(user)[-1]  # and not a key
        match user.type:
            case "expression":  # in parentheses
                return self._follow(expression, depth)
            case "tuple":
                return self._follow_collection(user, depth)
            case "object_elem" | "for_tuple_expr" | "for_object_expr" if is_value:
                return self._follow_collection(user, depth)
            case "for_intro" if depth:
                return self._follow_loop(user, depth)
            case "function_arguments":
                return self._follow_call(user, expression, depth)
            case "attribute":
                return self._follow_argument(user, depth)
        return {ALL}

    def _follow_collection(self, part: "Syntax", depth: int) -> set[str]:
        """Follow the tuple, object or `for` expression that has the value as an element."""
        collection = part.parent
        while collection and collection.type not in ("collection_value", "for_expr"):
            collection = collection.parent
        return self._follow(collection, depth + 1) if collection else {ALL}

    def _follow_loop(self, intro: "Syntax", depth: int) -> set[str]:
        """Follow the `v` of `for k, v in VALUE`."""
        assert intro.parent is not None
        names = [child for child in intro.children if child.type == "identifier"]
        body = intro.end_byte, intro.parent.end_byte
        return self._follow_name(self._text(names[-1]), *body, depth - 1)

    def _follow_call(self, arguments: "Syntax", value: "Syntax", depth: int) -> set[str]:
        call, values = arguments.parent, _expressions_in(arguments)
        assert call is not None
        match self._function_of(call):
            case "keys" | "length" if depth:
                return set()
            case "lookup" if value == values[0] and len(values) > 1:
                return self._follow(call, depth - 1) if depth else self._name_in(values[1])
            case "values" if depth:
                return self._follow(call, depth)
            case "try":
                return self._follow(call, depth)
        return {ALL}

    def _follow_argument(self, argument: "Syntax", depth: int) -> set[str]:
        """Follow the value of an argument in a top-level block."""
        block = argument.parent.parent if argument.parent else None
        around = block.parent.parent if block and block.parent else None
        if block is None or around is None or around.type != "config_file":
            return {ALL}
        name = self._text(argument.children[0])
        kind, label = (self._text(child).strip('"') for child in block.children[:2])
        if kind == "locals":
            return self._passed_to(f"local.{name}", depth)
        if name == "depends_on" or (kind in STATEMENTS and name in ("from", "to")):
            return set()
        if name == "for_each" and depth:
            return self._follow_each(block, depth - 1)
        if kind == "module":
            return self._passed_to(f"module.{label}({name})", depth)
        if kind == "output" and name == "value":
            return self._passed_to(f"output.{label}", depth)
        return {ALL}

    def _follow_each(self, block: "Syntax", depth: int) -> set[str]:
        """Follow `each.value` in a block."""
        found = set()
        for variable in self._uses_of("each", *block.byte_range):
            step = variable.next_named_sibling if variable else None
            if step and self._text(step) == ".value":
                found |= self._follow(step, depth)
            elif not step or self._text(step) != ".key":
                found.add(ALL)
        return found

    def _follow_name(self, name: str, start: int, end: int, depth: int) -> set[str]:
        """Follow a name in a range. An inner loop that reuses the name can only add attributes."""
        found = set()
        for variable in self._uses_of(name, start, end):
            found |= self._follow(variable, depth) if variable else {ALL}
        return found

    def _uses_of(self, name: str, start: int, end: int) -> Iterator["Syntax | None"]:
        """Yield the uses of a name in a range, and None for text that only looks like one."""
        word = re.compile(re.escape(name.encode()) + rb"(?![\w-])")
        for offset in self._file.starts_between(start, end, guesses=True):
            if word.match(self._file.text, offset):
                yield self._file.variable_at(offset)

    def _function_of(self, node: "Syntax") -> str:
        return self._text(node).partition("(")[0] if node.type == "function_call" else ""

    def _name_in(self, step: "Syntax") -> set[str]:
        match = _NAME.fullmatch(self._text(step))
        return {match[1] or match[2] or match[3]} if match else {ALL}

    def _text(self, node: "Syntax") -> str:
        return self._file.text[node.start_byte : node.end_byte].decode(errors="replace")


def _expressions_in(node: "Syntax") -> list["Syntax"]:
    return [child for child in node.children if child.type == "expression"]


def _has_ellipsis(node: "Syntax") -> bool:
    return any(child.type == "ellipsis" for child in node.children)
