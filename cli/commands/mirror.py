"""kl mirror: the import for a schedule. It prints only what is new since its last run."""

from collections import defaultdict
from dataclasses import replace
from functools import partial
from typing import Any, Final

import click

from cli.calls import call, invocation_of, use
from cli.client import ServerClient, decode
from cli.commands.migrate_options import batch_of, import_options, server_url
from cli.commands.migrate_report import print_totals, read_incomplete_notice
from cli.migration.batch import Batch
from cli.migration.failures import announce_failure
from cli.migration.findings import Cause, Finding
from cli.migration.importing import Importer
from cli.migration.opening import open_source
from cli.migration.transfer import TransferResult
from cli.options import TEXT, Command, format_of, settings_of, shared_options
from cli.output import print_notice
from cli.reporter import Reporter
from cli.text import escaped
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.wording import count

_QUERY: Final = "select account, type, count(*) from inventory group by 1, 2 order by 3 desc"
# These findings are about files that have no state.
_OF_FILES: Final = (Cause.NOT_IMPORTED, Cause.NOT_LISTED, Cause.NOT_RECOGNIZED, Cause.BACKUP)


class _Hints(Reporter):
    """Keeps the notices about the source, which only the first run of a mirror prints."""

    def __init__(self) -> None:
        self.notices: list[str] = []

    def notice(self, message: str) -> None:
        self.notices.append(message)


@click.command(cls=Command)
@click.argument("location", type=TEXT)
@import_options
@click.option(
    "-webhook",
    metavar="URL",
    envvar="KL_WEBHOOK",
    help="Post to this URL when the mirror begins to fail [KL_WEBHOOK].",
)
@shared_options
@click.pass_context
def mirror(
    ctx: click.Context,
    /,
    location: str,
    *,
    no_history: bool,
    delete_missing: bool,
    webhook: str | None,
    **options: Any,  # noqa: ANN401
) -> int:
    """Keep a copy of the states in a bucket, to query them.

    LOCATION is s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, the URL of an Azure container, or a
    directory, and is only read. Repeat the command on a schedule. Locks, missing history and files
    that cannot be imported are printed once, and stay in the view incomplete_states. The exit
    status is 1 if the source is unreachable, a state can no longer be updated, or a write fails.

    Examples:
      kl mirror s3://acme-states/live
      kl mirror gs://acme-states -delete-missing
      kl mirror https://acme.blob.core.windows.net/states -prefix azure
    """
    reporter, hints = invocation_of(ctx).reporter, _Hints()
    importer = None
    try:
        batch = batch_of(reporter, open_source(location, options, hints, is_mirror=True), options)
        importer = _create_importer(batch, history=not no_history, delete_missing=delete_missing)
        results = use(ctx, partial(_run, ctx, importer), create=True, pool=True)
    except (KilolockError, OSError):
        if webhook:
            announce_failure(reporter, partial(call, ctx), webhook, importer)
        raise
    if importer.is_first:
        for hint in dict.fromkeys(hints.notices):
            print_notice(hint)
    status = _print_report(ctx, importer, results)
    if status and webhook:
        failed = [result.state for result in results if result.problems]
        announce_failure(reporter, partial(call, ctx), webhook, importer, failed)
    return status


def _create_importer(batch: Batch, *, history: bool, delete_missing: bool) -> Importer:
    """Return an importer that prints only the changed states, except in its first run."""

    def progress(result: TransferResult, number: int, total: int) -> None:
        if importer.is_first or result.versions or result.outcome == "removed":
            batch.progress(result, number, total)

    importer = Importer(
        replace(batch, progress=progress),
        history=history,
        delete_missing=delete_missing,
        is_mirror=True,
    )
    return importer


async def _run(
    ctx: click.Context, importer: Importer, client: ServerClient
) -> list[TransferResult]:
    results = await importer.run(client)
    if settings_of(ctx).transport == "sql" and any(result.versions for result in results):
        await _fill_cache(client)
    has_failed = importer.errors or any(result.problems for result in results)
    if not has_failed and not importer.batch.dry_run:
        arguments = {"mirror": importer.source, "is_announced": False}
        try:
            await client.call("mark_mirror_failure", arguments)
        except KilolockError as exc:
            if exc.code != "server_too_old":
                raise
    return results


async def _fill_cache(client: ServerClient) -> None:
    """Do the background work of a server, without which queries are slow."""
    try:
        while decode(await client.call("fill_cache", {})):
            pass
    except KilolockError as exc:
        print_notice(f"queries may be slow until kld serve fills their cache: {exc.message}")


def _print_report(ctx: click.Context, importer: Importer, results: list[TransferResult]) -> int:
    """Print the news and the totals, and return the exit status."""
    batch = importer.batch
    is_json = format_of(ctx) == "json"
    news = importer.findings if importer.is_first else importer.news
    failed = {result.location for result in results if result.problems}  # printed in every run
    _print_findings([finding for finding in news if finding.origin not in failed])
    for error in importer.errors:
        print_notice(error)

    has_news = importer.is_first or news or any(result.versions for result in results)
    incomplete = read_incomplete_notice(ctx, batch) if has_news or is_json else None
    if incomplete and has_news:
        print_notice(f"warning: {escaped(incomplete)}")
    status = print_totals(
        ctx, batch, results, news=news, ignored=dict(batch.ignored), incomplete=incomplete
    )
    has_states = any(result.revision for result in results)
    if importer.is_first and has_states and not batch.dry_run and not is_json:
        _print_next_steps(ctx, importer.source)
    return EXIT_FAILED if importer.errors else status


def _print_findings(findings: list[Finding]) -> None:
    """Print one line for the findings that differ only in their state or file."""
    groups = defaultdict(list)
    for finding in findings:
        subject = finding.origin if finding.cause in _OF_FILES else finding.state
        groups[finding.cause, finding.detail].append(subject)
    for (cause, detail), subjects in sorted(groups.items()):
        line = f"{cause}: {', '.join(sorted(subjects))}: {detail}"
        print_notice(detail if cause == Cause.COPY else line)


def _print_next_steps(ctx: click.Context, source: str) -> None:
    (totals,) = call(ctx, "count_mirror", mirror=source)
    server = server_url(ctx)
    web = f"{server}/ui" if server else "run kld serve, and open http://127.0.0.1:8080/ui"
    # Only the objects of cloud providers have an account.
    accounts = f" in {count(totals['accounts'], 'account')}" if totals["accounts"] else ""
    click.echo(
        f"\nThe mirror has {count(totals['states'], 'state')} with"
        f" {count(totals['objects'], 'object')}{accounts}.\n"
        f"Query:   kl query '{_QUERY}'\n"
        f"Web UI:  {web}"
    )


COMMANDS: Final[tuple[click.Command, ...]] = (mirror,)
