"""Read the expressions of a configuration as terms, each with the source that it is written at.

A source is named by its module's directory, so two calls of one module share it.
"""

import os
from functools import cache
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.bodies import nested_blocks, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.terms import Term
from pyengine.client.configuration.values.tracing.sources import ABSENT, Source
from pyengine.client.configuration.values.variables import Variables, expression_in_file
from pyengine.hcl.quoting import quoted

# These give an object none of its values. A connection often has an engineer's own key.
_META: Final = ("for_each", "count", "depends_on", "lifecycle", "connection")


class Definition(NamedTuple):
    """An expression. The term is None if it is not written."""

    term: Term | None
    source: Source


class Definitions:
    """The definitions of one root module and its modules. Each is parsed on first use."""

    def __init__(self, configuration: Configuration, variables: Variables) -> None:
        self._configuration, self._variables = configuration, variables
        self.argument = cache(self._read_argument)
        self.body = cache(self._read_body)
        self.enabled = cache(self._read_enabled)
        self.root_variable = cache(self._read_root_variable)

    def _read_argument(self, node: Node, name: str) -> Definition:
        """Return an argument of a block. That of a local value is "value"."""
        term = read_body(self._configuration, node).get(name)
        label = show(node) if name == "value" else f"{show(node)}.{name}"
        return self._define(node, name, term, label)

    def _read_body(self, node: Node) -> Definition:
        """Return all that a resource or a data source gives its objects, as one term."""
        body = read_body(self._configuration, node)
        members = terms.Object({name: body[name] for name in body if name not in _META})
        return self._define(node, "", members, show(node))

    def _read_enabled(self, node: Node) -> Definition:
        """Return OpenTofu's `lifecycle { enabled = ... }`."""
        term = None
        for lifecycle in nested_blocks(read_body(self._configuration, node).get("lifecycle")):
            term = lifecycle.fields.get("enabled", term)
        return self._define(node, "lifecycle.enabled", term, f"{show(node)}.lifecycle.enabled")

    def _read_root_variable(self, node: Node) -> Definition:
        """Return the value that a root variable is given, or else its default."""
        declaration = read_body(self._configuration, node)
        term: Term | None
        if self._variables.unreadable:  # such a file may set any variable, to any value
            term = terms.Unparsed(os.urandom(16).hex())
        elif assignments := self._variables.texts.get(node.name):
            is_text = declaration.text("type").strip('"') in ("null", "string", "number", "bool")
            term = terms.parse(_as_expression(assignments[-1], is_text=is_text))
        else:
            term = self.argument(node, "default").term
        return self._define(node, "value", term, show(node))

    def _define(self, node: Node, name: str, term: Term | None, label: str) -> Definition:
        step = (self._configuration.module_path(node.module), node.key, name)
        return Definition(term, Source(step, ABSENT if term is None else term, label))


def _as_expression(assignment: bytes, *, is_text: bool) -> str:
    """Return the value in one of the three forms of `Variables.texts`."""
    text = assignment.decode(errors="backslashreplace")
    if text.startswith('raw "'):
        raw = text.removeprefix('raw "').removesuffix('"')
        return quoted(raw) if is_text else raw.strip()
    return expression_in_file(text)
