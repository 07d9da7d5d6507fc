"""kl refresh -all: refresh every state, for a scheduled job, and post a summary to a webhook."""

import asyncio
import html
import os
import re
import time
from collections.abc import Sequence
from typing import Final, Self

import click
import httpx
from msgspec import Struct

from cli.client import ServerClient, use
from cli.commands.refresh_report import merged
from cli.http_transport import system_trust
from cli.options import format_of
from cli.output import escaped, print_json, print_notice, print_table
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Result
from pyengine.refresh.run import refresh
from pyengine.wording import count, listed

PAUSES: Final = (0, 0.1, 1, 10, 60)  # seconds before each attempt to reach the webhook
# Well below the 40,000 characters at which Slack truncates; other services take less.
_MESSAGE_BYTES: Final = 16_000
_NAME_CHARACTERS: Final = 200
_MARKUP: Final = re.compile(r"[@*~`:]|\]\(")


class _Stale(Struct):
    name: str


class RefreshSummary(Struct):
    """The summary of one state's refresh. `drift` lists the addresses that need review.

    warnings: only kl's own, since a provider's may contain secrets.
    """

    state: str
    checked: int = 0
    drift: Sequence[str] = ()
    error: str | None = None
    warnings: Sequence[str] = ()

    @classmethod
    def of(cls, result: Result) -> Self:
        """Summarize the result of a refresh."""
        drift = [
            f"{one} (not confirmed)" if one.is_kept else str(one)
            for one in result.changes
            if one.is_drift
        ]
        failures = [f"{one.address or one.provider}: {one.message}" for one in result.failures]
        has_failed = result.status != "succeeded"
        error = listed(failures, 1) or result.error_summary if has_failed else None
        warnings = merged(one for one in result.warnings if one.code != "warning")
        return cls(result.state, result.resources_checked, drift, error, warnings)


def refresh_all(
    ctx: click.Context,
    options: Options,
    search: SearchPath,
    *,
    older_than: str,
    jobs: int,
    webhook: str | None,
) -> int:
    """Refresh `jobs` states at a time. A failure does not stop the other refreshes."""
    slots = asyncio.Semaphore(jobs)

    async def work(client: ServerClient) -> list[RefreshSummary]:
        session = Session(client)
        stale = await session.call(list[_Stale], "stale_states", older_than=older_than)

        async def one(state: str) -> RefreshSummary:
            async with slots:
                return await _refresh(session, state, options, search)

        return await asyncio.gather(*(one(item.name) for item in stale))

    return report(ctx, use(ctx, work, pool=True), dry_run=options.dry_run, webhook=webhook)


def report(
    ctx: click.Context, outcomes: Sequence[RefreshSummary], *, dry_run: bool, webhook: str | None
) -> int:
    """Print the outcomes, post drift and failures to the webhook, and return the exit status."""
    if format_of(ctx) == "json":
        print_json(outcomes)
    else:
        print_table(
            ("state", "objects", "drift", "error"),
            [(one.state, one.checked, listed(one.drift, 3) or None, one.error) for one in outcomes],
        )
        if dry_run:
            click.echo("dry run: nothing is saved")
    for one in outcomes:
        for warning in one.warnings:
            print_notice(f"{one.state}: {warning}")
    if webhook and any(one.drift or one.error for one in outcomes):
        _post(webhook, _summary(outcomes))
    return EXIT_FAILED if any(one.error for one in outcomes) else 0


async def _refresh(
    session: Session, state: str, options: Options, search: SearchPath
) -> RefreshSummary:
    try:
        result = await refresh(
            session,
            state,
            options,
            search,
            os.environ,
            lambda _done, _total: None,
            on_stall=print_notice,
        )
    except KilolockError as exc:
        return RefreshSummary(state, error=exc.message)
    return RefreshSummary.of(result)


def _summary(outcomes: Sequence[RefreshSummary]) -> str:
    """Return the webhook message, failures first. Omit provider errors: they may quote secrets."""
    drifted = [one for one in outcomes if one.drift]
    lines = []
    if failed := [_literal(one.state) for one in outcomes if one.error]:
        lines.append(f"Could not refresh {listed(failed, 5)}; the log of this job says why")
    lines.append(
        f"Changes outside Terraform in {len(drifted):,} of {count(len(outcomes), 'state')}"
    )
    size = len("\n".join(lines).encode())
    for shown, one in enumerate(drifted):
        line = f"- {_literal(one.state)}: {listed(list(map(_literal, one.drift)), 5)}"
        size += len(line.encode()) + 1
        if size > _MESSAGE_BYTES:
            lines.append(f"... and {count(len(drifted) - shown, 'more state')}; see kl drift")
            break
        lines.append(line)
    return "\n".join(lines)


def _literal(name: str) -> str:
    """Escape a name, so that it cannot become a mention, a link or a line of its own."""
    text = escaped(name)
    if len(text) > _NAME_CHARACTERS:
        text = f"{text[:_NAME_CHARACTERS]}..."
    text = html.escape(text, quote=False)
    return "`" + text.replace("`", "'") + "`" if _MARKUP.search(text) else text


def _post(webhook: str, text: str) -> None:
    """Post a message in the format of Slack, Mattermost and Google Chat. The URL is a secret.

    The next run does not report the same drift again, so failures are retried for about a minute.
    """
    problem: Exception | None = None
    trust = system_trust()
    for pause in PAUSES:
        time.sleep(pause)
        try:
            httpx.post(webhook, json={"text": text}, timeout=10, verify=trust).raise_for_status()
        except (httpx.HTTPError, httpx.InvalidURL) as exc:
            problem = exc
        else:
            return
    raise KilolockError(
        "webhook_failed",
        f"cannot post the summary to the webhook: {type(problem).__name__}. The next run will not"
        " repeat it; `kl drift` shows what changed",
    ) from problem
