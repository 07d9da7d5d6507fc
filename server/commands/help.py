"""The layout of kld's help: what a command does, its examples, and then its options."""

from collections.abc import Sequence
from typing import Final

import click

from server.commands.options import database_options

# These are the same for all commands, so only kld --help describes them.
_CONNECTION: Final = click.command()(database_options(lambda: None)).params


def examples(*lines: str) -> str:
    """Return the epilog of a command."""
    return "Examples:\n" + "\n".join(f"  {line}" for line in lines)


class KldCommand(click.Command):
    """A command whose help has its epilog before the options, without wrapping."""

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help."""
        self.format_usage(ctx, formatter)
        self.format_help_text(ctx, formatter)
        formatter.write(f"\n{self.epilog}\n")
        if isinstance(self, click.Group):
            self.format_commands(ctx, formatter)
        options = [each for each in self.get_params(ctx) if isinstance(each, click.Option)]
        shared = [each for each in options if _is_connection(each)]
        _write_options(ctx, formatter, "Options", [each for each in options if each not in shared])
        if not ctx.parent:
            _write_options(ctx, formatter, "Connection options, after a command", _CONNECTION)
        elif shared:
            formatter.write_paragraph()
            formatter.write_text(
                f"See kld --help for {', '.join(each.opts[0] for each in shared)}."
            )


class KldGroup(KldCommand, click.Group):
    """A group whose commands have the same layout."""

    command_class = KldCommand


def _is_connection(option: click.Parameter) -> bool:
    """Return whether an option is a shared one. `environment place` has its own --database-url."""
    return any(option.callback is shared.callback for shared in _CONNECTION)


def _write_options(
    ctx: click.Context,
    formatter: click.HelpFormatter,
    heading: str,
    options: Sequence[click.Parameter],
) -> None:
    with formatter.section(heading):
        formatter.write_dl(list(filter(None, (option.get_help_record(ctx) for option in options))))
