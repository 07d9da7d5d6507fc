"""Record failed refreshes, and find those that no webhook was told of.

sql/functions/refresh/failed_refreshes.sql has the rule. A failure that the server cannot remember,
because it is unreachable or the state is unknown, is new in every run.
"""

import time
from collections.abc import Sequence
from contextlib import suppress

from pyengine.client.refreshing.summary import RefreshOutcome, RefreshTarget
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError


def record_failures(outcomes: Sequence[RefreshOutcome], started: float) -> None:
    """Store a failed run for each refresh that ended before it could store its own.

    `started` is the value of `time.monotonic` when the command began.
    """
    for outcome in outcomes:
        if outcome.summary.error and outcome.target and not outcome.has_result:
            elapsed = f"{time.monotonic() - started:.3f} seconds"
            with suppress(KilolockError):  # the report has the original error
                outcome.target.call(object, "record_failed_refresh", elapsed=elapsed)


def find_new_failures(outcomes: Sequence[RefreshOutcome]) -> list[RefreshOutcome]:
    """Return the failures that have not been announced."""
    failed = [outcome for outcome in outcomes if outcome.summary.error]
    return [outcome for outcome in failed if not _is_announced(outcome.target)]


def mark_announced(reporter: Reporter, failures: Sequence[RefreshOutcome]) -> None:
    """Record that the webhook has accepted a message with these failures."""
    for target in filter(None, (outcome.target for outcome in failures)):
        try:
            target.call(object, "mark_failure_announced")
        except KilolockError as exc:
            reporter.notice(f"{target.state}: the failure will be announced again: {exc.message}")


def _is_announced(target: RefreshTarget | None) -> bool:
    try:
        return target is not None and target.call(bool, "is_failure_announced")
    except KilolockError:
        return False
