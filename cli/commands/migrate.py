"""The group kl migrate, and its commands `from` (import) and `to` (export).

Both open a *store*, the S3 bucket or directory with the state files, and pass it with their options
to cli.migration. `migrate_report` prints the results. `migrate_switch` has the third command.
"""

from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import click

from cli.client import call, use
from cli.commands.migrate_options import name_prefixes
from cli.commands.migrate_report import print_import, print_totals
from cli.commands.migrate_switch import switch
from cli.migration.batch import Batch
from cli.migration.copies import read_copies
from cli.migration.directory import Directory
from cli.migration.exporting import export_states
from cli.migration.importing import Importer
from cli.migration.store import Store
from cli.migration.transfer import TransferResult
from cli.options import TEXT, F, Group, shared_options
from cli.output import escaped, print_notice
from pyengine.settings.values import invalid
from pyengine.wording import count

# The options that both commands have.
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
        "-endpoint", metavar="URL", help="Send AWS requests to this endpoint [AWS_ENDPOINT_URL]."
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


def _options(function: F) -> F:
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


@click.group(cls=Group)
def migrate() -> None:
    """Import states from S3 or a directory, or export them.

    To move in, import the states, switch the backend blocks, and then check that
    kl plan -recursive shows no changes.

    Examples:
      kl migrate from s3://acme-states/live    # import the states
      kl migrate switch .                      # rewrite the backend blocks
      kl migrate to ./exported                 # export the states again
    """


@migrate.command("from")
@click.argument("source", type=TEXT)
@click.option("-no-history", is_flag=True, help="Import only the current version of each state.")
@click.option(
    "-delete-missing",
    is_flag=True,
    help="Delete the states that have left the source, but keep their history. A state that was"
    " written or used in Kilolock stays.",
)
@_options
@shared_options
@click.pass_context
def migrate_from(
    ctx: click.Context,
    /,
    source: str,
    *,
    no_history: bool,
    delete_missing: bool,
    **options: Any,  # noqa: ANN401
) -> int:
    """Import all states from S3 or a directory.

    SOURCE is s3://BUCKET/PREFIX or a directory, and is only read. S3 object versions become
    history, and the Terraform workspace prod of app becomes the state app@prod. Repeat the command
    to import later changes; it never overwrites a state that has advanced in Kilolock. The exit
    status is 1 if anything was skipped.

    Examples:
      kl migrate from s3://acme-states/live -dry-run
      kl migrate from s3://acme-states/live -dynamodb-table terraform-locks
      kl migrate from s3://acme-states/live -delete-missing    # a mirror
      kl migrate from . -prefix team    # local state files below this directory
    """
    batch = _batch(source, options)
    importer = Importer(batch, history=not no_history, delete_missing=delete_missing)
    results = use(ctx, importer.run, create=not batch.dry_run, pool=True)
    reads = call(ctx, "external_state_reads")
    # The search for duplicate states reads all imported resources. Only a new version can add one.
    has_written = not batch.dry_run and any(result.versions for result in results)
    copies = use(ctx, read_copies) if has_written else []
    return print_import(ctx, batch, results, reads, copies)


@migrate.command("to")
@click.argument("destination", type=TEXT)
@click.option("-force", is_flag=True, help="Replace files that differ or are locked.")
@_options
@shared_options
@click.pass_context
def migrate_to(ctx: click.Context, /, destination: str, *, force: bool, **options: Any) -> int:  # noqa: ANN401
    """Export the current version of all states to S3 or a directory.

    DESTINATION is s3://BUCKET/PREFIX or a directory. The .tfstate files contain all secrets, so
    local ones get mode 0600. Nothing changes in Kilolock. The exit status is 1 if anything was
    skipped.

    Examples:
      kl migrate to ./exported
      kl migrate to s3://acme-states/live -only 'network*' -dry-run
    """
    batch = _batch(destination, options)
    results = use(ctx, lambda client: export_states(batch, client, force=force), pool=True)
    return print_totals(ctx, batch, results)


def _batch(location: str, options: dict[str, Any]) -> Batch:
    """Combine the store and the options of a run, which prints a line for each finished state."""

    def progress(result: TransferResult, number: int, total: int) -> None:
        versions = f", {count(result.versions, 'version')}" if result.versions else ""
        note = " (dry run)" if options["dry_run"] else ""
        line = f"[{number}/{total}] {result.state}: {result.outcome}{versions}{note}"
        click.echo(escaped(line), err=True)

    prefixes = name_prefixes(options["prefix"])
    store = _open_store(location, options)
    return Batch(store, prefixes, options["only"], options["exclude"], options["dry_run"], progress)


def _open_store(location: str, options: dict[str, Any]) -> Store:
    """Return the bucket or the directory at a location."""
    if not location.startswith("s3://"):
        # The env:/ of a workspace in a downloaded bucket is no URL scheme.
        is_other_url = ":/" in location.partition("env:")[0]
        if is_other_url or not location or Path(location).is_file():
            raise invalid("the location must be s3://BUCKET/PREFIX or a directory")
        return Directory(Path(location))

    if find_spec("boto3") is None:
        raise invalid("S3 needs boto3: install Kilolock with the extra s3, or pip install boto3")
    from cli.migration.bucket import Bucket

    tables = options["dynamodb_table"]
    if not tables:
        print_notice("checking only lock files; for a lock table, add -dynamodb-table")
    return Bucket(
        location, options["endpoint"], options["workspace_key_prefix"], tables, print_notice
    )


migrate.add_command(switch)

COMMANDS: Final[tuple[click.Command, ...]] = (migrate,)
