"""The options that kl mirror and the commands of kl migrate share."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import click

from cli.options import TEXT, F, settings_of
from pyengine.client.migration.batch import Batch
from pyengine.client.migration.sources.store import StateSource
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.reporter import Reporter
from pyengine.client.text import escaped
from pyengine.settings.state_url import shown_server
from pyengine.text.wording import count

# The options of imports and exports.
_OPTIONS: Final = (
    click.option("-dry-run", is_flag=True, help="Read and check, but write nothing."),
    click.option(
        "-prefix",
        multiple=True,
        metavar="PATH",
        type=TEXT,
        help="The prefix of the state names in Kilolock, such as team or ws_.../env_... "
        "Can be repeated in an export.",
    ),
    click.option(
        "-only",
        multiple=True,
        metavar="GLOB",
        help="Only states whose name matches. Can be repeated.",
    ),
    click.option(
        "-exclude",
        multiple=True,
        metavar="GLOB",
        help="Skip states whose name or key matches. Can be repeated.",
    ),
    click.option(
        "-endpoint",
        metavar="URL",
        help="Send AWS or Google requests to this endpoint [AWS_ENDPOINT_URL].",
    ),
    click.option(
        "-dynamodb-table",
        multiple=True,
        metavar="NAME",
        help="The s3 backend's lock table. kl checks it for active locks, and an export updates"
        " the state digests in it. Can be repeated.",
    ),
    click.option(
        "-workspace-key-prefix",
        multiple=True,
        default=["env:"],
        metavar="PATH",
        help="The key prefix of Terraform workspaces in the bucket [env:]. Can be repeated.",
    ),
)


def store_options(function: F) -> F:
    """Add the options that select states and configure a store."""
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def import_options(function: F) -> F:
    """Add the options of kl mirror and kl migrate from."""
    no_history = click.option(
        "-no-history", is_flag=True, help="Import only the current version of each state."
    )
    delete_missing = click.option(
        "-delete-missing",
        is_flag=True,
        help="Delete the states that have left the source, but keep their history. A state that was"
        " written or used in Kilolock stays.",
    )
    return no_history(delete_missing(store_options(function)))


def batch_of(reporter: Reporter, store: StateSource, options: dict[str, Any]) -> Batch:
    """Combine the store and the options of a run, which prints a line for each finished state."""
    dry_run = options["dry_run"]
    progress = partial(_print_progress, dry_run=dry_run)
    prefixes = name_prefixes(options["prefix"])
    return Batch(
        reporter,
        store,
        prefixes,
        options["only"],
        options["exclude"],
        dry_run,
        progress,
        lock_tables=options["dynamodb_table"],
        has_endpoint=bool(options["endpoint"]),
    )


def _print_progress(result: TransferResult, number: int, total: int, *, dry_run: bool) -> None:
    versions = f", {count(result.versions, 'version')}" if result.versions else ""
    note = " (dry run)" if dry_run else ""
    line = f"[{number}/{total}] {result.state}: {result.outcome}{versions}{note}"
    click.echo(escaped(line), err=True)


def name_prefixes(given: Sequence[str]) -> list[str]:
    """Return the values of -prefix as they begin a state's name: empty, or with a slash."""
    return [f"{prefix.strip('/')}/".lstrip("/") for prefix in given or [""]]


def server_url(ctx: click.Context) -> str | None:
    """Return the server's URL without credentials, or None if kl uses a database."""
    settings = settings_of(ctx)
    if settings.transport != "http" or not settings.state_url:
        return None
    return shown_server(settings.state_url)
