"""The options that kl mirror and the commands of kl migrate share, and the store that they open."""

import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import click

from cli.migration.batch import Batch
from cli.migration.directory import Directory
from cli.migration.store import Source, Store
from cli.migration.transfer import TransferResult
from cli.options import TEXT, F, settings_of
from cli.output import escaped
from pyengine.errors import KilolockError
from pyengine.settings.values import invalid
from pyengine.state_url import shown_server
from pyengine.wording import count

# The packages of each extra in pyproject.toml.
_EXTRAS: Final = {
    "s3": ("boto3[crt]",),
    "gcs": ("google-cloud-storage",),
    "azure": ("azure-identity", "azure-storage-blob"),
}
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


def batch_of(store: Source, options: dict[str, Any]) -> Batch:
    """Combine the store and the options of a run, which prints a line for each finished state."""
    dry_run = options["dry_run"]
    progress = partial(_print_progress, dry_run=dry_run)
    prefixes = name_prefixes(options["prefix"])
    return Batch(store, prefixes, options["only"], options["exclude"], dry_run, progress)


def _print_progress(result: TransferResult, number: int, total: int, *, dry_run: bool) -> None:
    versions = f", {count(result.versions, 'version')}" if result.versions else ""
    note = " (dry run)" if dry_run else ""
    line = f"[{number}/{total}] {result.state}: {result.outcome}{versions}{note}"
    click.echo(escaped(line), err=True)


def open_source(
    location: str,
    options: dict[str, Any],
    notify: Callable[[str], None],
    *,
    is_mirror: bool = False,
) -> Source:
    """Return the bucket, the container or the directory to import from."""
    if not location.startswith(("gs://", "https://", "http://")):
        return open_store(location, options, notify, is_mirror=is_mirror)
    if options["dynamodb_table"] or list(options["workspace_key_prefix"]) != ["env:"]:
        raise invalid("-dynamodb-table and -workspace-key-prefix apply only to S3")
    if location.startswith("gs://"):
        if not location.split("/")[2]:
            raise invalid("the location must be gs://BUCKET/PREFIX")
        with _needing_extra("gcs"):
            from cli.migration.gcs import GcsBucket
        return GcsBucket(location, options["endpoint"])
    if options["endpoint"]:
        raise invalid("-endpoint does not apply to Azure, whose URL has the endpoint")
    with _needing_extra("azure"):
        from cli.migration.azure_container import AzureContainer
    return AzureContainer(location)


def open_store(
    location: str,
    options: dict[str, Any],
    notify: Callable[[str], None],
    *,
    is_mirror: bool = False,
) -> Store:
    """Return the S3 bucket or the directory at a location."""
    if not location.startswith("s3://"):
        # The env:/ of a workspace in a downloaded bucket is no URL scheme.
        is_other_url = ":/" in location.partition("env:")[0] or "sig=" in location
        if is_other_url or not location or Path(location).is_file():
            raise invalid(
                "the location must be s3://BUCKET/PREFIX or a directory; an import also takes"
                " gs://BUCKET/PREFIX and https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX"
            )
        return Directory(Path(location))

    with _needing_extra("s3"):
        from botocore.exceptions import MissingDependencyException

        from cli.migration.bucket import Bucket

    tables, prefixes = options["dynamodb_table"], options["workspace_key_prefix"]
    if not tables:
        notify("checking only lock files; for a lock table, add -dynamodb-table")
    if is_mirror and list(prefixes) == ["env:"]:
        notify("looking for workspaces only in env:/; for others, add -workspace-key-prefix")
    try:
        return Bucket(location, options["endpoint"], prefixes, tables, notify, is_mirror=is_mirror)
    except KilolockError as exc:
        if isinstance(exc.__cause__, MissingDependencyException):  # as after `aws login`
            raise _missing_extra("s3") from exc
        raise


@contextmanager
def _needing_extra(extra: str) -> Iterator[None]:
    try:
        yield
    except ImportError as exc:
        raise _missing_extra(extra) from exc


def _missing_extra(extra: str) -> KilolockError:
    """Return an error with a command that reaches this installation, whichever tool made it."""
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        command = ["pipx", "runpip", environment.name, "install"]
    elif (environment / "uv-receipt.toml").exists() or find_spec("pip") is None:
        command = ["uv", "pip", "install", "--python", sys.executable]
    else:
        command = [sys.executable, "-m", "pip", "install"]
    advice = shlex.join([*command, *_EXTRAS[extra]])
    return invalid(f"this location needs Kilolock's extra {extra}; run: {advice}")


def name_prefixes(given: Sequence[str]) -> list[str]:
    """Return the values of -prefix as they begin a state's name: empty, or with a slash."""
    return [f"{prefix.strip('/')}/".lstrip("/") for prefix in given or [""]]


def server_url(ctx: click.Context) -> str | None:
    """Return the server's URL without credentials, or None if kl uses a database."""
    settings = settings_of(ctx)
    if settings.transport != "http" or not settings.state_url:
        return None
    return shown_server(settings.state_url)
