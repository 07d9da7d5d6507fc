"""Evaluate the few kinds of expressions from which addresses are built. All others are UNKNOWN.

The values decide only the order of root modules, and which ones are previewed. Terraform evaluates
the same expressions in each plan, and kl compares the results.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

import msgspec

from cli.configuration.addresses import parent
from cli.configuration.arguments import to_native
from cli.configuration.directory import ModuleDirectory
from cli.configuration.graph import Configuration
from cli.configuration.syntax import NativeElement, NativeFile
from cli.configuration.variables import Variables
from pyengine import hcl

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

Value = Any


class _Unknown:
    def __repr__(self) -> str:
        return "UNKNOWN"


UNKNOWN: Final = _Unknown()
_MOST_INSTANCES: Final = 1000
_PLAIN: Final = re.compile(r'"[^"\\$%\n]*"')


def arguments(directory: ModuleDirectory, key: str) -> dict[str, str]:
    """Return the expressions of a block in native syntax, after overrides. A local has "value"."""
    found: dict[str, str] = {}
    for file in directory.files_of(key):
        for item in (item for item in file.items(key.partition(".")[0]) if item.key == key):
            text = directory.sources[file.name][item.start : item.end]
            is_local = key.startswith("local.")
            if file.is_json:
                body = _json_value(text)
                found |= {"value": to_native(body)} if is_local else _json_arguments(body)
            else:
                element = NativeFile(text + b"\n").elements()[0]
                found |= {"value": element.expression} if is_local else _arguments(element)
    return found


def constant(text: str) -> Value:
    """Return the value of an expression without references."""
    return Values(None, None).of(text)


@dataclass(frozen=True)
class Values:
    """The values in one instance of a module. bound: `each` and `count`. caller: at its call."""

    configuration: Configuration | None
    variables: Variables | None
    module: str = ""
    caller: "Values | None" = None
    bound: Mapping[str, Value] = field(default_factory=dict)
    known: dict[str, Value] = field(default_factory=dict)

    def of(self, text: str) -> Value:
        """Return the value of an expression. A collection can have UNKNOWN inside."""
        if _PLAIN.fullmatch(text):
            return text[1:-1]
        root = hcl.parser().parse(f"x = {text}\n".encode()).root_node
        if root.has_error:
            return UNKNOWN
        return self._value(_parts(_parts(_parts(root)[0])[0])[-1])

    def instances(self, given: Mapping[str, str]) -> Iterator["Values"]:
        """Yield the values in each instance of a block. Unknown keys count as one instance."""
        bindings: list[dict[str, Value]] = [{}]
        if "for_each" in given:
            keys = self.of(given["for_each"])
            if isinstance(keys, dict | list):
                pairs = keys.items() if isinstance(keys, dict) else zip(keys, keys, strict=True)
                bindings = [{"each": {"key": key, "value": value}} for key, value in pairs]
        elif "count" in given:
            count = self.of(given["count"])
            if type(count) is int and count <= _MOST_INSTANCES:
                bindings = [{"count": {"index": index}} for index in range(count)]
        return (replace(self, bound=bound) for bound in bindings)

    def in_module(self, module: str, *, with_disabled: bool = False) -> Iterator["Values"]:
        """Yield the values in each instance of a module. `self` must be the root module's values.

        with_disabled: a call with no instances, such as `count = 0`, counts as one instance.
        """
        if not module:
            yield self
            return
        assert self.configuration is not None
        call = parent(module)
        given = arguments(self.configuration.module(call.module), call.key)
        for outer in self.in_module(call.module, with_disabled=with_disabled):
            for caller in list(outer.instances(given)) or [outer] * with_disabled:
                yield Values(self.configuration, self.variables, module, caller)

    def source_of(self, module: str) -> tuple[Value, Value]:
        """Return `source` and `version` of a module's call, each a string or UNKNOWN.

        `self` must be the root module's values. A call without a version has "".
        """
        assert self.configuration is not None
        call = parent(module)
        given = arguments(self.configuration.module(call.module), call.key)
        values = self._before_expansion(call.module)
        source, version = (values.of(given.get(name, "null")) for name in ("source", "version"))
        version = "" if version is None else version
        return (
            source if isinstance(source, str) else UNKNOWN,
            version if isinstance(version, str) else UNKNOWN,
        )

    def backend(self, text: bytes, *, is_json: bool) -> tuple[str, dict[str, Value]]:
        """Return the type and the arguments in the text of a backend block."""
        if is_json:
            name, body = next(iter(_json_body(_json_value(text)).items()), ("", {}))
            given = _json_arguments(body)
        else:
            block = NativeFile(text + b"\n").elements()[0]
            name, given = "".join(block.labels), _arguments(block)
        return name, {key: self.of(expression) for key, expression in given.items()}

    def _before_expansion(self, module: str) -> "Values":
        """Return the values in a module as `init` has them: without `each` and `count`."""
        if not module:
            return self
        caller = self._before_expansion(parent(module).module)
        return Values(self.configuration, self.variables, module, caller)

    def _value(self, node: "Syntax") -> Value:
        parts = _parts(node)
        match node.type:
            case "expression" | "literal_value" | "collection_value" | "template_expr":
                return self._traverse(parts)
            case "string_lit" | "quoted_template":
                return self._template(node)
            case "heredoc_template":
                return _literal(_text(node))
            case "numeric_lit" | "bool_lit" | "null_lit":
                text = _text(node)
                keywords = {"true": True, "false": False, "null": None}
                return int(text) if text.isdecimal() else keywords.get(text, UNKNOWN)
            case "tuple":
                return [self._value(part) for part in parts if part.type == "expression"]
            case "object":
                return self._object(parts)
        return self._compute(node, parts)

    def _compute(self, node: "Syntax", parts: Sequence["Syntax"]) -> Value:
        if node.type == "conditional":
            condition = self._value(parts[0])
            return self._value(parts[2 - condition]) if isinstance(condition, bool) else UNKNOWN
        if node.type == "function_call" and "..." not in _text(node) and len(parts) == 2:
            return _call(_text(parts[0]), [self._value(part) for part in _parts(parts[1])])
        return UNKNOWN

    def _object(self, parts: Sequence["Syntax"]) -> Value:
        found = {}
        for key, value in (_parts(part) for part in parts if part.type == "object_elem"):
            name = _text(key) if re.fullmatch(r"[\w-]+", _text(key)) else self._value(key)
            if not isinstance(name, str):
                return UNKNOWN
            found[name] = self._value(value)
        return found

    def _traverse(self, parts: Sequence["Syntax"]) -> Value:
        """Return the value of a term with its attribute names and indexes."""
        first, *rest = parts
        steps = [self._step(part) for part in rest]
        if first.type != "variable_expr":
            value = self._value(first)
        elif _text(first) in ("var", "local") and steps and isinstance(steps[0], str):
            value = self._named(f"{_text(first)}.{steps.pop(0)}")
        elif _text(first) == "path" and self.configuration:
            value = {"module": self.configuration.module_path(self.module), "root": "."}
        else:
            value = self.bound.get(_text(first), UNKNOWN)
        for step in steps:
            if isinstance(value, dict) and type(step) in (str, int):
                value = value.get(str(step), UNKNOWN)
            elif isinstance(value, list) and type(step) is int and step < len(value):
                value = value[step]
            else:
                return UNKNOWN
        return value

    def _step(self, node: "Syntax") -> Value:
        inner = next(iter(_parts(node)), node)
        if node.type == "get_attr":
            return _text(inner)
        return self._value(_parts(inner)[0]) if inner.type == "new_index" else UNKNOWN

    def _template(self, node: "Syntax") -> Value:
        source, position, pieces = node.text or b"", 1, []
        for part in _parts(node):
            inside = [each for each in _parts(part) if each.type == "expression"]
            if part.type == "template_directive" or (inside and "~" in _text(part)):
                return UNKNOWN
            if inside:
                before = source[position : part.start_byte - node.start_byte].decode()
                pieces += [_literal(f'"{before}"'), self._value(inside[0])]
                position = part.end_byte - node.start_byte
        pieces.append(_literal(f'"{source[position:-1].decode()}"'))
        return pieces[1] if pieces[::2] == ["", ""] else _joined(pieces)

    def _named(self, key: str) -> Value:
        """Return a variable or a local value."""
        if key not in self.known and self.configuration:
            self.known[key] = UNKNOWN  # for a cycle
            given = arguments(self.configuration.module(self.module), key)
            plain = replace(self, bound={})
            is_local = key.startswith("local.")
            self.known[key] = (
                plain.of(given.get("value", "?")) if is_local else self._input(key, given)
            )
        return self.known.get(key, UNKNOWN)

    def _input(self, key: str, declaration: Mapping[str, str]) -> Value:
        assert self.configuration is not None
        assert self.variables is not None
        name = key.removeprefix("var.")
        if self.caller:
            call = parent(self.module)
            given = arguments(self.configuration.module(call.module), call.key)
            if name in given:
                return self.caller.of(given[name])
        elif self.variables.unreadable:
            return UNKNOWN
        elif name in self.variables.texts:
            text = self.variables.texts[name][-1].decode(errors="replace")
            if text.startswith('raw "'):
                kind = declaration.get("type", "string").strip('"')
                return text[5:-1] if kind == "string" else constant(text[5:-1])
            if text.startswith("json "):
                return msgspec.json.decode(text[5:])
            return constant(text.partition("=")[2].strip())
        return constant(declaration.get("default", "?"))


def _call(function: str, values: list[Value]) -> Value:
    first, *rest = values
    if function in ("toset", "tomap", "tolist", "sensitive", "nonsensitive"):
        return first
    if function == "merge" and all(isinstance(value, dict) for value in values):
        return {key: inner for value in values for key, inner in value.items()}
    if function == "coalesce":
        return next((value for value in values if value not in (None, "")), UNKNOWN)
    if function == "join" and len(rest) == 1 and isinstance(rest[0], list):
        return _joined([piece for item in rest[0] for piece in (first, item)][1:])
    if function == "format" and isinstance(first, str):
        texts = re.split(r"%[sdv]", first)
        if len(texts) == len(values) and "%" not in "".join(texts):
            return _joined([p for pair in zip(texts, [*rest, ""], strict=True) for p in pair])
    return UNKNOWN


def _joined(pieces: Sequence[Value]) -> Value:
    is_text = all(type(piece) in (str, int) for piece in pieces)
    return "".join(map(str, pieces)) if is_text else UNKNOWN


def _literal(text: str) -> Value:
    if _PLAIN.fullmatch(text):
        return text[1:-1]
    return hcl.parse(f"x = {text}", "a string", recover=True).literals().get("x", UNKNOWN)


def _parts(node: "Syntax") -> list["Syntax"]:
    return [child for child in node.named_children if child.type != "comment"]


def _text(node: "Syntax") -> str:
    return (node.text or b"").decode().strip()


def _arguments(block: NativeElement) -> dict[str, str]:
    return {each.name: each.expression.strip() for each in block.members() if not each.is_block}


def _json_value(text: bytes) -> Value:
    """Return the value of an item in JSON syntax, whose text may begin with its key."""
    decode = msgspec.json.Decoder(float_hook=str).decode
    return next(iter(decode(b"{%s}" % text).values())) if text[:1] == b'"' else decode(text)


def _json_body(value: Value) -> dict[str, Value]:
    """Return the fields of a block, which may be spread over a list."""
    parts = value if isinstance(value, list) else [value]
    found = {key: inner for part in parts if isinstance(part, dict) for key, inner in part.items()}
    return {key: inner for key, inner in found.items() if key != "//"}


def _json_arguments(body: Value) -> dict[str, str]:
    return {name: to_native(value) for name, value in _json_body(body).items()}
