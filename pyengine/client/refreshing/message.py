"""Compose the webhook's message about a refresh.

A run posts only if it has news: a finding, an unmanaged object or a failure that no webhook was
told of. So a schedule does not announce the same thing again and again. Each message also says
which states are covered.
"""

from collections.abc import Callable, Sequence
from typing import Final

from pyengine.client.connections import ServerClient
from pyengine.client.connections.webhook import literal, post
from pyengine.client.refreshing.coverage import LastRefresh, count_covered, group_uncovered
from pyengine.client.refreshing.failures import find_new_failures, mark_announced
from pyengine.client.refreshing.news import News, find_news, mark_findings_announced
from pyengine.client.refreshing.news_lines import choose_lines
from pyengine.client.refreshing.summary import RefreshOutcome
from pyengine.client.refreshing.unmanaged import ListedEnvironment
from pyengine.client.refreshing.unmanaged_news import find_unmanaged_news
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.refresh.providers import Session
from pyengine.settings import Settings
from pyengine.settings.state_url import server_of, shown_server
from pyengine.text.wording import ago, count, listed, seconds_since

# Well below the 40,000 characters at which Slack truncates; other services take less.
_MESSAGE_BYTES: Final = 16_000
_MOST_NAMED: Final = 5
_OLD_SECONDS: Final = 25 * 3600  # a daily schedule may run a little late


def announce(
    reporter: Reporter,
    webhook: str,
    outcomes: Sequence[RefreshOutcome],
    environments: Sequence[ListedEnvironment],
    settings: Callable[[], Settings],
    *,
    dry_run: bool,
) -> None:
    """Post new findings and new failures, if there are any. Raises `webhook_failed`."""
    failures = find_new_failures(outcomes)
    news = find_news(reporter, outcomes, dry_run=dry_run)
    unmanaged = find_unmanaged_news(reporter, environments)
    if not failures and not news and not unmanaged.lines:
        return
    failed = [outcome.summary.state for outcome in failures]
    ending = [*unmanaged.lines, *_describe_coverage(outcomes), *_link(outcomes, settings)]
    text, covered = compose(failed, news, ending)
    post(webhook, text, "The next run will try again")
    if not dry_run:
        mark_announced(reporter, failures)
        for of_line in covered:
            mark_findings_announced(reporter, of_line)
        unmanaged.mark_announced(reporter)


def compose(
    failed: Sequence[str], news: Sequence[News], ending: Sequence[str]
) -> tuple[str, list[News]]:
    """Return the message, worst news first, and the findings that its lines cover.

    It has no errors, because they may quote secrets.
    """
    lines = []
    if failed:
        lines.append(f"Could not refresh {_names(failed)}; the log of this job says why")
    room = _MESSAGE_BYTES - len("\n".join([*lines, *ending]).encode())
    chosen = choose_lines(news, room)

    if drift := [line for line in chosen if not line.is_tolerated]:
        states = {id(line.news.outcome) for line in drift}
        lines.append(f"Changes outside Terraform in {count(len(states), 'state')}")
        lines += [line.text for line in drift]
    if tolerated := [line for line in chosen if line.is_tolerated]:
        lines.append("Tolerated changes, which no plan would undo; each is named only once")
        lines += [line.text for line in tolerated]
    covered = [line.news for line in chosen]
    if left := _count_findings(news) - _count_findings(covered):
        lines.append(f"{count(left, 'more finding')} will follow in the next message; see kl drift")
    return "\n".join([*lines, *ending]), covered


def _count_findings(news: Sequence[News]) -> int:
    return sum(len(of_state.findings) for of_state in news)


def _link(outcomes: Sequence[RefreshOutcome], settings: Callable[[], Settings]) -> list[str]:
    """Return the address of the drift page on each server of the job."""
    servers = {outcome.target.server for outcome in outcomes if outcome.target}
    if "" in servers:
        own = settings()
        is_remote = own.state_url is not None and own.transport == "http"
        default = server_of(own.state_url or "") if is_remote else f"http://{own.listen_addr}"
        servers = servers - {""} | {own.public_url or default}
    return [f"Details: {shown_server(server)}/ui/drift" for server in sorted(servers)]


def _describe_coverage(outcomes: Sequence[RefreshOutcome]) -> list[str]:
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
