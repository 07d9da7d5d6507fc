"""kl output: print outputs as Terraform does.

The values come from the stored state, so the command needs neither Terraform nor `init`. Most of
this module imitates the notation of `terraform output`, such as `tolist([...])` and heredocs.
"""

from decimal import Decimal
from typing import Any, Final

import click
import msgspec
from msgspec import Struct

from cli.calls import call
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import kl_command, print_json, print_notice
from cli.state_options import slice_of, slice_option, state_option
from pyengine.client.text import cell, encode_json, escaped
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


class _Output(Struct):
    """An output. `type` is the value's type, such as ["list", "string"]."""

    sensitive: bool = False
    type: Any = "dynamic"
    value: Any = None


@click.command(cls=Command)
@click.argument("name", metavar="[NAME]", required=False, type=TEXT)
@state_option
@slice_option
@click.option("-raw", is_flag=True, help="Print a string, number or boolean without quotes.")
@shared_options
@click.pass_context
def output(ctx: click.Context, name: str | None, slice_name: str | None, *, raw: bool) -> None:
    """Print the outputs of a state, or the value of the output NAME, as terraform output does.

    The list hides sensitive values. With NAME, the value is printed even if it is sensitive.
    If several slices have different values for an output, the command fails for it without -slice.

    Examples:
      kl output
      kl output -raw vpc_id -state network    # from any directory
    """
    as_json = format_of(ctx) == "json"
    if raw and (name is None or as_json):
        raise click.UsageError(
            "-raw needs the NAME of one output, and cannot be combined with -json", ctx
        )
    state, slice_name = slice_of(ctx, None, slice_name)
    found = call(ctx, "stored_outputs", state=state, slice=slice_name)
    outputs = msgspec.convert(found, dict[str, _Output])
    if name is None:
        _print_all(state, outputs, as_json=as_json)
    if not slice_name:
        _refuse_clashes(ctx, state, name)
    if name is None:
        return

    selected = outputs.get(name)
    if selected is None:
        raise KilolockError(
            "address_not_found",
            f"state {state} has no output {name}; to see all outputs, run:"
            f" {kl_command('output', '-state', state)}",
        )
    value = selected.value
    if as_json:
        click.echo(encode_json(value))
    elif not raw:
        click.echo(_expression(value, selected.type))
    elif isinstance(value, str | bool | int | Decimal):
        text = value if isinstance(value, str) else _expression(value, selected.type)
        click.echo(text.encode(), nl=False)  # click would remove color codes from a string
    else:
        raise click.UsageError(f"output {name} is not a string, number or boolean; use -json", ctx)


def _refuse_clashes(ctx: click.Context, state: str, name: str | None) -> None:
    """Fail if the whole state lacks a slice's value of the output `name`, or of any output."""
    clashes = [
        clash
        for clash in call(ctx, "list_output_clashes", state=state)
        if name in (None, clash["name"])
    ]
    if clashes:
        missing = listed([f"{clash['name']} of slice {clash['slice']}" for clash in clashes])
        command = kl_command("output", "-state", state, "-slice", clashes[0]["slice"])
        raise KilolockError(
            "incomplete_result",
            f"the whole state lacks the output {missing}, because another slice has used the same"
            f" name; rename one of them, or choose a slice: {command}",
        )


def _print_all(state: str, outputs: dict[str, _Output], *, as_json: bool) -> None:
    """Print all outputs. As in Terraform, only the JSON includes sensitive values."""
    if as_json:
        print_json(outputs)
    else:
        for name, item in outputs.items():
            value = "<sensitive>" if item.sensitive else _expression(item.value, item.type)
            click.echo(f"{cell(name)} = {value}")
    if not outputs:
        print_notice(f"state {state} has no outputs")


_CONVERSIONS: Final = {"list": "tolist", "set": "toset", "map": "tomap"}


def _expression(value: Any, kind: Any, indent: str = "") -> str:  # noqa: ANN401 - any JSON
    """Return a value in Terraform's notation.

    `kind` is the value's type as a state stores it: a name such as "string", or a name with the
    types of the elements, such as ["list", "string"] or ["object", {"port": "number"}].
    """
    name: str = kind[0] if isinstance(kind, list) else kind
    inner: Any = kind[1] if isinstance(kind, list) else None
    if value is None:
        return f"to{name}(null)" if name in ("string", "number", "bool") else "null"
    if isinstance(value, str):
        return _string(value, indent)
    if isinstance(value, Decimal):
        return f"{value:f}"
    if not isinstance(value, list | dict):
        return encode_json(value).decode()

    deeper = f"{indent}  "
    if isinstance(value, dict):
        kinds = inner if name == "object" else dict.fromkeys(value, inner)
        lines = [
            f"{_string(key, deeper)} = {_expression(value[key], kinds[key], deeper)}"
            for key in sorted(value)
        ]
        opened, closed = "{}"
    else:
        kinds = inner if name == "tuple" else [inner] * len(value)
        lines = [
            f"{_expression(item, item_kind, deeper)},"
            for item, item_kind in zip(value, kinds, strict=True)
        ]
        opened, closed = "[]"
    body = "".join(f"\n{deeper}{line}" for line in lines) + (f"\n{indent}" if lines else "")
    text = f"{opened}{body}{closed}"
    return f"{_CONVERSIONS[name]}({text})" if name in _CONVERSIONS else text


def _string(value: str, indent: str) -> str:
    """Quote a string. Several lines become a heredoc."""
    if "\n" not in value:
        return escaped(encode_json(value).decode())
    lines = value.split("\n")
    end = "EOT"
    while end in map(str.strip, lines):
        end += "_"
    shown = ["\t".join(map(escaped, line.split("\t"))) for line in lines]
    start = f"<<-{end}" if indent else f"<<{end}"
    return f"\n{indent}".join([start, *shown, end])


COMMANDS: Final[tuple[click.Command, ...]] = (output,)
