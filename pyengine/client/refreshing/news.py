"""Fetch the findings that no webhook was told of, and record that one has been.

sql/functions/drift/drift_news.sql has the rule, and chooses the words that a chat may show.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec import Struct

from pyengine.client.refreshing.summary import RefreshOutcome
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.refresh.providers import Session


class Finding(Struct, frozen=True):
    """A row of kl.drift_news."""

    address: str
    # None for a finding of a dry run, which is not stored.
    finding_id: int | None = None
    deposed: str | None = None
    change: str | None = None
    is_inherited: bool = False
    drift_kind: str = "changed"
    field: str | None = None
    # The most urgent news has the lowest number.
    urgency: int = 0
    # Findings with the same number share a line. None: it gets its own.
    line: int | None = None


@dataclass(frozen=True)
class News:
    """The findings to announce for one state."""

    outcome: RefreshOutcome
    findings: Sequence[Finding]


def find_news(
    reporter: Reporter, outcomes: Sequence[RefreshOutcome], *, dry_run: bool
) -> list[News]:
    """Return the states that have news. A dry run reports the addresses that it has found."""
    found = [News(outcome, _find(reporter, outcome, dry_run=dry_run)) for outcome in outcomes]
    return [news for news in found if news.findings]


def mark_findings_announced(reporter: Reporter, news: News) -> None:
    """Record that the webhook has accepted a message with these findings."""
    target = news.outcome.target
    ids = [finding.finding_id for finding in news.findings if finding.finding_id is not None]
    if target is None or not ids:
        return
    try:
        target.use(
            lambda client: Session(client).call(
                object, "mark_findings_announced", state=target.state, findings=ids
            )
        )
    except KilolockError as exc:
        reporter.notice(f"{target.state}: its drift will be announced again: {exc.message}")


def _find(reporter: Reporter, outcome: RefreshOutcome, *, dry_run: bool) -> list[Finding]:
    if outcome.target and not dry_run:
        try:
            return outcome.target.call(list[Finding], "drift_news")
        except KilolockError as exc:
            if not outcome.summary.error:
                reporter.notice(f"{outcome.target.state}: cannot list its new drift: {exc.message}")
    return [Finding(address) for address in outcome.summary.drift]
