"""kl migrate from, switch and to."""

import os
from collections import Counter
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import click

from cli.client import call, use
from cli.migration.batch import Batch
from cli.migration.directory import Directory
from cli.migration.store import Store, split_name, state_url
from cli.migration.transfer import Result
from cli.options import TEXT, F, Group, format_of, settings_of, shared_options
from cli.output import count, escaped, print_json, print_table, shorten
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings import split_state_url
from pyengine.settings.values import invalid

if TYPE_CHECKING:
    from cli.migration.switch.repository import Switch

_BACKEND: Final = """
Backend settings for {name}; for another state, change the name:

  terraform {{
    backend "http" {{
      address        = "{address}"
      lock_address   = "{address}"
      unlock_address = "{address}"
    }}
  }}

If the server requires a token, set TF_HTTP_USERNAME=kl and TF_HTTP_PASSWORD to the token.
In a checkout without .terraform and local state files, run `terraform init`.
`terraform plan` must then show no changes.
`kl migrate switch DIRECTORY` rewrites backend blocks and readers for you."""
_WORKSPACES: Final = (
    'with the http backend, terraform.workspace is always "default". Replace it with a variable'
    " before you switch, or Terraform may REPLACE RESOURCES. See docs/migrate.md."
)
_UNLINKED: Final = (
    "secrets from terraform_remote_state stay unmasked where it reads no imported, unencrypted"
    " state. Before you grant state:view, import that state or see docs/migrate.md. Readers:"
)
_AFTER_SWITCH: Final = """
Before you merge, stop applies and repeat `kl migrate from` for each bucket. Then, in each root
module, run `terraform init -reconfigure` without -backend-config. The plan must show no changes."""
_RULES: Final = {
    "backup": "backups",
    "cache": "cache directories",
    "link": "links to directories",
    "excluded": "excluded files",
    "other": "files that are not states",
}
_OPTIONS: Final = (
    click.option("-dry-run", is_flag=True, help="Read and check, but write nothing."),
    click.option(
        "-prefix",
        multiple=True,
        metavar="PATH",
        type=TEXT,
        help="The start of the state names in Kilolock, such as team or ws_.../env_... "
        "Repeatable in an export.",
    ),
    click.option(
        "-only", multiple=True, metavar="GLOB", help="Only states with such a name. Repeatable."
    ),
    click.option(
        "-exclude",
        multiple=True,
        metavar="GLOB",
        help="Ignore such state names or keys. Repeatable.",
    ),
    click.option("-endpoint", metavar="URL", help="Use this server for AWS [AWS_ENDPOINT_URL]."),
    click.option(
        "-dynamodb-table",
        multiple=True,
        metavar="NAME",
        help="The lock table of the s3 backend. Repeatable.",
    ),
    click.option(
        "-workspace-key-prefix",
        multiple=True,
        default=["env:"],
        metavar="PATH",
        help="As in the s3 backend [env:]. Repeatable.",
    ),
)


def _options(function: F) -> F:
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


@click.group(cls=Group)
def migrate() -> None:
    """Move states in from S3 or a directory, or back out."""


@migrate.command("from")
@click.argument("source", type=TEXT)
@click.option("-no-history", is_flag=True, help="Import only the current version of each state.")
@_options
@shared_options
@click.pass_context
def move_in(ctx: click.Context, /, source: str, *, no_history: bool, **options: Any) -> int:  # noqa: ANN401
    """Import all states below SOURCE, which is s3://BUCKET/PREFIX or a directory.

    S3 object versions become history, and the Terraform workspace prod of app becomes the state
    app@prod. SOURCE is only read. Repeat the command to catch up; it never overwrites a state that
    has advanced in Kilolock. The exit status is 1 if anything was skipped.
    """
    batch = _batch(source, options)
    results = use(
        ctx,
        lambda client: batch.move_in(client, history=not no_history),
        create=not batch.dry_run,
        pool=True,
    )
    names = [one.state for one in results if one.outcome in ("imported", "unchanged", "advanced")]
    server = _server(ctx) or "https://SERVER"
    addresses = {name: state_url(server, name) for name in names}
    reads, ignored = call(ctx, "external_state_reads"), dict(batch.ignored)
    code = _report(ctx, batch, results, addresses=addresses, external_reads=reads, ignored=ignored)
    if ignored and format_of(ctx) != "json":
        counts = (f"{text}: {ignored[rule]}" for rule, text in _RULES.items() if rule in ignored)
        click.echo(f"Ignored {'; '.join(counts)}")
    if names and format_of(ctx) != "json":
        if not batch.dry_run:
            click.echo(_BACKEND.format(name=escaped(names[0]), address=addresses[names[0]]))
        if reads:
            click.echo("\nThese still read another backend. Its values go stale once you switch:\n")
            rows = [row | {"linked": "yes" if row.get("linked") else "no"} for row in reads]
            print_table(list(rows[0]), [list(row.values()) for row in rows])
    unlinked = {row["state"] for row in reads if not row.get("linked")}
    if exposed := [one.state for one in results if one.state in unlinked]:
        click.echo(f"kl: warning: {_UNLINKED} {escaped(shorten(exposed))}", err=True)
    # Always, because workspaces under an unknown key prefix look like ordinary states.
    workspaces = [name for name in names if split_name(name)[1]]
    affected = f" Workspaces: {escaped(shorten(workspaces))}" if workspaces else ""
    click.echo(f"kl: warning: {_WORKSPACES}{affected}", err=True)
    return code


