"""Find what an argument reads: variables, attributes of objects, and files.

The search follows local values and modules, and stops at resources and data sources. Nothing is
evaluated. Where an expression only assembles a value, as a literal map or `merge` does, the search
follows just the wanted `Part`. Any other expression counts with all that it mentions:

    locals { job = { id = var.job_id, stage = var.stage } }
    name = "${local.job.stage}-web"       reads var.stage
    name = values(local.job)[1]           reads var.job_id and var.stage
"""

import re
from collections.abc import Iterator
from functools import cache
from itertools import takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from pyengine import hcl
from pyengine._workflows.configuration.addresses import Node, parent
from pyengine._workflows.configuration.expressions import ANY, DOTTED, file_calls, reference_at
from pyengine._workflows.configuration.graph import ALL, Configuration
from pyengine._workflows.configuration.items import Reference
from pyengine._workflows.configuration.remote_states import without_comments

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# These give no value to an attribute, except for_each through `each`.
_META_ARGUMENTS: Final = frozenset(
    {"count", "for_each", "depends_on", "provider", "lifecycle", "provisioner", "connection"}
)
# Functions whose result has each field of their arguments in the same place.
_ASSEMBLING: Final = re.compile(
    rb"merge|concat|flatten|try|coalesce|to(?:map|list|set)|(?:json|yaml)encode|sensitive"
)
# Syntax that only groups its children.
_CONTAINERS: Final = ("config_file", "body", "collection_value", "object", "tuple")
# Terraform converts numbers to keys and to list indexes, so no key that starts with one counts.
_NAME: Final = rb"([A-Za-z_\x80-\xff][\w\x80-\xff-]*)"
_QUOTED: Final = rb'"(?!\d)([^"\\$%]+)"'
_CONSTANT_KEY: Final = re.compile(_NAME + b"|" + _QUOTED)
# A name, a constant key, or an index that may select any element.
_STEP: Final = re.compile(
    rb'\s*(?:\.\s*%s|\[\s*%s\s*\]|\[(?:[^]["]*|"\d[^"]*")\]|\.\s*(?:\d+|\*))' % (_NAME, _QUOTED)
)


class Read(NamedTuple):
    """A variable, or a part of a resource, a data source or an opaque module."""

    node: Node
    # The attribute, and the fields below it. It is empty for the whole value.
    path: tuple[str, ...] = ()


class FileRead(NamedTuple):
    """A file with a literal path."""

    module: str
    pattern: str


class Part(NamedTuple):
    """The part of a value that matters. Its paths have no list indexes."""

    # The keys that lead to it. ALL stands for each key.
    path: tuple[str, ...] = ()
    # The dotted paths below it that do not matter.
    omitted: frozenset[str] = frozenset()

    def below(self, key: str) -> "Part | None":
        """Return the part of one field, or None if that field does not matter."""
        if self.path:
            return Part(self.path[1:], self.omitted) if self.path[0] in (key, ALL) else None
        if key in self.omitted:
            return None
        inner = (
            path.removeprefix(f"{key}.") for path in self.omitted if path.startswith(f"{key}.")
        )
        return Part((), frozenset(inner))


Reads = set[Read | FileRead]
_WHOLE: Final = Part()
# The text of an expression that the search cannot take apart, and the part of it that matters.
_Leaf = tuple[bytes, Part]


class ValueFlow:
    """The reads of one configuration."""

    def __init__(self, configuration: Configuration, *, with_counts: bool = True) -> None:
        """`with_counts`: the outputs of a module also read its `count`."""
        self._configuration, self._with_counts = configuration, with_counts
        self._members = cache(self._parse)
        self._direct = cache(self._find_direct)

    def arguments(self, block: Node) -> set[str]:
        """Return the names of a block's arguments and nested blocks. In JSON, that is ALL."""
        members = self._members(block)
        return {ALL} if members is None else set(map(_name_of, members)) - _META_ARGUMENTS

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
                if isinstance(target, Read | FileRead):
                    found.add(target)
                elif target not in seen:
                    seen.add(target)
                    todo.append(target)
        return found

    def _find_direct(self, node: Node, part: Part) -> list[Read | FileRead | tuple[Node, Part]]:
        """Return the reads of one item, and the parts of other items that it takes."""
        found: list[Read | FileRead | tuple[Node, Part]] = []
        members = self._members(node)
        if members is None:
            files = [call for item in self._configuration.items(node) for call in item.files]
            for item in self._configuration.items(node):
                for reference in item.needs:
                    steps = [reference.first, reference.second]
                    steps = [step if step.isidentifier() else ALL for step in steps]
                    found += self._follow(node.module, reference, steps, _WHOLE)
            if node.kind == "argument":  # it may read `each`
                found.append((node.call, _WHOLE))
        else:
            files = []
            for text, inner in (leaf for member in members for leaf in _leaves(member, part)):
                files += file_calls(text)
                found += self._scan(node, text, inner)
        return found + [FileRead(node.module, path) for _, path in files if ANY not in path]

    def _scan(self, node: Node, text: bytes, part: Part) -> Iterator[Read | tuple[Node, Part]]:
        """Follow each reference in a text. `part` applies if the text is nothing but that."""
        for match in DOTTED.finditer(text):
            steps, end = _steps_at(text, match.start())
            is_whole_text = match.start() == 0 and end == len(text) and ALL not in steps
            inner = part if is_whole_text else _WHOLE
            if steps[0] == "each":
                # No map has the field "", so `each.key` takes nothing from a map of maps.
                path = _extended(steps[2:], inner) if steps[1:2] == ["value"] else Part(("",))
                repeated = node.call if node.kind == "argument" else node
                yield repeated, Part(("for_each", ALL, *path.path), path.omitted)
            elif reference := reference_at(text, match.start()):
                labels = reference.key.count(".") + 1 + (steps[0] == "resource")
                yield from self._follow(node.module, reference, steps[labels:], inner)

    def _follow(
        self, module: str, reference: Reference, steps: list[str], part: Part
    ) -> Iterator[Read | tuple[Node, Part]]:
        """Yield where a reference leads. `steps` come after the address of its item."""
        if self._configuration.repetition(Node(module, reference.key)):
            steps, part = steps[1:], part if steps else _WHOLE
        wanted = _extended(steps, part)
        for node, attribute in self._configuration.resolve(module, reference):
            if node.is_object or self.is_opaque(node):
                path = _extended(list(wanted.path), _WHOLE).path
                yield Read(node, path or (() if attribute == ALL else (attribute,)))
            elif node.kind == "module" and self._with_counts:
                yield node, Part(("count",))
            elif node.kind == "output":
                if output := wanted.below(node.name):
                    yield node, Part(("value", *output.path), output.omitted)
            elif node.kind == "local":
                yield node, Part((node.name, *wanted.path), wanted.omitted)
            elif node.kind == "var":
                yield from self._follow_variable(node, wanted)

    def _follow_variable(self, variable: Node, part: Part) -> Iterator[Read | tuple[Node, Part]]:
        if self._configuration.fact(variable, "ephemeral") != "true":
            yield Read(variable)
        call = parent(variable.module)
        argument = Node(call.module, f"{call.key}({variable.name})")
        if variable.module and argument in self._configuration:
            yield argument, Part((variable.name, *part.path), part.omitted)

    def _parse(self, node: Node) -> "list[Syntax] | None":
        """Return the members of a block, or an assignment itself. None for an item in JSON."""
        texts = native_texts(self._configuration, node)
        members = []
        for text in texts:
            (top,) = _members_of(hcl.syntax_tree(without_comments(text + b"\n")))
            members += _members_of(top) if top.type == "block" else [top]
        return members if texts else None


