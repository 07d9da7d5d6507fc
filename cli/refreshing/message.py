"""Compose the webhook's message about a refresh.

It has only failures and the drift that this run found, so that a schedule does not announce the
same change again and again.
"""

from collections.abc import Sequence
from typing import Final

from cli.client.webhook import literal, post
from cli.refreshing.summary import Outcome, RefreshSummary
from pyengine.wording import count, listed

# Well below the 40,000 characters at which Slack truncates; other services take less.
_MESSAGE_BYTES: Final = 16_000


def announce(webhook: str, outcomes: Sequence[Outcome]) -> None:
    """Post new drift and failures, if there are any. Raises `webhook_failed`."""
    summaries = [outcome.summary for outcome in outcomes]
    if any(summary.drift or summary.error for summary in summaries):
        advice = "The next run will not repeat it; `kl drift` shows what changed"
        post(webhook, compose(summaries), advice)


def compose(outcomes: Sequence[RefreshSummary]) -> str:
    """Return the webhook message, failures first. Omit provider errors: they may quote secrets."""
    drifted = [outcome for outcome in outcomes if outcome.drift]
    lines = []
    if failed := [literal(outcome.state) for outcome in outcomes if outcome.error]:
        lines.append(f"Could not refresh {listed(failed, 5)}; the log of this job says why")
    lines.append(
        f"Changes outside Terraform in {len(drifted):,} of {count(len(outcomes), 'state')}"
    )
    size = len("\n".join(lines).encode())
    for shown, outcome in enumerate(drifted):
        line = f"- {literal(outcome.state)}: {listed(list(map(literal, outcome.drift)), 5)}"
        size += len(line.encode()) + 1
        if size > _MESSAGE_BYTES:
            lines.append(f"... and {count(len(drifted) - shown, 'more state')}; see kl drift")
            break
        lines.append(line)
    return "\n".join(lines)
