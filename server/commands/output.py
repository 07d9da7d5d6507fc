"""The output of kld commands: lines, tables and JSON."""

import sys
from collections.abc import Sequence

import click
import msgspec

from server.commands.options import Command


def as_json(command: Command) -> Command:
    """Add --json."""
    option = click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
    return option(command)


def print_json(value: object) -> None:
    """Print a value as JSON, for `as_json`."""
    click.echo(msgspec.json.format(msgspec.json.encode(value), indent=2))


def print_line(line: str) -> None:
    """Print a line that contains users' text. Control characters could steer the terminal."""
    click.echo("".join(char if char.isprintable() else "?" for char in line))


def print_table(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print rows. Only a terminal gets headings and alignment, because scripts read the lines."""
    if sys.stdout.isatty():
        rows = [headings, *rows]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        rows = [[*map(str.ljust, row[:-1], widths), row[-1]] for row in rows]
    for row in rows:
        print_line("  ".join(row))
