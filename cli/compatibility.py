"""Alternative spellings of commands, from the specification and from format 1 (commit 6c6b1b9).

`translate` rewrites a command line before Click parses it. A command line that is valid in the
current spelling is never changed.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

import click

from cli.state_options import state_or_all
from pyengine.state_url import StateUrl

# An address, or the start of one such as a resource type.
_ADDRESS: Final = re.compile(r"[._]|^(module|data|output)$")


@dataclass
class _Line:
    """The arguments after a command's name. A flag is its name without dashes, and its tokens."""

    ctx: click.Context
    arguments: list[str] = field(default_factory=list)
    flags: list[tuple[str, list[str]]] = field(default_factory=list)

    def has(self, *names: str) -> bool:
        return any(name in names for name, _ in self.flags)

    def values(self, name: str) -> list[str]:
        return [args[-1] for each, args in self.flags if each == name]

    def implies_state(self) -> bool:
        """Return whether a flag, a setting or the root module selects a state."""
        if self.has("state"):
            return True
        if urls := self.values("state-url"):
            return bool(StateUrl.read(urls[-1]).state)
        return state_or_all(self.ctx, None) is not None


@dataclass(frozen=True)
class Spelling:
    """How to rewrite the command `old` into the command `new`, if `applies` to the command line.

    leading: the flags that the first arguments become.
    trailing: required flags whose values become the arguments, one of each in turn.
    renamed: new names of flags, and of values (as NAME=VALUE).
    defaults: flags that the command line can override.
    """

    old: str
    new: str
    applies: Callable[[_Line], bool] = lambda _: True
    leading: tuple[str, ...] = ()
    trailing: tuple[str, ...] = ()
    renamed: Mapping[str, str] = field(default_factory=dict)
    defaults: tuple[str, ...] = ()


def _has_two(line: _Line) -> bool:
    return len(line.arguments) >= 2


def _is_old_tag(line: _Line) -> bool:
    return len(line.arguments) > 2 or (_has_two(line) and not line.implies_state())


def _is_old_graph(line: _Line) -> bool:
    if len(line.arguments) != 1 or line.has("state"):
        return _has_two(line)
    return not _ADDRESS.search(line.arguments[0]) or not line.implies_state()


_STATE: Final = ("state",)
_TREE: Final = {"format=table": "format=tree"}

# The first spelling that applies is used.
SPELLINGS: Final = (
    Spelling("import", "state push", renamed={"name": "state"}),
    Spelling("export", "state pull", renamed={"output": "o"}),
    Spelling("resource show", "state show", leading=_STATE),
    Spelling("resource history", "state history", leading=_STATE),
    Spelling("state rm", "state rm", lambda line: line.has("address"), _STATE, ("address",)),
    Spelling("state mv", "state mv", lambda line: line.has("from", "to"), _STATE, ("from", "to")),
    Spelling("rollback resource", "rollback", leading=_STATE, trailing=("address",)),
    Spelling("diff", "diff", _has_two, ("state", "from", "to")),
    Spelling("graph", "graph", _is_old_graph, _STATE, renamed=_TREE),
    Spelling("graph", "graph", lambda line: "table" in line.values("format"), renamed=_TREE),
    Spelling("tag set", "tag set", _is_old_tag, _STATE),
    Spelling("tag unset", "tag unset", _has_two, _STATE),
    Spelling("drift ack", "drift accept", _has_two, _STATE),
    Spelling("refresh ack", "drift accept", _has_two, _STATE, defaults=("-reason=acknowledged",)),
    Spelling("provider configure", "provider configure", _has_two, _STATE),
    Spelling("provider get", "provider get", _has_two, _STATE),
    Spelling("provider remove", "provider remove", _has_two, _STATE),
    Spelling("providers verify", "provider verify"),
)


def translate(ctx: click.Context, args: list[str]) -> list[str]:
    """Return a command line, from the name of the command on, in the current spelling."""
    for spelling in SPELLINGS:
        name = spelling.old.split()
        if args[: len(name)] == name:
            line = _split(ctx, spelling, args[len(name) :])
            if spelling.applies(line):
                return [*spelling.new.split(), *_rewrite(spelling, line)]
    return args


def _split(ctx: click.Context, spelling: Spelling, args: list[str]) -> _Line:
    """Separate flags from arguments. The new command knows which flags take a value."""
    command: click.Command | None = ctx.command
    for name in spelling.new.split():
        assert isinstance(command, click.Group)
        command = command.get_command(ctx, name)
    assert command is not None
    valued = {"o", *spelling.trailing, *spelling.renamed} | {
        name.lstrip("-")
        for option in command.params
        if isinstance(option, click.Option) and not option.is_flag
        for name in option.opts
    }
    line, rest = _Line(ctx), iter(args)
    for arg in rest:
        name, equals, attached = arg.lstrip("-").partition("=")
        if arg == "--":
            line.arguments += rest
        elif arg == "-" or not arg.startswith("-"):
            line.arguments.append(arg)
        elif name not in valued:
            line.flags.append((name, [arg]))
        elif (value := attached if equals else next(rest, None)) is not None:
            line.flags.append((name, [f"-{name}", value]))
        else:
            raise click.UsageError(f"option {arg} requires a value", ctx)
    return line


def _rewrite(spelling: Spelling, line: _Line) -> list[str]:
    if line.has("h", "help"):
        return ["-help"]
    args = list(spelling.defaults)
    for name, given in line.flags:
        if setting := spelling.renamed.get(f"{name}={given[-1]}"):
            args.append(f"-{setting}")
        elif name in spelling.renamed:
            args += [f"-{spelling.renamed[name]}", given[-1]]
        elif name not in spelling.trailing:
            args += given
    for name, value in zip(spelling.leading, line.arguments, strict=False):
        if line.has(name):
            raise click.UsageError(f"give either the argument {value} or -{name}", line.ctx)
        args += [f"-{name}", value]
    arguments = line.arguments[len(spelling.leading) :]
    if spelling.trailing:
        columns = [line.values(name) for name in spelling.trailing]
        # Without an address, kl rollback would restore the whole state.
        if arguments or not all(columns) or len({*map(len, columns)}) > 1:
            flags = " ".join(f"--{name} ADDRESS" for name in spelling.trailing)
            raise click.UsageError(f"expected: kl {spelling.old} [STATE] {flags}", line.ctx)
        arguments = [value for row in zip(*columns, strict=True) for value in row]
    return [*args, "--", *arguments]
