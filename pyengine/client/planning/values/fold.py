"""Put the values of a root module's changes into a folded block of a Markdown summary.

Values get only the room that the rest of the summary leaves. An object is shown whole or not at
all, and the heading of the fold counts the omitted ones.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from pyengine.text.wording import count

# The most that a fold needs besides the lines of its objects.
_OVERHEAD_BYTES: Final = 160


class ObjectDiff(NamedTuple):
    """The heading and the changed lines of one object."""

    lines: list[str]
    # The values of an object that only goes away, or of default tags, are the first to be omitted.
    is_minor: bool

    @property
    def size(self) -> int:
        """Return the number of bytes, with an empty line after the object."""
        return len("\n".join(self.lines).encode()) + 2


def fold_all(roots: Sequence[Sequence[ObjectDiff]], budget: int) -> tuple[list[list[str]], int]:
    """Return the lines of each root's fold, and the number of objects that did not fit.

    The roots take turns, each with its shortest diffs first. So neither a large root nor a large
    value crowds out the others.
    """
    turns = []
    for root, diffs in enumerate(roots):
        ranked = sorted((diff.is_minor, diff.size, index) for index, diff in enumerate(diffs))
        for turn, (is_minor, size, index) in enumerate(ranked):
            turns.append((is_minor, turn, size, root, index))

    chosen: list[list[int]] = [[] for _ in roots]
    for _, _, size, root, index in sorted(turns):
        cost = size if chosen[root] else size + _OVERHEAD_BYTES
        if cost <= budget:
            budget -= cost
            chosen[root].append(index)
    return list(map(_fold, roots, chosen)), len(turns) - sum(map(len, chosen))


def _fold(diffs: Sequence[ObjectDiff], chosen: list[int]) -> list[str]:
    if not chosen:
        return []
    title = "Values"
    if len(chosen) < len(diffs):
        title += f" of {len(chosen):,} of {count(len(diffs), 'change')}"
    text = "\n\n".join("\n".join(diffs[index].lines) for index in sorted(chosen))
    # An indented line cannot end the block, but not every renderer knows that rule.
    fence = "`" + max(["``", *re.findall(r"`{3,19}", text)])
    return [
        "",
        f"<details><summary>{title}</summary>",
        "",
        f"{fence}diff",
        text,
        fence,
        "",
        "</details>",
    ]
