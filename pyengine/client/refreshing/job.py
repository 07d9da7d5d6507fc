"""End a `kl refresh` of any mode: record its failures, and tell the webhook what is new."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Self

from pyengine.client.connections.webhook import post
from pyengine.client.refreshing.failures import record_failures
from pyengine.client.refreshing.message import announce
from pyengine.client.refreshing.summary import (
    RefreshOutcome,
    RefreshSummary,
    RefreshTarget,
    summarize,
)
from pyengine.client.refreshing.unmanaged import report_listings, require_allowed
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.refresh.result import Result
from pyengine.settings import Settings


@dataclass
class Job:
    """A context manager around the whole command, so that no failure goes untold."""

    reporter: Reporter
    webhook: str | None
    dry_run: bool
    # Returns the command's settings, which say where the web UI is.
    settings: Callable[[], Settings]
    # Whether the refreshes also look for unmanaged objects.
    is_listing: bool = False
    outcomes: list[RefreshOutcome] = field(default_factory=list)
    # The state of a single refresh, as soon as it is known. An error is then that state's failure.
    target: RefreshTarget | None = None
    _started: float = field(default_factory=time.monotonic)

    def __enter__(self) -> Self:
        return self

    def add_result(self, result: Result) -> None:
        """Add the result of a single refresh, which has stored its own run."""
        assert self.target is not None
        if self.webhook or self.is_listing:
            target = replace(self.target, slice=result.slice)
            summary = target.use(
                lambda client: summarize(client, result, target.state, target.slice)
            )
            self.outcomes = [RefreshOutcome.of(summary, target, result)]

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is None:
            self._finish()
        elif isinstance(error, KilolockError | OSError):
            try:
                self._finish_after(error)
            except KilolockError as exc:  # the command's own error matters more
                self.reporter.notice(exc.message)

    def _finish(self) -> None:
        if not self.dry_run:
            record_failures(self.outcomes, self._started)
        listed = report_listings(self.reporter, self.outcomes) if self.is_listing else []
        if self.webhook:
            announce(
                self.reporter,
                self.webhook,
                self.outcomes,
                listed,
                self.settings,
                dry_run=self.dry_run,
            )
        require_allowed(self.outcomes)

    def _finish_after(self, error: Exception) -> None:
        if self.target and not self.outcomes:
            summary = RefreshSummary(self.target.state, error=str(error))
            self.outcomes = [RefreshOutcome(summary, self.target)]
        if self.outcomes:
            self._finish()
        elif self.webhook:
            text = "kl refresh failed; the log of this job says why"
            post(self.webhook, text, "Nobody was told about this failure")
