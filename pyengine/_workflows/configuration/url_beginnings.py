"""Evaluate as much of a URL as is needed to tell its server.

The end of an address is often computed, as in "${var.server}/v1/states/${lower(var.stage)}/net".
`Values` makes the whole string UNKNOWN, although its server is certain.
"""

from dataclasses import dataclass
from os.path import commonprefix
from typing import TYPE_CHECKING

from pyengine._workflows.configuration.evaluation import UNKNOWN, Value, Values

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tree_sitter import Node as Syntax


@dataclass(frozen=True)
class Beginning:
    """A string of which only the beginning is known. Any conversion makes it UNKNOWN."""

    text: str


def known_text(value: Value) -> str:
    """Return the text with which a value certainly begins."""
    if isinstance(value, Beginning):
        return value.text
    return value if isinstance(value, str) else ""


class UrlValues(Values):
    """Evaluates a template or a conditional to a `Beginning` where `Values` has UNKNOWN."""

    def _template(self, node: "Syntax") -> Value:
        whole = super()._template(node)
        if whole is not UNKNOWN:
            return whole
        # Drop the last interpolation and what follows it, until the rest can be evaluated.
        source = node.text or b""
        starts = [
            part.start_byte - node.start_byte
            for part in node.named_children
            if part.type == "template_interpolation"
        ]
        if not starts or b"~" in source:  # that marker strips the text before it
            return UNKNOWN
        return _beginning(known_text(self.of(source[: starts[-1]].decode() + '"')))

    def _conditional(self, parts: "Sequence[Syntax]") -> Value:
        chosen = super()._conditional(parts)
        is_chain = parts[0].named_children[0].type == "conditional"
        if chosen is not UNKNOWN or is_chain:
            return chosen
        results = [known_text(self._value(part)) for part in parts[1:]]
        return _beginning(commonprefix(results))  # noqa: RUF071 - they are not paths


def _beginning(text: str) -> Value:
    return Beginning(text) if text else UNKNOWN
