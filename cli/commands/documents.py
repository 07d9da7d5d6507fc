"""Commands for the document of a state: state pull, state push, output."""

import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any, BinaryIO, Final

import click
import msgspec
from msgspec import Struct

from cli.client import Client, call, decode, use
from cli.options import (
    TEXT,
    VERSION,
    VERSIONS,
    Command,
    format_of,
    shared_options,
    slice_of,
    state_argument,
    state_option,
)
from cli.output import cell, encode_json, escaped, kl_command, print_json
from pyengine import textfile
from pyengine.errors import KilolockError

_slice = click.option("-slice", "slice_name", metavar="NAME", help="Only this slice of the state.")


@click.command(cls=Command)
@state_argument
@click.option("-version", default="current", metavar="REF", type=VERSION, help=f"{VERSIONS}.")
@_slice
@click.option("-o", "path", metavar="FILE", help="Write to a file, whole or not at all.")
@shared_options
@click.pass_context
def pull(
    ctx: click.Context, name: str | None, version: str, slice_name: str | None, path: str | None
) -> None:
    """Print the document of a state as Terraform reads it, with all secrets."""
    if path is None or path == "-":
        _read(ctx, sys.stdout.buffer, slice_of(ctx, name, slice_name), version)
    else:
        with _replaced(Path(path)) as file:
            _read(ctx, file, slice_of(ctx, name, slice_name), version)


def _read(
    ctx: click.Context, target: BinaryIO, place: tuple[str, str], version: str = "current"
) -> None:
    state, slice_name = place

    async def copy(client: Client) -> None:
        options = {"version": version, "slice": slice_name}
        async for piece in client.read_state(state, options):
            target.write(piece)
        target.flush()

    use(ctx, copy)


@contextmanager
def _replaced(path: Path) -> Iterator[BinaryIO]:
    """Open a file that replaces `path` if the block succeeds. Only its owner can read a new one."""
    from tempfile import NamedTemporaryFile

    try:
        target = path.resolve()
        mode = target.stat().st_mode if target.exists() else stat.S_IFREG | 0o600
        if not stat.S_ISREG(mode):
            with target.open("wb") as device:
                yield device
            return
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
@_slice
@click.option("-force", is_flag=True, help="Accept an older serial or another lineage.")
@click.option(
    "-source",
    type=click.Choice(["import", "apply", "refresh"]),
    default="import",
    show_default=True,
    help="Where the document comes from. refresh records its changes as drift. apply settles"
    " drift and needs the permission admin.",
)
@shared_options
@click.pass_context
def push(
    ctx: click.Context, file: BinaryIO, slice_name: str | None, source: str, *, force: bool
) -> None:
    """Store the state document FILE (- for standard input) as the next version of a state.

    The state is created if it is new. A document that the state has already changes nothing.
    """
    state, slice_name = slice_of(ctx, None, slice_name)
    options = {"source": source, "slice": slice_name, "force": str(force).lower()}
    document = textfile.read_stream(file, code="invalid_request").encode()

    async def work(client: Client) -> Any:  # noqa: ANN401 - any JSON
        return decode(await client.write_state(state, document, options))

    written = use(ctx, work, admin=source == "apply", create=True)
    if format_of(ctx) == "json":
        print_json({"state": state} | written)
    else:
        version = f"version v{written['version_no']}, serial {written['serial']}"
        click.echo(f"{cell(state)}: {written['outcome']}, {version}")


class _Output(Struct):
    """An output. `type` is that of the value, such as ["list", "string"]."""

    sensitive: bool = False
    type: Any = "dynamic"
    value: Any = None


@click.command(cls=Command)
@click.argument("name", metavar="[NAME]", required=False, type=TEXT)
@state_option
@_slice
@click.option("-raw", is_flag=True, help="Print a text, a number or a boolean as it is.")
@shared_options
@click.pass_context
def output(ctx: click.Context, name: str | None, slice_name: str | None, *, raw: bool) -> None:
    """Print the outputs of a state, or the value of the output NAME, as terraform output does.

    The list hides sensitive values. With NAME, the value is always printed.
    """
    as_json = format_of(ctx) == "json"
    if raw and (name is None or as_json):
        raise click.UsageError("-raw needs the NAME of one output, and does not go with -json", ctx)
    state, slice_name = slice_of(ctx, None, slice_name)
    found = call(ctx, "read_outputs", state=state, slice=slice_name)
    outputs = msgspec.convert(found, dict[str, _Output])
    if name is None:
        if as_json:
            print_json(outputs)
        for key, item in outputs.items() if not as_json else ():
            value = "<sensitive>" if item.sensitive else _expression(item.value, item.type)
            click.echo(f"{cell(key)} = {value}")
        if not outputs:
            click.echo(f"kl: state {cell(state)} has no outputs", err=True)
        return
    one = outputs.get(name)
    if one is None:
        raise KilolockError(
            "address_not_found",
            f"state {state} has no output {name}; to see all outputs, run:"
            f" {kl_command('output', '-state', state)}",
        )
    if as_json:
        click.echo(encode_json(one.value))
    elif not raw:
        click.echo(_expression(one.value, one.type))
    elif isinstance(one.value, str | bool | int | Decimal):
        text = one.value if isinstance(one.value, str) else _expression(one.value, one.type)
        click.echo(text.encode(), nl=False)  # click would remove colour codes from a string
    else:
        raise click.UsageError(f"output {name} is not a text, number or boolean; use -json", ctx)


_CONVERSIONS: Final = {"list": "tolist", "set": "toset", "map": "tomap"}


def _expression(value: Any, kind: Any, indent: str = "") -> str:  # noqa: ANN401 - any JSON
    """Write a value as Terraform does. `kind` is its type, as JSON."""
    name: str = kind[0] if isinstance(kind, list) else kind
    inner: Any = kind[1] if isinstance(kind, list) else None
    if value is None:
        return f"to{name}(null)" if name in ("string", "number", "bool") else "null"
    if isinstance(value, str):
        return _text(value, indent)
    if isinstance(value, Decimal):
        return f"{value:f}"
    if not isinstance(value, list | dict):
        return encode_json(value).decode()
    deeper = f"{indent}  "
    if isinstance(value, dict):
        kinds = inner if name == "object" else dict.fromkeys(value, inner)
        lines = [
            f"{_text(key, deeper)} = {_expression(value[key], kinds[key], deeper)}"
            for key in sorted(value)
        ]
        opened, closed = "{}"
    else:
        kinds = inner if name == "tuple" else [inner] * len(value)
        lines = [f"{_expression(item, of, deeper)}," for item, of in zip(value, kinds, strict=True)]
        opened, closed = "[]"
    body = "".join(f"\n{deeper}{line}" for line in lines) + (f"\n{indent}" if lines else "")
    text = f"{opened}{body}{closed}"
    return f"{_CONVERSIONS[name]}({text})" if name in _CONVERSIONS else text


def _text(value: str, indent: str) -> str:
    """Quote a text. Several lines become a heredoc."""
    if "\n" not in value:
        return escaped(encode_json(value).decode())
    lines = value.split("\n")
    end = "EOT"
    while end in map(str.strip, lines):
        end += "_"
    shown = ["\t".join(map(escaped, line.split("\t"))) for line in lines]
    return f"\n{indent}".join([f"<<{'-' if indent else ''}{end}", *shown, end])


COMMANDS: Final[tuple[click.Command, ...]] = (output,)
