"""Find what an argument reads, and what is read of a block.

The search follows local values and modules, and stops at resources and data sources. demands.py
has the rules inside one expression.
"""

import re
from collections.abc import Collection, Container, Iterable, Iterator
from collections.abc import Set as AbstractSet
from functools import cache
from itertools import chain
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.bodies import Body, read_body
from pyengine.client.configuration.graph.demands import (
    EVALUATED,
    KEYS,
    NO_FIELD,
    NO_VALUE,
    WHOLE,
    Demand,
    Part,
    demands,
)
from pyengine.client.configuration.graph.dependencies import ALL, ORDER, Configuration
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, parent, show
from pyengine.client.configuration.syntax.expressions import ANY, file_calls
from pyengine.client.configuration.syntax.items import (
    STATEMENTS,
    UNKNOWN_BLOCKS,
    Reference,
)

# The path of a read that takes no attribute of a block, but only which instances it has.
INSTANCES: Final = ("(instances)",)
# These give no value to an attribute, except for_each through `each`.
_META_ARGUMENTS: Final = frozenset(
    {"count", "for_each", "depends_on", "provider", "lifecycle", "provisioner", "connection"}
)
# These depend on the time of the plan, on the place of the checkout, or on unknown files.
# `timestamp` and `uuid` are not among them: a plan shows their results as unknown.
SURROUNDINGS: Final = re.compile(
    rb"\b(plantimestamp|abspath|pathexpand|direxists)\s*\(|\bpath\s*\.\s*cwd\b"
)
# The path of a variable's value, as opposed to the members of its block.
_OWN_VALUE: Final = "(own value)"
_SET_TYPE: Final = re.compile(r"\bset\s*\(")


class Read(NamedTuple):
    """A variable, or a part of a resource, a data source or an opaque module."""

    node: Node
    # The attribute, and the fields below it. It is empty for the whole value.
    path: tuple[str, ...] = ()


class FileRead(NamedTuple):
    """The call of a file function in an item."""

    item: Node
    function: str
    # The pattern of the path (syntax/expressions.py).
    pattern: str
    # If the path is computed, its expression. It is empty if kl cannot isolate that.
    expression: str = ""

    @property
    def is_literal(self) -> bool:
        """Return whether the pattern is the path itself."""
        return ANY not in self.pattern

    def describe(self) -> str:
        """Return the call as it is written. The value of its path may be a secret."""
        return f"{self.function}({' '.join(self.expression.split()) or '...'}) in {show(self.item)}"


class Untraced(NamedTuple):
    """A value that no plan records."""

    name: str
    # Without either flag, it is the result of a function.
    is_ephemeral: bool = False
    # It comes from syntax that kl does not know.
    is_unknown: bool = False


AnyRead = Read | FileRead | Untraced
Reads = set[AnyRead]
# A read, or the part of an item in which the search goes on.
_Target = AnyRead | tuple[Node, Part]


