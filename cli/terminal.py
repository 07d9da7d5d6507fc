"""The reporter of `kl`: it prints the messages of a workflow, and prompts for its answers."""

import sys
import termios
from typing import TextIO

import click

from cli.output import print_notice, print_table
from pyengine.client.reporter import Reporter, RootTable
from pyengine.client.text import escaped


class Terminal(Reporter):
    """Uses the standard streams as Terraform does. Notices go to standard error."""

    def notice(self, message: str) -> None:
        """Print a line that starts with "kl:"."""
        print_notice(message)

    def output(self, text: bytes) -> None:
        """Write to standard output."""
        _write(sys.stdout, text)

    def error_output(self, text: bytes) -> None:
        """Write to standard error."""
        _write(sys.stderr, text)

    def roots_ended(self, table: RootTable) -> None:
        """Print the totals and the table."""
        click.echo()
        if table.headline:
            click.echo(f"{table.headline}\n")
        if table.rows:
            print_table(("root", "result", "details"), table.rows, optional=())
            click.echo()
        click.echo(table.counts)

    def error_size(self) -> tuple[int, int] | None:
        """Return the size of the terminal, if standard error is one."""
        if sys.stderr and sys.stderr.isatty():
            return termios.tcgetwinsize(sys.stderr)
        return None

    def approve(self, *, destroys_all: bool) -> bool:
        """Prompt for confirmation as Terraform does."""
        question = "Do you want to perform these actions?"
        if destroys_all:
            question = "Do you really want to destroy all resources? This cannot be undone."
        click.echo(f"\n{question}\n  Only 'yes' will be accepted to approve.\n")
        try:
            return bool(click.prompt("  Enter a value", default="", show_default=False) == "yes")
        except click.Abort:  # there is no input
            return False

    def ask_variable(self, name: str, description: str, *, is_secret: bool) -> str | None:
        """Prompt for the value of a variable as Terraform does."""
        click.echo(f"var.{name}" + (f"\n  {escaped(description)}\n" if description else ""))
        is_terminal = sys.stdin.isatty()
        try:
            hidden = is_secret and is_terminal
            return str(click.prompt("  Enter a value", "", hide_input=hidden, show_default=False))
        except click.Abort:
            if is_terminal:
                raise
            return None  # there is no input


def _write(stream: TextIO | None, text: bytes) -> None:
    """Write to a standard stream. It is None if kl was started without it."""
    if stream:
        stream.buffer.write(text)
        stream.flush()
