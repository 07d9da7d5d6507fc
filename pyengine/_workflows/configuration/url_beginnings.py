"""Evaluate as much of a URL as is needed to tell its server.

The end of an address is often computed, as in "${var.server}/v1/states/${lower(var.stage)}/net".
`Values` makes the whole string UNKNOWN, although its server is certain. The same evaluation tells
whether the password for that server can be empty.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from os.path import commonprefix

from pyengine._workflows.configuration.conversion import concatenate
from pyengine._workflows.configuration.evaluation import UNKNOWN, Value, Values


@dataclass(frozen=True)
class Beginning:
    """A string that is not empty, and of which at most the beginning is known.

    Any conversion makes it UNKNOWN.
    """

    text: str


def known_text(value: Value) -> str:
    """Return the text with which a value certainly begins."""
    if isinstance(value, Beginning):
        return value.text
    return value if isinstance(value, str) else ""


class UrlValues(Values):
    """Evaluates some operations to a `Beginning` where `Values` has UNKNOWN."""

    def _operate(self, function: str, values: Sequence[Value]) -> Value:
        whole = super()._operate(function, values)
        if whole is not UNKNOWN:
            return whole
        if function == "coalesce":  # it fails instead of returning null or ""
            return Beginning("")
        if function == "?":
            results = list(map(known_text, values[1:]))
            return _beginning(commonprefix(results))  # noqa: RUF071 - they are not paths
        if function == "template":
            count = [concatenate([piece]) for piece in values].index(UNKNOWN)
            return _beginning(concatenate([*values[:count], known_text(values[count])]))
        return UNKNOWN


def _beginning(text: str) -> Value:
    return Beginning(text) if text else UNKNOWN
