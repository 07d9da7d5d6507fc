"""Print results: tables for people, JSON and CSV for scripts.

Results go to standard output, and notices to standard error. Names and values come from states that
other people can write, so `cell` and `escaped` keep their control characters from reaching a
terminal, and `print_csv` keeps a spreadsheet from running them as formulas.
"""

import sys
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from pyengine.client.notices import as_log_line
from pyengine.client.text import cell, encode_json, escaped, kl_command_in
from pyengine.text import csv_fields

_MOST_LISTED: Final = 25  # under a heading


def print_notice(message: str) -> None:
    """Write a line to standard error. Standard output is reserved for Terraform."""
    print(as_log_line(message), file=sys.stderr, flush=True)


def print_json(value: object) -> None:
    """Print a result as indented JSON. Numbers keep every digit."""
    click.echo(msgspec.json.format(encode_json(value), indent=2))


def print_table(
    headings: Sequence[str],
    rows: Iterable[Sequence[object]],
    show: Callable[[Any], str] | None = None,
    *,
    optional: Sequence[str] | None = None,
) -> None:
    """Print a table. If it is wider than the terminal, print one line per field instead.

    `show` turns a value into text, and defaults to `cell`. If `optional` is given, even if it is
    empty, each row stays on one line: the columns that it names are dropped, in that order, until
    the table fits.
    """
    cells = [list(map(show or cell, row)) for row in rows]
    lines = [[escaped(heading.upper()) for heading in headings], *cells]
    widths = [max(map(_width, column)) for column in zip(*lines, strict=True)]

    if cells and sys.stdout.isatty():
        from shutil import get_terminal_size

        def is_too_wide() -> bool:
            return sum(widths) + 2 * (len(widths) - 1) > get_terminal_size().columns

        for heading in optional or ():
            if is_too_wide():
                column = lines[0].index(heading.upper())
                del widths[column]
                for line in lines:
                    del line[column]
        if optional is None and is_too_wide():
            click.echo("\n\n".join(_list_pairs(lines[0], values) for values in cells))
            return
    click.echo("\n".join(_join_padded(line, widths) for line in lines))


def print_csv(
    headings: Sequence[str], rows: Iterable[Sequence[str | None]], *, exact: bool = False
) -> None:
    """Print CSV. None is empty, and an empty string is quoted.

    Unless `exact`, formulas get a leading apostrophe, and a terminal gets no control characters.
    """
    on_terminal = sys.stdout.isatty()

    def field(text: str | None) -> str:
        if text is None:
            return ""
        if not exact:
            text = csv_fields.without_formula(text)
        return csv_fields.quoted(escaped(text) if on_terminal and not exact else text)

    print_lines(",".join(map(field, row)).encode() for row in chain([headings], rows))


def print_lines(lines: Iterable[bytes]) -> None:
    """Print any number of lines, unchanged and in constant memory."""
    sys.stdout.flush()
    sys.stdout.buffer.writelines(line + b"\n" for line in lines)
    sys.stdout.buffer.flush()


def kl_command(*args: str) -> str:
    """Return a kl command for the current directory, to paste into the user's shell."""
    ctx = click.get_current_context(silent=True)
    started_in = ctx.ensure_object(dict).get("started_in") if ctx else None
    return kl_command_in(Path(), started_in or Path(), *args)


def print_pairs(pairs: Sequence[tuple[str, object]]) -> None:
    """Print one `label  value` line per pair."""
    click.echo(_list_pairs([label for label, _ in pairs], [cell(value) for _, value in pairs]))


def print_list(heading: str, items: Sequence[str], elsewhere: str) -> None:
    """Print the first items under a heading. `elsewhere` says where to find the rest."""
    if not items:
        return
    lines = [f"{heading}:", *(f"  {cell(item)}" for item in items[:_MOST_LISTED])]
    if len(items) > _MOST_LISTED:
        lines.append(cell(f"  ... and {len(items) - _MOST_LISTED:,} more: {elsewhere}"))
    click.echo("\n".join(lines))


def title(item: dict[str, Any]) -> str:
    """Return the address of an object, with its deposed key."""
    key = item["deposed_key"]
    if item["address"] is None:
        return "-"
    return str(item["address"]) if key is None else f"{item['address']} (deposed {key})"


def operation(name: str | None) -> str:
    """Return the operation that Terraform's lock names, such as `apply` for OperationTypeApply."""
    short = (name or "unknown operation").removeprefix("OperationType").lower()
    return "import or console" if short == "invalid" else short


def _list_pairs(labels: Sequence[str], values: Sequence[str]) -> str:
    width = max(map(_width, labels))
    return "\n".join(_join_padded(pair, (width, 0)) for pair in zip(labels, values, strict=True))


def _join_padded(texts: Iterable[str], widths: Iterable[int]) -> str:
    padded = (
        text + " " * (width - _width(text)) for text, width in zip(texts, widths, strict=True)
    )
    return "  ".join(padded).rstrip()


def _width(text: str) -> int:
    """Return the number of columns on a terminal. Some characters take two, some none."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)