class ValueFlow:
    """The reads of one configuration."""

    def __init__(self, configuration: Configuration, *, with_counts: bool = True) -> None:
        """`with_counts`: the outputs of a module also read its `count`, and its keys."""
        self._configuration, self._with_counts = configuration, with_counts
        self._direct = cache(self._find_direct)

    def arguments(self, block: Node) -> set[str]:
        """Return the names of a block's arguments and nested blocks."""
        return self._body(block).keys() - _META_ARGUMENTS

    def is_opaque(self, call: Node) -> bool:
        """Return whether an item calls a module that is not downloaded."""
        is_call = call.kind == "module" and call in self._configuration
        return is_call and not self._configuration.module(call.called_module).files

    def users_of(
        self, block: Node, dependents: Dependents, without: AbstractSet[Node] = frozenset()
    ) -> set[Node]:
        """Return a block and the items that its value may reach, up to the nearest objects.

        The references that the items in `without` have to the block itself do not count.
        """
        users, todo = {block}, [block]
        while todo:
            node = todo.pop()
            new = {user for user, use in dependents.of(node) if use != ORDER}
            if node == block:
                new -= without
            elif node.kind == "module":
                # A call's `each` reaches the module only through the arguments.
                arguments = self._configuration.module(node.module).keys("argument")
                new = {user for user in new if user.module != node.called_module}
                new |= {
                    Node(node.module, key) for key in arguments if key.startswith(f"{node.key}(")
                }
            todo += (user for user in new - users if not user.is_object)
            users |= new
        return users

    def uses_of(
        self, block: Node, users: Collection[Node], through: Container[Node], *, with_types: bool
    ) -> set[tuple[str, ...]]:
        """Return the paths of the parts that some users take from a block, `through` some items.

        `with_types`: a variable with a type takes its value whole, since the type may demand more.
        """
        start = [
            (user, part) for user in users for part in self._needed(user, with_types=with_types)
        ]
        reads = (read for read in self._search(start, through) if isinstance(read, Read))
        return {read.path for read in reads if read.node == block}

    def _needed(self, node: Node, *, with_types: bool) -> Iterator[Part]:
        """Yield the parts of an item that Terraform needs, even if nothing refers to that item."""
        if with_types and node.kind == "var" and self._type(node) != "any":
            yield Part((_OWN_VALUE,))
        is_passed_on = node.kind in ("local", "argument") and not self.is_opaque(node.call)
        for name in self._body(node):
            is_argument = node.kind == "module" and name not in ("count", "for_each")
            is_address = name == "depends_on" or (
                node.kind in STATEMENTS and name in ("from", "to")
            )
            if is_address or is_argument:  # an argument is an item of its own
                continue
            yield EVALUATED.behind(name)
            is_result = (node.kind, name) == ("output", "value") and not is_root_output(node)
            if not (is_passed_on or is_result):
                yield KEYS.behind(name) if name == "for_each" else Part((name,))

    def reads(self, block: Node, part: Part) -> Reads:
        """Return what a part of a block reads. Its path starts with the name of a member."""
        return self._search([(block, part)], None)

    def reads_of(self, node: Node, demand: Demand) -> Reads:
        """Return what a part of one name in an item reads."""
        return self._search(self._follow_name(node, demand.name, demand.part), None)

    def steps(self, block: Node, part: Part) -> Iterator[tuple[Node, terms.Object, Part]]:
        """Yield each item that `reads` passes through, with the members and part that matter."""
        for target in self._walk([(block, part)], None):
            if not isinstance(target, Read | FileRead | Untraced):
                yield target[0], self._members(*target), target[1]

    def _search(self, start: Iterable[_Target], through: Container[Node] | None) -> Reads:
        found = self._walk(start, through)
        return {target for target in found if isinstance(target, Read | FileRead | Untraced)}

    def _walk(self, start: Iterable[_Target], through: Container[Node] | None) -> Iterator[_Target]:
        todo = list(start)
        seen = set(todo)
        while todo:
            yield (target := todo.pop())
            if isinstance(target, Read | FileRead | Untraced):
                continue
            for further in self._direct(*target):
                if isinstance(further, Read | FileRead | Untraced):
                    yield further
                elif further not in seen and (through is None or further[0] in through):
                    seen.add(further)
                    todo.append(further)

    def _find_direct(self, node: Node, part: Part) -> list[_Target]:
        """Return the reads of one item, and the parts of other items that it takes."""
        if part.path == (_OWN_VALUE,):
            return list(self._follow_variable(node, WHOLE))
        found: list[_Target] = []
        for needed in chain(demands(self._members(node, part), part), self._guesses(node)):
            if isinstance(needed, Demand):
                found += self._follow_name(node, needed.name, needed.part)
            else:
                found += self._of_text(node, needed.written or f"{needed.function}(")
                found += _files_of(node, needed)
        return found

    def _members(self, node: Node, part: Part) -> terms.Object:
        """Return the members of an item that matter for a part. The others need no parsing."""
        body = self._body(node)
        return terms.Object({name: body[name] for name in body if part.below(name)})

    def _guesses(self, node: Node) -> Iterator[Demand | terms.Call]:
        """Take whole what only a plain scan finds beside a heredoc, where the parser may err."""
        for item in self._configuration.items(node):
            missed = {each.key for each in item.guesses} - {each.key for each in item.needs}
            texts = self._configuration.module(node.module).texts_of(node.key) if missed else []
            if any(b"<<" in text for _, text in texts):
                yield from demands(terms.Tuple(list(map(terms.reference, missed))), WHOLE)

    def _of_text(self, node: Node, text: str) -> Iterator[_Target]:
        """Yield the values that some text takes from its surroundings, or from unknown syntax."""
        configuration, blocks = self._configuration, Node(node.module, UNKNOWN_BLOCKS)
        for match in SURROUNDINGS.finditer(text.encode()):
            yield Untraced(f"{match[1].decode()}()" if match[1] else "path.cwd")
        if configuration.is_tofu and "templatestring" in text:  # its template may call `file`
            yield Untraced(f"templatestring(...) in {show(node)}")
        for name in configuration.unknown_reads(node) if configuration.unknown else ():
            if name in "".join(text.split()):
                yield Untraced(f"{name} at {configuration.location(node)}", is_unknown=True)
                if blocks in configuration:
                    yield blocks, WHOLE

    def _follow_name(self, node: Node, name: str, part: Part) -> Iterator[_Target]:
        """Yield where a name in an item leads."""
        if name == "each":
            element = part.below("value") or Part((NO_FIELD,))
            yield node.call if node.kind == "argument" else node, element.behind("for_each", ALL)
        elif name == "self":
            yield from _read_of(node, part)
        else:
            length = 2 if name in ("data", "ephemeral", "action", "resource") else 1
            key = ".".join([name, *part.path[:length]]).removeprefix("resource.")
            yield from self._of_text(node, key)
            yield from self._follow(Node(node.module, key), Part(part.path[length:], part.omitted))

    def _follow(self, item: Node, part: Part) -> Iterator[_Target]:
        """Yield where a part of an item's value comes from."""
        if repetition := item in self._configuration and self._configuration.repetition(item):
            part = (part.in_map() if repetition == "for_each" else part).rest()
        for node, _ in self._configuration.resolve(item.module, Reference(item.key)):
            if node.is_object or self.is_opaque(node):
                yield from _read_of(node, part)
            elif node.kind == "module":
                yield from self._follow_repetition(node, part)
            elif node.kind == "output" and (output := part.below(node.name)):
                yield node, self._before_conversion(node, output).behind("value")
            elif node.kind == "local":
                yield node, part.behind("value")
            elif node.kind == "var":
                yield from self._follow_variable(node, part)
            elif node.kind == "ephemeral":
                yield Untraced(show(node), is_ephemeral=True)

    def _follow_repetition(self, call: Node, part: Part) -> Iterator[_Target]:
        """Without counts, the keys of a call still matter to an expression that takes them."""
        if self._with_counts:
            yield call, Part(("count",))
        if self._with_counts or part.path == (NO_FIELD,):
            yield call, KEYS.behind("for_each")

    def _follow_variable(self, variable: Node, part: Part) -> Iterator[_Target]:
        if self._configuration.fact(variable, "ephemeral") != "true":
            yield Read(variable)
        elif not variable.module:
            yield Untraced(variable.key, is_ephemeral=True)
        call = parent(variable.module)
        argument = Node(call.module, f"{call.key}({variable.name})")
        if variable.module and argument in self._configuration:
            yield argument, self._before_conversion(variable, part).behind("value")

    def _before_conversion(self, node: Node, part: Part) -> Part:
        """The keys and the order of a set depend on all fields of its elements."""
        if part.path and _SET_TYPE.search(self._type(node)):
            return Part(tuple(step for step in part.keys if step != NO_VALUE))
        return part

    def _type(self, node: Node) -> str:
        """Return the text of the type of a variable or an output."""
        body = self._body(node)
        return body.text("type").strip('"') if "type" in body else "any"

    def _body(self, node: Node) -> Body:
        return read_body(self._configuration, node)


def _read_of(block: Node, part: Part) -> Iterator[Read]:
    path = part.in_map().keys
    if path == (NO_FIELD,):
        yield Read(block, INSTANCES)
    elif path != (NO_VALUE,):
        yield Read(block, path)


def _files_of(item: Node, call: terms.Call) -> Iterator[FileRead]:
    if call.written:
        _, pattern = next(file_calls(f"{call.function}({call.written})".encode()))
        yield FileRead(item, call.function, pattern, call.written if ANY in pattern else "")
