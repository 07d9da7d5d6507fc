"""Compose the webhook's message about a refresh.

A run posts only if it has news: drift that it found, or a failure that has begun. So a schedule
does not announce the same thing again and again. Each message also says which states are covered.
"""

from collections.abc import Sequence
from typing import Final

from cli.client import ServerClient
from cli.client.webhook import literal, post
from cli.refreshing.coverage import LastRefresh, count_covered, group_uncovered
from cli.refreshing.failures import find_new_failures, mark_announced
from cli.refreshing.summary import Outcome, RefreshSummary
from pyengine.errors import KilolockError
from pyengine.refresh.providers import Session
from pyengine.wording import ago, count, listed, seconds_since

# Well below the 40,000 characters at which Slack truncates; other services take less.
_MESSAGE_BYTES: Final = 16_000
_MOST_NAMED: Final = 5
_OLD_SECONDS: Final = 25 * 3600  # a daily schedule may run a little late


def announce(webhook: str, outcomes: Sequence[Outcome], *, dry_run: bool) -> None:
    """Post new drift and new failures, if there are any. Raises `webhook_failed`."""
    failures = find_new_failures(outcomes)
    drifted = [outcome.summary for outcome in outcomes if outcome.summary.drift]
    if not failures and not drifted:
        return
    failed = [outcome.summary.state for outcome in failures]
    text = compose(failed, _describe_coverage(outcomes), drifted)
    post(webhook, text, "The next run will not repeat the drift; `kl drift` shows what changed")
    if not dry_run:
        mark_announced(failures)


def compose(
    failed: Sequence[str], coverage: Sequence[str], drifted: Sequence[RefreshSummary]
) -> str:
    """Return the message, failures first. It has no errors, because they may quote secrets."""
    lines = []
    if failed:
        lines.append(f"Could not refresh {_names(failed)}; the log of this job says why")
    if drifted:
        room = _MESSAGE_BYTES - len("\n".join([*lines, *coverage]).encode())
        lines += _describe_drift(drifted, room)
    return "\n".join([*lines, *coverage])


def _describe_drift(drifted: Sequence[RefreshSummary], room: int) -> list[str]:
    """Return a line for each state, as far as they fit into `room` bytes."""
    lines = [f"Changes outside Terraform in {count(len(drifted), 'state')}"]
    for shown, summary in enumerate(drifted):
        line = f"- {literal(summary.state)}: {_names(summary.drift)}"
        room -= len(line.encode()) + 1
        if room < 0:
            lines.append(f"... and {count(len(drifted) - shown, 'more state')}; see kl drift")
            break
        lines.append(line)
    return lines


def _describe_coverage(outcomes: Sequence[Outcome]) -> list[str]:
    """Return lines about all states of the job's servers, not only those of this command."""

    async def read(client: ServerClient) -> list[LastRefresh]:
        return await Session(client).call(list[LastRefresh], "last_refreshes")

    servers = {target.server: target for outcome in outcomes if (target := outcome.target)}
    try:
        states = [state for target in servers.values() for state in target.use(read)]
    except KilolockError:
        states = []
    if not states:
        return ["Cannot tell which states are covered; see kl drift"]

    lines = [count_covered(states)]
    times = [state.refreshed_at for state in states if state.objects and state.refreshed_at]
    if times and seconds_since(min(times)) > _OLD_SECONDS:
        lines[0] += f"; the oldest results are from a refresh {ago(min(times))}"
    for reason, names in group_uncovered(states).items():
        lines.append(f"Not covered ({reason}): {_names(names)}")
    return lines


def _names(names: Sequence[str]) -> str:
    return listed(list(map(literal, names)), _MOST_NAMED)