@migrate.command("switch")
@click.argument("directory", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("-dry-run", is_flag=True, help="Show the diff, but write nothing.")
@click.option(
    "-prefix",
    multiple=True,
    metavar="PATH",
    type=TEXT,
    help="Only states that were imported with this prefix. Repeatable.",
)
@click.option(
    "-backend-config",
    multiple=True,
    metavar="KEY=VALUE|FILE",
    help="Complete partial backend blocks. FILE is relative to each root module. Repeatable.",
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
    """Point the root modules below DIRECTORY at their imported states.

    Rewrites s3 and local backend blocks and terraform_remote_state data sources, and declares
    Terraform workspaces in .kl.toml. Lists what it cannot rewrite. The exit status is 1 while a
    reader of a switched state still reads the old backend.
    """
    from cli.migration.switch.imports import Imports
    from cli.migration.switch.repository import Switch

    if not (server := _server(ctx)):
        raise invalid("backend blocks need the URL of a server; set KL_STATE_URL or -state-url")
    imports = use(ctx, lambda client: Imports.read(client, server, _prefixes(prefix)))
    if not imports.names:
        raise KilolockError(
            "state_not_found", "this token can read no imported state; run kl migrate from first"
        )
    planned = Switch(directory, imports, backend_config)
    planned.add_recorded_reads(call(ctx, "external_state_reads"))
    report = {
        "dry_run": dry_run,
        "roots": [os.path.relpath(root.directory) for root in planned.roots],
        "readers": planned.readers,
        "diffs": [file.diff(os.path.relpath(file.path)) for file in planned.changed],
        "backups": [os.path.relpath(path) for path in planned.state_files],
        "left": planned.left,
    }
    if not dry_run:
        planned.save()
    if format_of(ctx) == "json":
        print_json(report)
    else:
        _print_switch(planned, report)
    return EXIT_FAILED if any(left.is_stale for left in planned.left) else 0


@migrate.command("to")
@click.argument("destination", type=TEXT)
@click.option("-force", is_flag=True, help="Replace files that differ or are locked.")
@_options
@shared_options
@click.pass_context
def move_out(ctx: click.Context, /, destination: str, *, force: bool, **options: Any) -> int:  # noqa: ANN401
    """Write all current states to DESTINATION, which is s3://BUCKET/PREFIX or a directory.

    The .tfstate files contain all secrets, so local ones get mode 0600. Nothing changes in
    Kilolock. The exit status is 1 if anything was skipped.
    """
    batch = _batch(destination, options)
    results = use(ctx, lambda client: batch.move_out(client, force=force), pool=True)
    return _report(ctx, batch, results)


def _batch(location: str, options: dict[str, Any]) -> Batch:
    def progress(result: Result, number: int, total: int) -> None:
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
        _notify("checking only lock files; for a lock table, add -dynamodb-table")
    return Bucket(location, options["endpoint"], options["workspace_key_prefix"], tables, _notify)


def _notify(text: str) -> None:
    click.echo(f"kl: {text}", err=True)


def _server(ctx: click.Context) -> str | None:
    """Return the server's URL without credentials, or None if kl uses a database."""
    settings = settings_of(ctx)
    if settings.transport != "http" or not settings.state_url:
        return None
    parts = urlsplit(split_state_url(settings.state_url)[0])
    return parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()


def _print_switch(planned: "Switch", report: dict[str, Any]) -> None:
    lines = [line.expandtabs() for diff in report["diffs"] for line in diff.split("\n")]
    lines += [f"{path} becomes a backup" for path in report["backups"]]
    note = " (dry run: nothing was written)" if report["dry_run"] else ""
    totals = f"{count(len(planned.roots), 'root module')} and {count(planned.readers, 'reader')}"
    lines += [""] * bool(lines) + [f"Switched {totals}{note}"]
    for is_stale, title in ((False, "Left:"), (True, "Left, and may be STALE after the switch:")):
        found = [f"  {e.place}: {e.reason}" for e in planned.left if e.is_stale == is_stale]
        lines += ["", title, *found] if found else []
    click.echo("\n".join(map(escaped, lines)))
    if planned.roots and not report["dry_run"]:
        click.echo(_AFTER_SWITCH)
        if any(root.has_workspaces for root in planned.roots):
            click.echo(
                "Check the variables of each workspace in .kl.toml, and see docs/migrate.md."
            )


def _report(ctx: click.Context, batch: Batch, results: list[Result], **fields: object) -> int:
    """Print the problems and totals, and return the exit status."""
    for result in results:
        for problem in result.problems:
            click.echo(escaped(f"kl: {result.location}: {problem}"), err=True)
    if format_of(ctx) == "json":
        print_json({"dry_run": batch.dry_run, "states": results, **fields})
    else:
        totals = Counter(result.outcome for result in results)
        summary = ", ".join(f"{number} {outcome}" for outcome, number in sorted(totals.items()))
        note = " (dry run: nothing was written)" if batch.dry_run else ""
        click.echo(f"{count(len(results), 'state')}: {summary}{note}")
    return EXIT_FAILED if any(result.problems for result in results) else 0


COMMANDS: Final[tuple[click.Command, ...]] = (migrate,)
