"""The outcome of one root module's run."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from cli.configuration.addresses import Node


class Status(Enum):
    """The result of a root, in the order of the final table."""

    CHANGED = "changes"
    APPLIED = "applied"
    FAILED = "failed"
    WAITING = "waiting"
    NOT_RUN = "not run"
    UNCHANGED = "unchanged"
    SKIPPED = "skipped"

    @property
    def is_unfinished(self) -> bool:
        """Return whether readers cannot know what the root's outputs will be."""
        return self in (Status.FAILED, Status.WAITING, Status.NOT_RUN)


@dataclass(frozen=True)
class Output:
    """The planned value of an output, as the plan file has it: its type in JSON, and its value.

    typed: None if the output is removed or null, and an extension of msgpack if nothing is known.
    """

    typed: Any = field(repr=False)
    is_sensitive: bool


@dataclass
class RootOutcome:
    """The result of one root. Only `outputs` has values.

    rows: the changes in Markdown. outputs: those that change; None stands for a value that kl
    cannot read. early_reads: unexpected reads of roots that must come first, by data source.
    could_skip: `skip_unedited` would skip it next time. refreshed: the row of `kl refresh`.
    """

    status: Status
    detail: str = ""
    rows: list[str] = field(default_factory=list)
    notices: list[str] = field(default_factory=list)
    outputs: dict[str, Output] = field(default_factory=dict)
    changes_objects: bool = False
    early_reads: set[tuple[Node, str]] = field(default_factory=set, repr=False)
    could_skip: bool = False
    refreshed: Any = None
