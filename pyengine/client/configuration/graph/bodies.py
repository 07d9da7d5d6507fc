"""Read a block as terms, so that no feature needs to know the syntax of blocks.

Native and JSON syntax give the same terms, after Terraform's rules for override files:

    name = var.name                     name: var.name
    rule { port = 22 }                  rule: [{ port = 22 }]
    dynamic "rule" { for_each = ... }   rule: concat([], [for ...]), as `arguments` writes it
    locals { a = 1 }                    value: 1, also for an argument of a module call

JSON does not mark blocks, so a single one may also be an object without the tuple around it.
"""

from collections.abc import Iterator, Mapping
from typing import Final
from weakref import WeakKeyDictionary

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.arguments import (
    DYNAMIC_NAMES,
    Json,
    Native,
    as_list,
    labelled_bodies,
    read_json,
    read_native,
    to_native,
)
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.syntax.items import UNKNOWN_BLOCKS, kind_of
from pyengine.client.configuration.syntax.native_syntax import NativeFile
from pyengine.client.configuration.syntax.terms import Term
from pyengine.hcl.quoting import quoted, quoted_template

# The kinds of items that are one assignment.
_ASSIGNMENTS: Final = ("local", "argument", "passed", "required")
_BODIES: Final[WeakKeyDictionary[ModuleDirectory, dict[str, "Body"]]] = WeakKeyDictionary()


class Body(Mapping[str, Term]):
    """The members of a block by name. Each is parsed on first use, since many need only a name."""

    def __init__(self, members: Mapping[str, Json]) -> None:
        self._members = members
        self._terms: dict[str, Term] = {}

    def __getitem__(self, name: str) -> Term:
        if name not in self._members:
            raise KeyError(name)
        if name not in self._terms:
            self._terms[name] = terms.parse(self.text(name))
        return self._terms[name]

    def __contains__(self, name: object) -> bool:
        return name in self._members

    def __iter__(self) -> Iterator[str]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def text(self, name: str) -> str:
        """Return a member as an expression in native syntax. A missing one is null."""
        member = self._members.get(name)
        return member.expression.strip() if isinstance(member, Native) else to_native(member)

    @property
    def given(self) -> list[str]:
        """Return the names of the members, except those that are a literal null."""
        return [name for name in self if self.text(name) != "null"]

    @property
    def whole(self) -> terms.Object:
        """Return all members as one term."""
        return terms.Object(dict(self))


def read_body(configuration: Configuration, node: Node) -> Body:
    """Return the members of an item. One that the configuration lacks has none."""
    if node.module and node not in configuration:
        return Body({})
    return body_in(configuration.module(node.module), node.key)


def body_in(directory: ModuleDirectory, key: str) -> Body:
    """Return the members of an item in a directory, which need not be part of a configuration."""
    bodies = _BODIES.setdefault(directory, {})
    if key not in bodies:
        bodies[key] = Body(_read_members(directory, key))
    return bodies[key]


def nested_blocks(member: Term | None) -> Iterator[terms.Object]:
    """Yield the blocks of one type, or the objects that are written in their place.

    A dynamic block counts once, with its `content`.
    """
    match member:
        case terms.Object():
            yield member
        case terms.Tuple(items) | terms.Call("concat", items):
            for item in items:
                yield from nested_blocks(item)
        case terms.For(value=terms.Step(terms.For(value=content))) if is_dynamic(member):
            yield from nested_blocks(content)


def has_only_blocks(member: Term) -> bool:
    """Return whether `nested_blocks` covers all of a member, so that its names are written out."""
    match member:
        case terms.Tuple(items) | terms.Call("concat", items, expands=False):
            return all(map(has_only_blocks, items))
    return isinstance(member, terms.Object) or is_dynamic(member)


def is_dynamic(member: Term) -> bool:
    """Return whether some blocks of a member come from a `dynamic` block."""
    parts = member.arguments if isinstance(member, terms.Call) else [member]
    return any(isinstance(part, terms.For) and part.names == DYNAMIC_NAMES for part in parts)


