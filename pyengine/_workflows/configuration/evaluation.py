"""Evaluate simple expressions without Terraform. All others are UNKNOWN.

kl needs a few values before Terraform runs: the URLs of states, the sources of modules, and the
paths of files. These are usually built from literals, templates, variables, local values,
conditionals and a few functions, so only those are supported.

A known value is exactly Terraform's, unless Terraform rejects the configuration. `conversion` has
the rules for values. This module walks the result of `terms`, and looks up variables and local
values.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Self

import msgspec

from pyengine import hcl
from pyengine._workflows.configuration import terms
from pyengine._workflows.configuration.addresses import parent
from pyengine._workflows.configuration.arguments import to_native
from pyengine._workflows.configuration.conversion import (
    UNKNOWN,
    Type,
    Value,
    call,
    choose,
    concatenate,
    convert,
    element,
)
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.items import UnreadableError, kind_of
from pyengine._workflows.configuration.syntax import NativeElement, NativeFile
from pyengine._workflows.configuration.variables import Variables
from pyengine.quoting import quoted, quoted_template

__all__ = [
    "MISSING",
    "UNKNOWN",
    "Value",
    "Values",
    "arguments",
    "assigned_in_file",
    "constant",
    "expression_in_file",
    "parse_type",
]

# Stands for an argument that a block lacks. It is not a valid expression, so its value is UNKNOWN.
MISSING: Final = "?"

# A larger `count` is treated as unknown.
_MOST_INSTANCES: Final = 1000
_decode: Final = msgspec.json.Decoder(float_hook=msgspec.Raw).decode  # a number keeps its text
_TYPES: Final = {name: name for name in ("string", "number", "bool", "any")}


def arguments(directory: ModuleDirectory, key: str) -> dict[str, str]:
    """Return the expression of each argument of a block, in native syntax and after overrides.

    A local value is treated as a block with the single argument "value".
    """
    found: dict[str, str] = {}
    for file in directory.files_of(key):
        for item in file.items(kind_of(key)):
            if item.key != key:
                continue
            text = directory.sources[file.name][item.start : item.end]
            is_local = key.startswith("local.")
            if file.is_json:
                body = {"value": _json_value(text)} if is_local else _json_value(text)
                # The strings of a variable block are not templates.
                found |= _json_arguments(body, is_literal=key.startswith("var."))
            else:
                parsed = NativeFile(text + b"\n").elements()[0]
                found |= {"value": parsed.expression} if is_local else _native_arguments(parsed)
    return found


def constant(text: str) -> Value:
    """Return the value of an expression without references."""
    return Values(None, None).of(text)


def assigned_in_file(text: str) -> Value:
    """Return the value of an assignment in a variable file, as `Variables` has its text."""
    return constant(expression_in_file(text))


def expression_in_file(text: str) -> str:
    """Return the expression of such an assignment, in native syntax."""
    if text.startswith("json "):
        return to_native(_decode(text.removeprefix("json ")), quoted)
    return text.partition("=")[2].strip()


@dataclass(frozen=True)
class Values:
    """Evaluates expressions in one instance of a module, or of a block in that module."""

    # These two are None for expressions without references.
    configuration: Configuration | None
    variables: Variables | None
    # The module, in the form of `Node.module`.
    module: str = ""
    # The values at the module's call, which give its variables. None in the root module.
    caller: "Values | None" = None
    # The names that a block's instance defines: `each` or `count`.
    bound: Mapping[str, Value] = field(default_factory=dict)
    # A cache of the module's variables and local values, by keys such as "var.region".
    known: dict[str, Value] = field(default_factory=dict)

    def of(self, text: str) -> Value:
        """Return the value of an expression. A collection can have UNKNOWN inside."""
        try:
            return self._value(terms.parse(text))
        except UnreadableError:
            return UNKNOWN

    def instances(self, given: Mapping[str, str]) -> Iterator[Self]:
        """Yield the values in each instance of the block whose `arguments` are given.

        If the instance keys are unknown, there is one instance, with UNKNOWN `each` and `count`.
        """
        bindings: list[dict[str, Value]] = [{}]
        if "for_each" in given:
            keys = self.of(given["for_each"])
            if isinstance(keys, frozenset) or keys == []:  # a conditional makes `[]` a set
                keys = {key: key for key in sorted(keys)}
            if isinstance(keys, dict):
                bindings = [{"each": {"key": key, "value": value}} for key, value in keys.items()]
        elif "count" in given:
            count = convert(self.of(given["count"]), "number")
            if type(count) is int and 0 <= count <= _MOST_INSTANCES:
                bindings = [{"count": {"index": index}} for index in range(count)]
        return (replace(self, bound=bound) for bound in bindings)

    def in_module(self, module: str, *, with_disabled: bool = False) -> Iterator[Self]:
        """Yield the values in each instance of a module. `self` must be the root module's values.

        Set `with_disabled` to count a call with no instances, such as `count = 0`, as one instance.
        """
        if not module:
            yield self
            return
        given = self._arguments_of_call(module)
        for outer in self.in_module(parent(module).module, with_disabled=with_disabled):
            callers = list(outer.instances(given))
            if with_disabled and not callers:
                callers = [outer]
            for caller in callers:
                yield replace(self, module=module, caller=caller, bound={}, known={})

    def source_of(self, module: str) -> tuple[Value, Value]:
        """Return `source` and `version` of a module's call, each a string or UNKNOWN.

        `self` must be the root module's values. A call without a version has "".
        """
        given, values = (
            self._arguments_of_call(module),
            self._before_expansion(parent(module).module),
        )
        source, version = (values.of(given.get(name, "null")) for name in ("source", "version"))
        version = "" if version is None else version
        return (
            source if isinstance(source, str) else UNKNOWN,
            version if isinstance(version, str) else UNKNOWN,
        )

    def at_init(self, module: str, text: str) -> Value:
        """Return the value of an expression in a module, as `init` has it.

        `self` must be the root module's values.
        """
        return self._before_expansion(module).of(text)

    def of_body(self, body: hcl.Body) -> dict[str, Value]:
        """Return the arguments of a block that `pyengine.hcl` has read."""
        given = body.expressions or _json_arguments(body.literals())
        return {name: self.of(expression) for name, expression in given.items()}

    def _arguments_of_call(self, module: str) -> dict[str, str]:
        assert self.configuration is not None
        block = parent(module)
        return arguments(self.configuration.module(block.module), block.key)

    def _before_expansion(self, module: str) -> "Values":
        """Return the values in a module as `init` has them: without `each` and `count`."""
        if not module:
            return self
        caller = self._before_expansion(parent(module).module)
        return Values(self.configuration, self.variables, module, caller)

    def _value(self, term: terms.Term) -> Value:
        match term:
            case terms.Literal(value):
                return value
            case terms.Step(terms.Name("var" | "local" as kind), terms.Literal(str(name))):
                return self._look_up(f"{kind}.{name}")
            case terms.Step(base, key):
                return element(self._value(base), self._value(key))
            case terms.Name("path") if self.configuration:
                return {"module": self.configuration.module_path(self.module), "root": "."}
            case terms.Name(name):
                return self.bound.get(name, UNKNOWN)
            case terms.Tuple(items):
                return list(map(self._value, items))
            case terms.Object(fields):
                return {name: self._value(inner) for name, inner in fields.items()}
            case terms.Call(function, given, expands=False):
                return self._operate(function, list(map(self._value, given)))
        return UNKNOWN

    def _operate(self, function: str, values: Sequence[Value]) -> Value:
        """Return the result of a function, or of the syntax that `terms` treats as one."""
        match function, values:
            case "?", _:
                return choose(*values)
            case "template", _:
                return concatenate(values)
            case "zipmap", [list(keys), list(inner)]:  # an object with computed keys
                names = [concatenate([key]) for key in keys]
                return UNKNOWN if UNKNOWN in names else dict(zip(names, inner, strict=False))
        return self._call(function, values) if function.isidentifier() else UNKNOWN

    def _call(self, function: str, values: Sequence[Value]) -> Value:
        """Return the result of a function. Subclasses know other functions."""
        return call(function, values)

    def _look_up(self, key: str) -> Value:
        """Return a variable or a local value."""
        if key not in self.known and self.configuration:
            self.known[key] = UNKNOWN  # ends the recursion if the value refers to itself
            directory = self.configuration.module(self.module)
            given = arguments(directory, key)
            if key.startswith("local."):
                self.known[key] = replace(self, bound={}).of(given.get("value", MISSING))
            # An overridden variable with a type stays UNKNOWN, because Terraform converts its
            # default once more for each override of the type.
            elif len(directory.files_of(key)) == 1 or (given and "type" not in given):
                self.known[key] = self._variable(key.removeprefix("var."), given)
        return self.known.get(key, UNKNOWN)

    def _variable(self, name: str, declaration: Mapping[str, str]) -> Value:
        """Return the value of a variable, converted to the type that it declares."""
        kind = parse_type(declaration.get("type", "any"))
        default = constant(declaration.get("default", MISSING))
        is_text = "type" not in declaration or kind in ("string", "number", "bool")
        value = self._assigned(name, default, is_text=is_text)
        if value is None:
            is_nullable = convert(constant(declaration.get("nullable", "true")), "bool")
            if is_nullable is False:
                value = default
            elif is_nullable is not True:
                value = UNKNOWN
        return convert(value, kind)

    def _assigned(self, name: str, default: Value, *, is_text: bool) -> Value:
        """Return the value that a variable is given, or its default, before any conversion.

        With `is_text`, a value from -var or TF_VAR_NAME is a literal string, and not an expression.
        """
        assert self.configuration is not None
        assert self.variables is not None
        if self.caller:
            block = parent(self.module)
            directory = self.configuration.module(block.module)
            if f"{block.key}({name})" not in directory:
                return default
            return self.caller.of(arguments(directory, block.key).get(name, MISSING))

        if self.variables.unreadable:  # such a file may set any variable
            return UNKNOWN
        if name not in self.variables.texts:
            return default
        # The module `variables` describes the three forms of this text.
        text = self.variables.texts[name][-1].decode(errors="replace")
        if text.startswith('raw "'):
            raw = text.removeprefix('raw "').removesuffix('"')
            return concatenate([raw]) if is_text else constant(raw)
        return assigned_in_file(text)


class _Types(Values):
    """Reads a type constraint, in which a call such as `list(string)` builds a type."""

    def _call(self, function: str, values: Sequence[Value]) -> Value:
        return function, *values


def parse_type(text: str) -> Type:
    """Parse the `type` argument of a variable."""
    written = constant(text)  # a string in a JSON file
    names = _TYPES | {"list": ("list", "any"), "map": ("map", "any")}
    return _Types(None, None, bound=names).of(written if isinstance(written, str) else text)


def _native_arguments(block: NativeElement) -> dict[str, str]:
    return {
        member.name: member.expression.strip() for member in block.members() if not member.is_block
    }


def _json_value(text: bytes) -> Value:
    """Return the value of an item in JSON syntax, whose text may begin with its key."""
    return next(iter(_decode(b"{%s}" % text).values())) if text[:1] == b'"' else _decode(text)


def _json_body(value: Value) -> dict[str, Value]:
    """Return the fields of a block, which may be spread over a list."""
    parts = value if isinstance(value, list) else [value]
    fields: dict[str, Value] = {}
    for part in parts:
        if isinstance(part, dict):
            fields.update(part)
    fields.pop("//", None)  # a comment
    return fields


def _json_arguments(body: Value, *, is_literal: bool = False) -> dict[str, str]:
    quote = quoted if is_literal else quoted_template
    return {name: to_native(value, quote) for name, value in _json_body(body).items()}
