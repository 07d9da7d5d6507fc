"""kl state pull and kl state push: download or upload a whole Terraform state file.

resources.py adds both commands to the group `kl state`.
"""

import os
import shlex
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO, Final

import click

from cli.calls import rows_or_warn, use
from cli.options import VERSION, VERSIONS, Command, format_of, shared_options
from cli.output import print_json, print_notice, title
from cli.state_options import slice_of, slice_option, state_argument, state_option
from pyengine.client.connections import ServerClient, decode, require_storable_size
from pyengine.client.text import cell
from pyengine.errors import KilolockError
from pyengine.text import textfile
from pyengine.text.wording import count

# Reading a smaller file costs less than asking the server for its limit.
_LARGE_BYTES: Final = 16 << 20


@click.command(cls=Command)
@state_argument
@click.option(
    "-version",
    default="current",
    metavar="REF",
    type=VERSION,
    help=f"The version to pull: {VERSIONS}.",
)
@slice_option
@click.option("-o", "path", metavar="FILE", help="Write to this file, atomically.")
@shared_options
@click.pass_context
def pull(
    ctx: click.Context, name: str | None, version: str, slice_name: str | None, path: str | None
) -> None:
    """Print the state file of STATE, with all secrets.

    Examples:
      kl state pull prod -o prod.tfstate
      kl state pull prod -version v7
    """
    if path is None or path == "-":
        _download(ctx, sys.stdout.buffer, slice_of(ctx, name, slice_name), version)
    else:
        with _replacing(Path(path)) as file:
            _download(ctx, file, slice_of(ctx, name, slice_name), version)


def _download(
    ctx: click.Context, target: BinaryIO, state_and_slice: tuple[str, str], version: str = "current"
) -> None:
    state, slice_name = state_and_slice

    async def copy(client: ServerClient) -> None:
        options = {"version": version, "slice": slice_name}
        async for piece in client.read_state(state, options):
            target.write(piece)
        target.flush()

    use(ctx, copy)


@contextmanager
def _replacing(path: Path) -> Iterator[BinaryIO]:
    """Open a file that replaces `path` if the block succeeds. A new file gets mode 0600."""
    from tempfile import NamedTemporaryFile

    try:
        mode = path.stat().st_mode if path.exists() else stat.S_IFREG | 0o600
        # A device or a pipe, such as /dev/null, must be written to instead of being replaced.
        if not stat.S_ISREG(mode):
            with path.open("wb") as device:
                yield device
            return
        target = path.resolve()  # only now, because /dev/stdout can link to a pipe without a path
        with NamedTemporaryFile(dir=target.parent, delete=False) as file:
            try:
                yield file  # type: ignore[misc]  # it is a BinaryIO, but not by its type
                file.flush()
                Path(file.name).chmod(stat.S_IMODE(mode))
                Path(file.name).replace(target)
            finally:
                Path(file.name).unlink(missing_ok=True)
    except OSError as exc:
        raise KilolockError("output_failed", f"{path}: {exc.strerror or exc}") from exc


@click.command(cls=Command)
@click.argument("file", type=click.File("rb"))
@state_option
@slice_option
@click.option(
    "-force", is_flag=True, help="Store the file even if it has an older serial or another lineage."
)
@click.option(
    "-source",
    type=click.Choice(["import", "apply", "refresh"]),
    default="import",
    show_default=True,
    help="The source to record in the history. refresh records the changes as drift. apply settles"
    " drift and requires the admin permission.",
)
@shared_options
@click.pass_context
def push(
    ctx: click.Context, file: BinaryIO, slice_name: str | None, source: str, *, force: bool
) -> None:
    """Store a state file as the next version of a state.

    FILE can be - for standard input. The state is created if it does not exist. Pushing the current
    version again changes nothing. Objects that FILE lacks are removed from the state; kl lists
    them, with the command that undoes the push.

    Examples:
      kl state push terraform.tfstate -state prod
    """
    state, slice_name = slice_of(ctx, None, slice_name)
    options = {"source": source, "slice": slice_name, "force": str(force).lower()}
    _require_storable(ctx, file)
    document = textfile.read_stream(file, code="invalid_request").encode()

    async def work(client: ServerClient) -> Any:  # noqa: ANN401 - any JSON
        return decode(await client.write_state(state, document, options))

    # `admin` and `create` concern only the embedded database, which kl uses without a server: they
    # connect as its owner, and create it if it is missing.
    written = use(ctx, work, admin=source == "apply", create=True)
    version_no = written["version_no"]
    dropped = None
    if written["outcome"] == "written" and version_no > 1:
        arguments = {"state": state, "slice": slice_name, "version_no": version_no}
        dropped = rows_or_warn(ctx, "check for removed objects", "dropped_objects", **arguments)
    handovers = None
    if dropped is not None and not slice_name:
        arguments = {"state": state, "version_no": version_no}
        handovers = rows_or_warn(ctx, "check the objects' slices", "changed_owners", **arguments)
    undo = shlex.join(["kl", "rollback", "-state", state, "-undo", f"v{version_no}"])

    if format_of(ctx) == "json":
        removal = {"removed": dropped, "undo": undo} if dropped else {}
        owners = {"changed_owners": handovers, "undo": undo} if handovers else {}
        print_json({"state": state} | written | removal | owners)
        return
    version = f"version v{version_no}, serial {written['serial']}"
    click.echo(f"{cell(state)}: {written['outcome']}, {version}")
    if dropped:
        _warn_of_dropped(dropped)
    if handovers:
        _warn_of_handovers(handovers)
    if dropped or handovers:
        how = " with a token for the whole state" if slice_name else ""
        print_notice(f"to undo the push{how}, run: {undo}")


def _warn_of_dropped(dropped: list[dict[str, Any]]) -> None:
    print_notice(f"warning: the push has removed {count(len(dropped), 'object')}:")
    for item in dropped:
        line = f"  {title(item)}"
        if item["moved_to"]:
            line += f" (now at {item['moved_to']})"
        elif item["is_replaced"]:
            line += " (another object has its address)"
        print_notice(line)


def _warn_of_handovers(handovers: list[dict[str, Any]]) -> None:
    print_notice("warning: these pass to another slice, whose configuration must declare them:")
    for item in handovers:
        print_notice(f"  {item['address']} (from {item['former_slice']} to {item['slice']})")
    if any(item["slice"] == "rest" for item in handovers):
        print_notice("to take a block back from rest, use: kl slice add")


def _require_storable(ctx: click.Context, file: BinaryIO) -> None:
    """Refuse a file that is too large for the server, without reading it. A pipe has no size."""
    size = 0
    with suppress(OSError):
        size = os.fstat(file.fileno()).st_size

    async def compare(client: ServerClient) -> None:
        await client.call("describe_caller", {})
        require_storable_size(client, size)

    if size > _LARGE_BYTES:
        use(ctx, compare, create=True)
