"""kl migrate from, switch and to."""

import os
from collections.abc import Sequence
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import click

from cli.client import call, use
from cli.commands.migrate_report import print_import, print_switch, print_totals
from cli.migration.batch import Batch
from cli.migration.directory import Directory
from cli.migration.store import Store
from cli.migration.transfer import TransferResult
from cli.options import TEXT, F, Group, format_of, settings_of, shared_options
from cli.output import escaped, print_json, print_notice
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings.values import invalid
from pyengine.state_url import shown_server
from pyengine.wording import count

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
@_options
@shared_options
@click.pass_context
def move_in(ctx: click.Context, /, source: str, *, no_history: bool, **options: Any) -> int:  # noqa: ANN401
    """Import all states from S3 or a directory.

    SOURCE is s3://BUCKET/PREFIX or a directory, and is only read. S3 object versions become
    history, and the Terraform workspace prod of app becomes the state app@prod. Repeat the command
    to import later changes; it never overwrites a state that has advanced in Kilolock. The exit
    status is 1 if anything was skipped.

    Examples:
      kl migrate from s3://acme-states/live -dry-run
      kl migrate from s3://acme-states/live -dynamodb-table terraform-locks
      kl migrate from . -prefix team    # local state files below this directory
    """
    batch = _batch(source, options)
    results = use(
        ctx,
        lambda client: batch.move_in(client, history=not no_history),
        create=not batch.dry_run,
        pool=True,
    )
    reads = call(ctx, "external_state_reads")
    return print_import(ctx, batch, results, reads, _server(ctx) or "https://SERVER")


@migrate.command("switch")
@click.argument("directory", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("-dry-run", is_flag=True, help="Show the diff, but write nothing.")
@click.option(
    "-prefix",
    multiple=True,
    metavar="PATH",
    type=TEXT,
    help="Only states that were imported with this prefix. Can be repeated.",
)
@click.option(
    "-backend-config",
    multiple=True,
    metavar="KEY=VALUE|FILE",
    help="Complete partial backend blocks. In VALUE, {dir} is a root module's name, {path} its"
    " path below DIRECTORY, and {env} any environment. FILE is relative to each root module."
    " Can be repeated.",
)
@shared_options
@click.pass_context
def switch(
    ctx: click.Context,
    /,
    directory: Path,
    prefix: Sequence[str],
    backend_config: Sequence[str],
    *,
    dry_run: bool,
) -> int:
    """Point root modules at their imported states.

    Below DIRECTORY, kl rewrites s3, gcs, azurerm and local backend blocks and
    terraform_remote_state data sources. It declares workspaces and environments in .kl.toml, and
    replaces terraform.workspace by a variable. It lists the blocks that it cannot rewrite. The
    exit status is 1 while a data source may still read a switched state from the old backend.

    Examples:
      kl migrate switch . -dry-run    # show the diff
      kl migrate switch . -state-url https://kilolock.example.com
      kl migrate switch . -backend-config 'key={dir}/{env}.tfstate'
    """
    from cli.migration.switch.imports import Imports
    from cli.migration.switch.repository import Switch
    from cli.terraform.binary import find_binary

    if not (server := _server(ctx)):
        raise invalid("backend blocks need the URL of a server; set KL_STATE_URL or -state-url")
    imports = use(ctx, lambda client: Imports.read(client, server, _prefixes(prefix)))
    if not imports.names:
        raise KilolockError(
            "state_not_found",
            "there is no imported state that you can read; run kl migrate from first",
        )
    if prefix:
        imports.read_all = cache(lambda: use(ctx, lambda each: Imports.read(each, server, [""])))
    settings = settings_of(ctx)
    planned = Switch(
        directory, imports, backend_config, lambda root: find_binary(root, Path.cwd(), settings)
    )
    report = {
        "dry_run": dry_run,
        "roots": [os.path.relpath(root.directory) for root in planned.roots],
        "readers": planned.readers,
        "diffs": [file.diff(os.path.relpath(file.path)) for file in planned.changed],
        "backups": [os.path.relpath(path) for path in planned.state_files],
        "left": planned.left,
        "empty_states": planned.empty_states,
        "unclaimed_states": planned.unclaimed_states,
        "scripts": [os.path.relpath(path) for path in planned.scripts],
    }
    if not dry_run:
        planned.save()
    if format_of(ctx) == "json":
        print_json(report)
    else:
        print_switch(planned, report)
    return EXIT_FAILED if any(left.is_stale for left in planned.left) else 0


@migrate.command("to")
@click.argument("destination", type=TEXT)
@click.option("-force", is_flag=True, help="Replace files that differ or are locked.")
@_options
@shared_options
@click.pass_context
def move_out(ctx: click.Context, /, destination: str, *, force: bool, **options: Any) -> int:  # noqa: ANN401
    """Export the current version of all states to S3 or a directory.

    DESTINATION is s3://BUCKET/PREFIX or a directory. The .tfstate files contain all secrets, so
    local ones get mode 0600. Nothing changes in Kilolock. The exit status is 1 if anything was
    skipped.

    Examples:
      kl migrate to ./exported
      kl migrate to s3://acme-states/live -only 'network*' -dry-run
    """
    batch = _batch(destination, options)
    results = use(ctx, lambda client: batch.move_out(client, force=force), pool=True)
    return print_totals(ctx, batch, results)


def _batch(location: str, options: dict[str, Any]) -> Batch:
    def progress(result: TransferResult, number: int, total: int) -> None:
        versions = f", {count(result.versions, 'version')}" if result.versions else ""
        note = " (dry run)" if options["dry_run"] else ""
        line = f"[{number}/{total}] {result.state}: {result.outcome}{versions}{note}"
        click.echo(escaped(line), err=True)

    prefixes = _prefixes(options["prefix"])
    store = _open(location, options)
    return Batch(store, prefixes, options["only"], options["exclude"], options["dry_run"], progress)


def _prefixes(given: Sequence[str]) -> list[str]:
    return [f"{prefix.strip('/')}/".lstrip("/") for prefix in given or [""]]


def _open(location: str, options: dict[str, Any]) -> Store:
    if not location.startswith("s3://"):
        if ":/" in location.partition("env:")[0] or not location or Path(location).is_file():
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


def _server(ctx: click.Context) -> str | None:
    """Return the server's URL without credentials, or None if kl uses a database."""
    settings = settings_of(ctx)
    if settings.transport != "http" or not settings.state_url:
        return None
    return shown_server(settings.state_url)


COMMANDS: Final[tuple[click.Command, ...]] = (migrate,)
