"""Write docs/commands.md from what `kl -help` and `kld --help` say (`make docs`)."""

from collections.abc import Iterator
from inspect import cleandoc
from pathlib import Path

import click

from cli.main import kl
from server.commands import kld

PAGE = Path(__file__).parents[1] / "commands.md"

BEGIN = "<!-- The rest of this page is written by `make docs`, from the help of the commands. -->\n"


def page() -> str:
    """Return docs/commands.md as it should be."""
    before, mark, _ = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    assert mark, "docs/commands.md has lost the comment before the list"
    sections, shared = [before + mark], set[str]()
    for program in (kl, kld):
        for ctx in _commands(program, program.name, None):
            rows = [row for row in _options(ctx) if row not in shared]
            sections.append(_section(ctx, rows))
            if ctx.command is kl:
                shared.update(rows)
    return "\n".join(sections)


def _commands(
    command: click.Command, name: str | None, parent: click.Context | None
) -> Iterator[click.Context]:
    """Yield a command, and those below it."""
    ctx = command.make_context(name, [], parent=parent, resilient_parsing=True)
    yield ctx
    if isinstance(command, click.Group):
        for word in command.list_commands(ctx):
            below = command.get_command(ctx, word)
            assert below is not None
            yield from _commands(below, word, ctx)


def _options(ctx: click.Context) -> list[str]:
    """Return a row of a table for each option."""
    records = [
        option.get_help_record(ctx)
        for option in ctx.command.params
        if isinstance(option, click.Option)
    ]
    return [
        f"| <code>{_escaped(names)}</code> | {_escaped(text)} |"
        for names, text in filter(None, records)
    ]


def _escaped(text: str) -> str:
    return text.replace("|", "&#124;")


def _section(ctx: click.Context, rows: list[str]) -> str:
    usage = " ".join([ctx.command_path, *filter(None, ctx.command.collect_usage_pieces(ctx))])
    text = cleandoc(ctx.command.help or "")
    table = ["", "| Option | Description |", "|---|---|", *rows] if rows else []
    level = "###" if ctx.parent else "##"
    return "\n".join([f"{level} {ctx.command_path}", "", f"`{usage}`", "", text, *table, ""])


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
