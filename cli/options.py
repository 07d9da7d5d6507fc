"""The Click classes, options and parameter types that kl commands share.

A shared option, such as -state-url or -format, may precede or follow the command name. So it is not
a parameter of the command's function: `remember` stores its value in the dictionary `ctx.obj`,
which all levels of a command line share, and `settings_of` and `format_of` read it from there.
"""

from collections.abc import Callable
from copy import copy
from inspect import cleandoc
from typing import Any, Final, TypeVar

import click

from cli.option_help import write_options
from cli.root_selection import selected_backend
from pyengine.settings import Settings, load, split_state_url
from pyengine.text import times
from pyengine.text.pasted import trimmed

# Keys of the shared context that are not settings.
_NOT_SETTINGS: Final = ("format", "state", "started_in")

F = TypeVar("F", bound=Callable[..., Any])

# The options that override a setting, each with its name, metavar and help.
_ACTOR_OPTION: Final = ("-actor", "NAME", "Your name in the audit trail [KL_ACTOR, or $USER@cli].")
_OPTIONS: Final = (
    ("-state-url", "URL", "The URL of a server, or of a state on it [KL_STATE_URL]."),
    ("-database-url", "URL", "Connect directly to this PostgreSQL database [KL_DATABASE_URL]."),
    ("-data-dir", "DIR", "Use the embedded PostgreSQL in this directory [KL_DATA_DIR]."),
    _ACTOR_OPTION,
)
# For help texts: the ways to refer to a version of a state.
VERSIONS: Final = (
    "current, previous (before the last change), @N (N versions ago), a serial, vN, a version ID,"
    " a tag or a time"
)


class Command(click.Command):
    """A command whose long options can have one dash or two, as in Terraform.

    A final "Examples:" paragraph of its docstring is printed before the options, without wrapping.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - Click's own
        super().__init__(*args, **kwargs)
        self.help, heading, examples = cleandoc(self.help or "").partition("\n\nExamples:\n")
        self.epilog = (heading + examples).lstrip() or None

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write what the command does and its examples, and then its subcommands and options."""
        self.format_usage(ctx, formatter)
        self.format_help_text(ctx, formatter)
        if self.epilog:
            formatter.write(f"\n{self.epilog}\n")
        if isinstance(self, click.Group):
            self.format_commands(ctx, formatter)
        write_options(ctx, formatter)

    def make_parser(self, ctx: click.Context) -> Any:  # noqa: ANN401 - click hides its type
        """Add each option a second time, with the other number of dashes; -o means -format."""
        parser = super().make_parser(ctx)
        names = {name for option in self.get_params(ctx) for name in option.opts}
        for option in self.get_params(ctx):
            if isinstance(option, click.Option):
                twin = copy(option)
                long_names = [name for name in option.opts if len(name) > 2]
                twin.opts = [_with_other_dashes(name) for name in long_names]
                if "-format" in option.opts and "-o" not in names:
                    twin.opts.append("-o")
                twin.add_to_parser(parser, ctx)
        return parser

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments. Report an unknown -name in full, not by its first letter."""
        given = list(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as exc:
            from difflib import get_close_matches

            unknown = given[-len(args) - 1].partition("=")[0]  # Click removes parsed arguments
            known = [name for option in self.get_params(ctx) for name in option.opts]
            close = get_close_matches(f"-{unknown.lstrip('-')}", known, 1)
            hint = f"; did you mean {close[0]}?" if close else ""
            raise click.UsageError(f"unknown option {unknown}{hint}", ctx) from exc


def _with_other_dashes(name: str) -> str:
    """Turn -name into --name, and --name into -name."""
    return name[1:] if name.startswith("--") else f"-{name}"


class Group(Command, click.Group):
    """A group whose subcommands are of the class `Command`."""

    command_class = Command


def shared_options(function: F) -> F:
    """Add the options that may precede or follow the command name. The last value wins."""
    return with_formats("table", "json")(function)


def with_formats(*formats: str) -> Callable[[F], F]:
    """Add the shared options, with these values for -format. The first one is the default."""

    def add(function: F) -> F:
        for name, metavar, text in reversed(_OPTIONS):
            function = click.option(
                name, metavar=metavar, help=text, expose_value=False, callback=remember
            )(function)
        function = click.option(
            "-json",
            "format",
            flag_value="json",
            help="The same as -format json, or -o json.",
            expose_value=False,
            callback=remember,
        )(function)
        return click.option(
            "-format",
            type=click.Choice(formats),
            help=f"The output format [{formats[0]}].",
            expose_value=False,
            callback=remember,
        )(function)

    return add


def actor_option(function: F) -> F:
    """Add only -actor, for commands whose state is the backend's."""
    name, metavar, text = _ACTOR_OPTION
    return click.option(name, metavar=metavar, help=text, expose_value=False, callback=remember)(
        function
    )


def remember(ctx: click.Context, param: click.Parameter, value: object) -> None:
    """Store the value of an option in the context that all subcommands share."""
    if value is not None and param.name is not None:
        ctx.ensure_object(dict)[param.name] = value


def format_of(ctx: click.Context) -> str:
    """Return the value of -format."""
    return str(ctx.ensure_object(dict).get("format", "table"))


def settings_of(ctx: click.Context) -> Settings:
    """Return the settings from options, environment and files."""
    given = ctx.ensure_object(dict)
    flags = {key: value for key, value in given.items() if key not in _NOT_SETTINGS}
    if "state_url" in flags and flags.keys() & {"database_url", "data_dir"}:
        raise click.UsageError("use either -state-url, or -database-url or -data-dir", ctx)
    settings = load(flags, recorded=selected_backend(ctx))
    if settings.state_url is not None and settings.transport == "http":
        split_state_url(settings.state_url)  # raises if it is invalid
    return settings


class Text(click.ParamType[str]):
    """A string that the database can store: valid UTF-8."""

    name = "text"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """Return the string. Bytes that are not UTF-8 arrive as surrogates."""
        text = str(value)
        if any("\udc80" <= character <= "\udcff" for character in text):
            self.fail("not valid UTF-8", param, ctx)
        return text


class _Version(Text):
    """A version reference. A date or time without a zone is local, as `kl history` prints it."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """Return the reference unchanged, or a time with its zone added."""
        text = super().convert(value, param, ctx)
        try:
            moment = times.parse_local_time(text)
        except ValueError as exc:
            self.fail(f"{text}: {exc}", param, ctx)
        return text if moment is None else moment.isoformat()


class Time(click.ParamType[str]):
    """A period, such as 90d."""

    name = "time"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """Return a PostgreSQL interval."""
        try:
            return times.parse_interval(str(value))
        except ValueError as exc:
            self.fail(str(exc), param, ctx)


class Seconds(click.IntRange):
    """A timeout in seconds, or with units as in Terraform."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> int:
        """Return seconds."""
        try:
            return super().convert(times.parse_seconds(str(value)), param, ctx)
        except ValueError as exc:
            self.fail(str(exc), param, ctx)


TEXT: Final = Text()
VERSION: Final = _Version()

exact_option = click.option(
    "-exact", is_flag=True, help="In CSV, do not escape cells that look like spreadsheet formulas."
)


def trim_url(_ctx: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    """Drop what a secret store may have added around a URL. A blank one counts as not given."""
    return trimmed(value or "") or None


class ListGroup(Group):
    """A group whose `list` can be left out."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Run `list` if the first argument is not a command."""
        if not args or args[0] not in {*self.commands, *ctx.help_option_names, "--help"}:
            args = ["list", *args]
        return super().parse_args(ctx, args)