def native_texts(configuration: Configuration, node: Node) -> list[bytes]:
    """Return the text of an item and of its overrides, unless one of them is JSON."""
    directory = configuration.module(node.module)
    files, items = directory.files_of(node.key), directory.items(node.key)
    if len(files) != len(items) or any(file.is_json for file in files):
        return []
    return [
        directory.sources[file.name][item.start : item.end]
        for file, item in zip(files, items, strict=True)
    ]


def _extended(steps: list[str], part: Part) -> Part:
    """Return the part of an item that a reference takes. After an index, any element may count."""
    keys = tuple(takewhile(lambda step: step != ALL, steps))
    return Part(keys + part.path, part.omitted) if len(keys) == len(steps) else Part(keys)


def _steps_at(text: bytes, start: int) -> tuple[list[str], int]:
    """Return the names of a reference, with ALL for each index, and where the reference ends."""
    end = text.index(b".", start)
    steps = [text[start:end].strip().decode(errors="replace")]
    while step := _STEP.match(text, end):
        steps.append((step[1] or step[2] or ALL.encode()).decode(errors="replace"))
        end = step.end()
    return steps, end


def _leaves(syntax: "Syntax", part: Part) -> Iterator[_Leaf]:
    """Yield the expressions that make up a part of a value."""
    children, text = syntax.named_children, syntax.text or b""
    if syntax.type in ("attribute", "block", "object_elem"):
        yield from _leaves_of_member(syntax, part)
    elif syntax.type in _CONTAINERS or (syntax.type == "expression" and len(children) == 1):
        for child in children:
            yield from _leaves(child, part)
    elif syntax.type == "conditional" and len(children) == 3:
        yield children[0].text or b"", _WHOLE
        yield from _leaves(children[1], part)
        yield from _leaves(children[2], part)
    elif syntax.type == "function_call" and len(children) == 2:
        function, arguments = children[0].text, children[1].named_children
        key = _constant_key(arguments[1]) if len(arguments) > 1 else None
        if function == b"lookup" and key and (arguments[1].text or b"").startswith(b'"'):
            yield from _leaves(arguments[0], Part((key, *part.path), part.omitted))
            arguments = arguments[2:]
        elif not _ASSEMBLING.fullmatch(function or b""):
            yield text, _WHOLE
            return
        for argument in arguments:
            yield from _leaves(argument, part)
    else:
        yield text, part


def _leaves_of_member(member: "Syntax", part: Part) -> Iterator[_Leaf]:
    """Yield the leaves of an argument, a nested block or an entry of a map, if it matters."""
    name = _name_of(member)
    if not name:
        yield member.text or b"", _WHOLE
    elif inner := part.below(name):
        if member.type != "block":
            yield from _leaves(member.named_children[-1], inner)
        is_dynamic = member.named_children[0].text == b"dynamic"
        for nested in _members_of(member):
            if not is_dynamic:
                yield from _leaves(nested, inner)
            elif _name_of(nested) == "content":
                yield from _leaves(nested, Part(("content", *inner.path), inner.omitted))
            else:
                yield nested.text or b"", _WHOLE


def _members_of(syntax: "Syntax") -> "list[Syntax]":
    bodies = (child for child in syntax.named_children if child.type == "body")
    return [member for body in bodies for member in body.named_children]


def _name_of(member: "Syntax") -> str:
    """Return the attribute or the key that a member sets, or "" if that is computed."""
    first, second = member.named_children[:2]
    is_dynamic = member.type == "block" and first.text == b"dynamic"
    return _constant_key(second if is_dynamic else first) or ""


def _constant_key(syntax: "Syntax") -> str | None:
    match = _CONSTANT_KEY.fullmatch(syntax.text or b"")
    return (match[1] or match[2]).decode(errors="replace") if match else None
