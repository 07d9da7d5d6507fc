"""Say which part of a value an expression takes, for value_flow.py."""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from pyengine._workflows.configuration.graph import ALL

# The step of `[*]`. Unlike ALL, it selects no field of a map: Terraform wraps a map in a list.
SPLAT: Final = "[*]"
INDEXES: Final = (ALL, SPLAT)
# No map has this field, so a path that ends with it takes only the existence of an element.
NO_FIELD: Final = ""
# An iterator that hides a name such as `each` may seem to read itself, ever deeper.
_DEEPEST: Final = 20

# Terraform converts numbers to keys and to list indexes, so no key that starts with one counts.
_NAME: Final = rb"([A-Za-z_\x80-\xff][\w\x80-\xff-]*)"
_QUOTED: Final = rb'"(?!\d)([^"\\$%]+)"'
_CONSTANT_KEY: Final = re.compile(_NAME + b"|" + _QUOTED)
# A name, a constant key, or an index that may select any element.
_STEP: Final = re.compile(
    rb'\s*(?:\.\s*%s|\[\s*%s\s*\]|\[(?:[^]["]*|"\d[^"]*")\]|\.\s*(?:\d+|\*))' % (_NAME, _QUOTED)
)
_SPLAT: Final = re.compile(rb"\s*(?:\[\s*\*\s*\]|\.\s*\*)")


class Part(NamedTuple):
    """The part of a value that matters."""

    # The keys that lead to it. ALL stands for each element of a map or a list.
    path: tuple[str, ...] = ()
    # The dotted paths below it that do not matter. They have no list indexes.
    omitted: frozenset[str] = frozenset()

    def below(self, key: str) -> "Part | None":
        """Return the part of one field, or None if that field does not matter."""
        if self.path[:1] == (SPLAT,):
            return WHOLE
        if self.path:
            return self.of_element() if self.path[0] in (key, ALL) else None
        if key in self.omitted:
            return None
        inner = (
            path.removeprefix(f"{key}.") for path in self.omitted if path.startswith(f"{key}.")
        )
        return Part((), frozenset(inner))

    def of_element(self) -> "Part":
        """Return the part of the element that the first step selects."""
        return Part(self.path[1:], self.omitted) if self.path else WHOLE

    def behind(self, steps: Sequence[str]) -> "Part":
        """Return the part of X that matters, if this part of X with these steps does."""
        if SPLAT not in steps:
            if len(self.path) > _DEEPEST:
                return Part((*steps, *self.path[:_DEEPEST]))
            return Part((*steps, *self.path), self.omitted)
        end = steps.index(SPLAT) + 1
        if end == len(steps):
            return Part((*steps, *self.of_element().path[:_DEEPEST]))
        # A later index may select from each element, or from the resulting list.
        return Part((*steps[:end], *leading_keys(steps[end:])))


WHOLE: Final = Part()
KEYS: Final = Part((ALL, NO_FIELD))


def leading_keys(steps: Sequence[str]) -> tuple[str, ...]:
    """Return the steps before the first index."""
    return tuple(takewhile(lambda step: step not in INDEXES, steps))


def steps_after(text: bytes, end: int) -> tuple[list[str], int]:
    """Return the steps that follow a term which ends at `end`, and where those steps end."""
    steps = []
    while step := _STEP.match(text, end):
        if name := step[1] or step[2]:
            steps.append(name.decode(errors="replace"))
        else:
            steps.append(SPLAT if _SPLAT.fullmatch(step[0]) else ALL)
        end = step.end()
    return steps, end


def constant_key(text: bytes) -> str | None:
    """Return the key that a name or a plain string stands for."""
    match = _CONSTANT_KEY.fullmatch(text)
    return (match[1] or match[2]).decode(errors="replace") if match else None