def all_members(block: Mapping[str, Term]) -> Iterator[tuple[str, Term]]:
    """Yield the members of a block and of its nested blocks, at any depth."""
    for name, member in block.items():
        yield name, member
        for nested in nested_blocks(member):
            yield from all_members(nested.fields)


def provisioned_actions(body: Body) -> set[str]:
    """Return the actions at which the provisioners of a block run: "create" or "delete"."""
    actions = set()
    for provisioner in nested_blocks(body.get("provisioner")):
        when = provisioner.fields.get("when")
        on_destroy = when in (terms.Name("destroy"), terms.Literal("destroy"))
        actions.add("delete" if on_destroy else "create")
    return actions


def member_at(configuration: Configuration, node: Node, line: int) -> str | None:
    """Return the name of the member at a line of a block, if that is certain."""
    (file, text), *overrides = configuration.module(node.module).texts_of(node.key)
    if overrides or file.is_json or node.kind in _ASSIGNMENTS:
        return None
    row = line - int(configuration.location(node).rpartition(":")[2])
    for member in NativeFile(text + b"\n").elements()[0].members():
        if text.count(b"\n", 0, member.start) <= row <= text.count(b"\n", 0, member.end):
            return member.labels[0] if member.is_block and member.name == "dynamic" else member.name
    return None


def _read_members(directory: ModuleDirectory, key: str) -> dict[str, Json]:
    members: dict[str, Json] = {}
    for file, text in directory.texts_of(key):
        found = _json_members(key, text) if file.is_json else _native_members(key, text)
        if kind_of(key) == "module":  # a block named _ has further arguments
            for escaped in as_list(found.pop("_", None)):
                found |= escaped
        for name, member in found.items():
            # An override replaces all blocks of a type, but only single settings of `lifecycle`.
            is_added = name in members and (name == "lifecycle" or key == UNKNOWN_BLOCKS)
            members[name] = as_list(members[name]) + as_list(member) if is_added else member
    return members


def _native_members(key: str, text: bytes) -> dict[str, Json]:
    if kind_of(key) == "passed":  # one entry of `providers`, which is no valid file by itself
        text = b"providers = { %s\n}" % text
    (element,) = NativeFile(text + b"\n").elements()
    return read_native(element) if element.is_block else {"value": Native(element.expression)}


def _json_members(key: str, text: bytes) -> dict[str, Json]:
    """Return the members of an item in JSON syntax, whose text may begin with its name."""
    kind, has_name = kind_of(key), text.startswith(b'"')
    (members,) = read_json(b"{%s}" % text).values() if has_name else [read_json(text)]
    if kind in _ASSIGNMENTS or not isinstance(members, dict):
        return {"value": members}
    members.pop("//", None)  # a comment

    # Most strings are templates. These are plain text, or references without ${ }.
    if kind == "var":
        for name in members.keys() - {"validation"}:
            members[name] = Native(to_native(members[name], quoted))
    provider = "providers" if kind == "module" else "provider"
    if provider in members:
        members[provider] = _as_references(members[provider])
    for lifecycle in as_list(members.get("lifecycle")):
        if isinstance(lifecycle, dict) and "replace_triggered_by" in lifecycle:
            lifecycle["replace_triggered_by"] = _as_references(lifecycle["replace_triggered_by"])
    # The terms of native syntax have no labels.
    if kind in ("resource", "removed") and "provisioner" in members:
        members["provisioner"] = _without_label(members["provisioner"])
    if kind == "check" and "data" in members:
        members["data"] = _without_label(_without_label(members["data"]))
    return members


def _without_label(blocks: Json) -> list[Json]:
    return [body for _, body in labelled_bodies(blocks)]


def _as_references(value: Json) -> Native:
    return Native(to_native(value, lambda text: quoted_template(text) if "${" in text else text))
