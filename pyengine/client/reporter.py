"""The one way in which a workflow reaches its user.

A workflow never prints or prompts. It tells a `Reporter` what happens, and asks it for the answers
that only the user has. `kl` has a subclass that uses the terminal.

Only Terraform's own process may inherit the standard streams, so that a plan or an apply without a
scope looks as it does without kl.
"""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class RootTable:
    """The results of a run of many root modules, in words."""

    # Terraform's totals for all root modules, or None if all are unchanged.
    headline: str | None
    # The name, the result and the details of each root module that is worth listing.
    rows: Sequence[tuple[str, str, str | None]]
    # A sentence such as "10 roots: 1 with changes, 9 unchanged".
    counts: str


class Reporter:
    """Receives the messages of a workflow. This base class drops them, and approves nothing.

    A message may have names from a state that other people can write. A subclass must keep their
    control characters from reaching a terminal.
    """

    def notice(self, message: str) -> None:
        """Receive one line from kl itself. notices.py marks those that are warnings."""

    def output(self, text: bytes) -> None:
        """Receive text that Terraform would print to standard output.

        With -recursive, this is the log of each root module, which includes its notices.
        """

    def error_output(self, text: bytes) -> None:
        """Receive text that Terraform would print to standard error, or the log of a refresh."""

    def roots_ended(self, table: RootTable) -> None:
        """Receive the results of a plan or an apply with -recursive."""

    def error_size(self) -> tuple[int, int] | None:
        """Return the lines and columns for which Terraform should wrap its errors, if any."""
        return None

    def approve(self, *, destroys_all: bool) -> bool:  # noqa: ARG002
        """Return whether the user approves the plan that was just reported."""
        return False

    def ask_variable(self, name: str, description: str, *, is_secret: bool) -> str | None:  # noqa: ARG002
        """Return the user's value for a variable. With None, Terraform reports it as missing."""
        return None
