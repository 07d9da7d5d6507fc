"""Mark the notices that a reviewer must not miss, for logs, review files and summaries."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from pyengine.client.text import escaped_for_pasting

WARNING: Final = "warning: "
# A summary puts the warnings that start with these words before all others.
REVERTS_DRIFT: Final = "this plan reverts drift of "
FREE_INPUTS: Final = "these inputs are free, and may differ in the apply: "
# A warning that starts with these words must stand right before the notice with that command.
NEXT_COMMAND: Final = "the next command destroys "


class RoutineNotice(str):
    """A notice that says how kl worked. Unlike other notices, it needs no attention."""

    __slots__ = ()


def as_log_line(notice: str) -> str:
    """Return a notice as a line that stands out from Terraform's output."""
    return f"kl: {escaped_for_pasting(notice)}"


def as_warning(notice: str) -> str:
    """Mark a notice that a reviewer must not miss. The mark also shows in logs and review files."""
    return WARNING + notice


def is_warning(notice: str) -> bool:
    """Return whether a notice has the mark of `as_warning`."""
    return notice.startswith(WARNING)


@dataclass(frozen=True)
class Callout:
    """Messages of one kind. They are set apart, and counted in the title and in the table."""

    # In the singular, such as "warning".
    noun: str
    # Each has the name of its root module, or "", and a message.
    entries: Sequence[tuple[str, str]]
