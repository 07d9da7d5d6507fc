"""Accept the commands of Kilolock's specifications as they are spelled there.

Most of them name the state by position, instead of with -state:

    kl state rm prod --address aws_vpc.main    becomes    kl state rm -state prod -- aws_vpc.main

`translate` rewrites a command line before Click parses it. A command line that is valid as it
stands is never changed.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

import click

_NO_IMPORT: Final = "to import an object, use an import block or run terraform import"


@dataclass
class _Line:
    """The part of a command line after the command's name, split into arguments and flags."""

    ctx: click.Context
    # The positional arguments.
    arguments: list[str] = field(default_factory=list)
    # The name of each flag without dashes, and its tokens: ("state", ["-state", "prod"]).
    flags: list[tuple[str, list[str]]] = field(default_factory=list)

    def has(self, *names: str) -> bool:
        """Return whether any of these flags is given."""
        return any(name in names for name, _ in self.flags)

    def values(self, name: str) -> list[str]:
        """Return the value of each occurrence of a flag."""
        return [tokens[-1] for flag, tokens in self.flags if flag == name]


@dataclass(frozen=True)
class Spelling:
    """A rule that rewrites the command `old` into the command `new`."""

    old: str
    new: str
    # Recognizes a command line in the old spelling, if the name alone does not.
    applies: Callable[[_Line], bool] = lambda _: True
    # The flags that the first positional arguments become.
    leading: tuple[str, ...] = ()
    # Required flags whose values become the positional arguments, one of each flag in turn.
    trailing: tuple[str, ...] = ()
    # The new names of flags.
    renamed: Mapping[str, str] = field(default_factory=dict)
    # Flags that are put first, so that the command line can override them.
    defaults: tuple[str, ...] = ()


def _several_arguments(line: _Line) -> bool:
    return len(line.arguments) >= 2


_STATE: Final = ("state",)

# The first spelling that applies is used.
SPELLINGS: Final = (
    Spelling("import", "state push", renamed={"name": "state"}),
    Spelling("export", "state pull", renamed={"output": "o"}),
    Spelling("state rm", "state rm", lambda line: line.has("address"), _STATE, ("address",)),
    Spelling("state mv", "state mv", lambda line: line.has("from", "to"), _STATE, ("from", "to")),
    Spelling("rollback resource", "rollback", leading=_STATE, trailing=("address",)),
    Spelling(
        "refresh ack",
        "drift accept",
        _several_arguments,
        _STATE,
        defaults=("-reason=acknowledged",),
    ),
    Spelling("providers verify", "provider verify"),
)


def translate(ctx: click.Context, args: list[str]) -> list[str]:
    """Return a command line, from the name of the command on, in the current spelling."""
    for spelling in SPELLINGS:
        name = spelling.old.split()
        if args[: len(name)] == name:
            line = _split(ctx, spelling, args[len(name) :])
            if spelling.old == "import" and _several_arguments(line):
                raise click.UsageError(_NO_IMPORT, ctx)
            if spelling.applies(line):
                return [*spelling.new.split(), *_rewrite(spelling, line)]
    return args


def _split(ctx: click.Context, spelling: Spelling, args: list[str]) -> _Line:
    """Separate the flags from the positional arguments."""
    flags_with_value = _flags_with_value(ctx, spelling)
    line = _Line(ctx)
    rest = iter(args)
    for arg in rest:
        name, equals, attached = arg.lstrip("-").partition("=")
        if arg == "--":
            line.arguments += rest
        elif arg == "-" or not arg.startswith("-"):
            line.arguments.append(arg)
        elif name not in flags_with_value:
            line.flags.append((name, [arg]))
        else:
            value = attached if equals else next(rest, None)
            if value is None:
                raise click.UsageError(f"option {arg} requires a value", ctx)
            line.flags.append((name, [f"-{name}", value]))
    return line


def _flags_with_value(ctx: click.Context, spelling: Spelling) -> set[str]:
    """Return the names of the flags that take a value, in the old or the new command."""
    command: click.Command | None = ctx.command
    for name in spelling.new.split():
        assert isinstance(command, click.Group)
        command = command.get_command(ctx, name)
    assert command is not None

    names = {"o", *spelling.trailing, *spelling.renamed}
    for option in command.params:
        if isinstance(option, click.Option) and not option.is_flag:
            names.update(name.lstrip("-") for name in option.opts)
    return names


def _rewrite(spelling: Spelling, line: _Line) -> list[str]:
    """Return the flags and the positional arguments for the new command."""
    if line.has("h", "help"):
        return ["-help"]

    args = list(spelling.defaults)
    for name, tokens in line.flags:
        if name in spelling.renamed:
            args += [f"-{spelling.renamed[name]}", tokens[-1]]
        elif name not in spelling.trailing:
            args += tokens

    for name, value in zip(spelling.leading, line.arguments, strict=False):
        if line.has(name):
            raise click.UsageError(f"give either the argument {value} or -{name}", line.ctx)
        args += [f"-{name}", value]

    arguments = line.arguments[len(spelling.leading) :]
    if spelling.trailing:
        columns = [line.values(name) for name in spelling.trailing]
        # Without an address, kl rollback would restore the whole state.
        lacks_flag = not all(columns)
        is_unpaired = len({len(values) for values in columns}) > 1
        if arguments or lacks_flag or is_unpaired:
            flags = " ".join(f"--{name} ADDRESS" for name in spelling.trailing)
            raise click.UsageError(f"expected: kl {spelling.old} [STATE] {flags}", line.ctx)
        arguments = [value for row in zip(*columns, strict=True) for value in row]
    return [*args, "--", *arguments]
