"""kl mirror: the import for a schedule. It prints only what is new since its last run."""

from collections import defaultdict
from dataclasses import replace
from functools import partial
from typing import Any, Final

import click

from cli.calls import call, invocation_of, use
from cli.commands.migrate_options import batch_of, import_options, server_url
from cli.commands.migrate_report import print_totals, read_gaps, warn_of_pulled_states
from cli.options import TEXT, Command, format_of, settings_of, shared_options, trim_url
from cli.output import print_notice
from pyengine.client.migration.batch import Batch
from pyengine.client.migration.failures import announce_failure
from pyengine.client.migration.importing import Importer
from pyengine.client.migration.mirroring import update_mirror
from pyengine.client.migration.remarks import Remark, Topic
from pyengine.client.migration.sources.opening import open_source
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.reporter import Reporter
from pyengine.client.text import escaped
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.text.wording import count

_QUERY: Final = "select account, type, count(*) from inventory group by 1, 2 order by 3 desc"
# These remarks are about files that have no state.
_OF_FILES: Final = (Topic.NOT_IMPORTED, Topic.NOT_LISTED, Topic.NOT_RECOGNIZED, Topic.BACKUP)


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
    callback=trim_url,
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
    """Keep a copy of the states in a bucket, HCP Terraform or GitLab, to query them.

    LOCATION is s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, the URL of an Azure container,
    tfe://HOST/ORGANIZATION, gitlab://HOST/PROJECT or a directory, and is only read. Repeat the
    command on a schedule. Locks, missing history and files that cannot be imported are printed
    once, and stay in the view incomplete_states. The exit status is 1 if the source is unreachable,
    a state can no longer be updated, or a write fails.

    Examples:
      kl mirror s3://acme-states/live
      kl mirror gs://acme-states -delete-missing
      kl mirror https://acme.blob.core.windows.net/states -prefix azure
      kl mirror tfe://app.terraform.io/acme
    """
    reporter, hints = invocation_of(ctx).reporter, _Hints()
    importer = None
    try:
        batch = batch_of(reporter, open_source(location, options, hints, is_mirror=True), options)
        importer = _create_importer(batch, history=not no_history, delete_missing=delete_missing)
        work = partial(update_mirror, importer, has_server=settings_of(ctx).transport == "http")
        results = use(ctx, work, create=True, pool=True)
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


def _print_report(ctx: click.Context, importer: Importer, results: list[TransferResult]) -> int:
    """Print the news and the totals, and return the exit status."""
    batch = importer.batch
    is_json = format_of(ctx) == "json"
    news = importer.remarks if importer.is_first else importer.news
    failed = {result.location for result in results if result.problems}  # printed in every run
    _print_remarks([remark for remark in news if remark.origin not in failed])
    warn_of_pulled_states(results)
    for error in importer.errors:
        print_notice(error)

    has_news = importer.is_first or news or any(result.versions for result in results)
    gaps = read_gaps(ctx, batch) if has_news or is_json else []
    for line in gaps if has_news else ():
        print_notice(f"warning: {escaped(line)}")
    incomplete = "\n".join(gaps) or None
    status = print_totals(
        ctx, batch, results, news=news, ignored=dict(batch.ignored), incomplete=incomplete
    )
    has_states = any(result.revision for result in results)
    if importer.is_first and has_states and not batch.dry_run and not is_json:
        _print_next_steps(ctx, importer.source)
    return EXIT_FAILED if importer.errors else status


def _print_remarks(remarks: list[Remark]) -> None:
    """Print one line for the remarks that differ only in their state or file."""
    groups = defaultdict(list)
    for remark in remarks:
        subject = remark.origin if remark.cause in _OF_FILES else remark.state
        groups[remark.cause, remark.detail].append(subject)
    for (cause, detail), subjects in sorted(groups.items()):
        line = f"{cause}: {', '.join(sorted(subjects))}: {detail}"
        print_notice(detail if cause == Topic.COPY else line)


def _print_next_steps(ctx: click.Context, source: str) -> None:
    (totals,) = call(ctx, "count_mirror", mirror=source)
    server = server_url(ctx)
    web = f"{server}/ui" if server else "run kld serve, and open http://127.0.0.1:8080/ui"
    # Only the objects of cloud providers have an account.
    accounts = f" in {count(totals['accounts'], 'account')}" if totals["accounts"] else ""
    click.echo(
        f"\nThe mirror has {count(totals['states'], 'state')} with"
        f" {count(totals['objects'], 'object')}{accounts}.\n"
        "Views:   run kld views, to get a view with typed columns for each resource type\n"
        f"Query:   kl query '{_QUERY}'\n"
        f"Web UI:  {web}"
    )


COMMANDS: Final[tuple[click.Command, ...]] = (mirror,)
