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
from pyengine._workflows.configuration.addresses import Node, parent
from pyengine._workflows.configuration.arguments import to_native
from pyengine._workflows.configuration.bodies import Body, body_in, read_body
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
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.variables import Variables
from pyengine.quoting import quoted

__all__ = [
    "UNKNOWN",
    "Value",
    "Values",
    "assigned_in_file",
    "constant",
    "expression_in_file",
    "parse_type",
]

# A larger `count` is treated as unknown.
_MOST_INSTANCES: Final = 1000
_decode: Final = msgspec.json.Decoder(float_hook=msgspec.Raw).decode  # a number keeps its text
_TYPES: Final = {name: name for name in ("string", "number", "bool", "any")}


def constant(text: terms.Term | str) -> Value:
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

    def of(self, expression: terms.Term | str | None) -> Value:
        """Return the value of an expression. A collection can have UNKNOWN inside."""
        if expression is None:
            return None
        return self._value(terms.parse(expression) if isinstance(expression, str) else expression)

    def instances_of(self, block: Node) -> Iterator[Self]:
        """Yield the values in each instance of a block, in each instance of its module."""
        assert self.configuration is not None
        for module in self.in_module(block.module):
            yield from module.instances(read_body(self.configuration, block))

    def instances(self, given: Mapping[str, terms.Term]) -> Iterator[Self]:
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
        source, version = (values.of(given.get(name)) for name in ("source", "version"))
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
        given = body.expressions or {
            name: to_native(value) for name, value in body.literals().items() if name != "//"
        }
        return {name: self.of(expression) for name, expression in given.items()}

    def _arguments_of_call(self, module: str) -> Body:
        assert self.configuration is not None
        return body_in(self.configuration.module(parent(module).module), parent(module).key)

    def _before_expansion(self, module: str) -> "Values":
        """Return the values in a module as `init` has them: without `each` and `count`."""
        if not module:
            return self
        caller = self._before_expansion(parent(module).module)
        return Values(self.configuration, self.variables, module, caller)

    def _value(self, term: terms.Term) -> Value:  # noqa: C901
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
            case terms.For() if self._value(term.collection) in ([], {}, frozenset()):
                return {} if term.key else []
            case terms.Call("concat", given) if all(self._value(each) == [] for each in given):
                return []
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
            given = body_in(directory, key)
            if key.startswith("local."):
                self.known[key] = replace(self, bound={}).of(given.get("value", "?"))
            # An overridden variable with a type stays UNKNOWN, because Terraform converts its
            # default once more for each override of the type.
            elif len(directory.files_of(key)) == 1 or (given and "type" not in given):
                self.known[key] = self._variable(key.removeprefix("var."), given)
        return self.known.get(key, UNKNOWN)

    def _variable(self, name: str, declaration: Body) -> Value:
        """Return the value of a variable, converted to the type that it declares."""
        kind = parse_type(declaration.get("type"))
        default = constant(declaration.get("default", "?"))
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
            return self.caller.of(body_in(directory, block.key)[name])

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


def parse_type(text: terms.Term | None) -> Type:
    """Parse the `type` argument of a variable."""
    if text is None:
        return "any"
    written = constant(text)  # a string in a JSON file
    names = _TYPES | {"list": ("list", "any"), "map": ("map", "any")}
    return _Types(None, None, bound=names).of(written if isinstance(written, str) else text)
