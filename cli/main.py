"""kl: the command line client. Errors are one line on standard error."""

import atexit
import gc
import logging
import os
import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from pathlib import Path
from types import MappingProxyType
from typing import Final

import click

from cli.compatibility import translate
from cli.options import Group, format_of, with_formats
from cli.output import cell
from pyengine.errors import EXIT_FAILED, EXIT_USAGE, KilolockError

_INTERRUPTED: Final = 130

# Module and summary of each command. The overview imports none of the modules.
_COMMANDS: Final[Mapping[str, tuple[str, str]]] = MappingProxyType(
    {
        "plan": (
            "cli.commands.plan",
            "Show what Terraform would change, for some files or everything.",
        ),
        "apply": ("cli.commands.apply", "Apply changes, for some files or everything."),
        "show": ("cli.commands.plan", "Show a saved plan."),
        "abort": ("cli.commands.apply", "Stop a running kl apply gracefully."),
        "recover": (
            "cli.commands.apply",
            "Save the state of an interrupted apply, and release its locks.",
        ),
        "list": (
            "cli.commands.states",
            "List all states with their version and who has locked them.",
        ),
        "status": ("cli.commands.states", "Show the version, locks and runs of a state."),
        "state": (
            "cli.commands.resources",
            "Inspect, move or remove resources; read or write the document.",
        ),
        "output": ("cli.commands.outputs", "Print the outputs of a state."),
        "rollback": (
            "cli.commands.resources",
            "Roll a state, or some resources, back to an earlier version.",
        ),
        "unlock": ("cli.commands.unlock", "Force-release the lock of a state."),
        "delete": ("cli.commands.deletion", "Delete a state. Its history is kept."),
        "undelete": ("cli.commands.deletion", "Restore a deleted state."),
        "prune": ("cli.commands.retention", "Remove the contents of old versions of a state."),
        "scrub": (
            "cli.commands.retention",
            "Replace a leaked password in old versions of a state.",
        ),
        "login": ("cli.commands.login", "Trust a server with your token, or sign in to it."),
        "token": ("cli.commands.login", "Print a short-lived token, for Terraform or a CI job."),
        "slice": ("cli.commands.slices", "Split a state between several configurations."),
        "history": ("cli.commands.history", "List the changes of a state, newest first."),
        "diff": ("cli.commands.history", "Show what differs between two versions of a state."),
        "tag": ("cli.commands.history", "Name versions of a state."),
        "verify": ("cli.commands.history", "Check states for corruption."),
        "graph": ("cli.commands.graph", "Draw the dependency graph of a state."),
        "find": ("cli.commands.find", "Find the state that has an ID, ARN or address."),
        "query": ("cli.commands.query", "Run a read-only SQL query."),
        "refresh": (
            "cli.commands.refresh",
            "Read the current values of all resources from their providers.",
        ),
        "drift": ("cli.commands.drift", "Show what was changed outside of Terraform."),
        "provider": ("cli.commands.provider", "Configure the providers for refreshes."),
        "migrate": ("cli.commands.migrate", "Move states in from S3 or a directory, or back out."),
        "version": ("cli.commands.version", "Show the version of kl."),
    }
)


def main(args: Sequence[str] | None = None) -> None:
    """Run kl and exit: 0 done, 1 failed, 2 wrong usage or configuration."""
    # Collecting garbage takes a fifth of the time of a short command.
    gc.set_threshold(100_000)
    atexit.register(gc.freeze)
    # gRPC would print a remark for each program that is started while it works.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    # httpx would import rich and pygments for its own command line, a sixth of a short command.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    logging.basicConfig(handlers=[logging.NullHandler()])
    try:
        _show_log(os.environ.get("KL_LOG"))
        code = kl.main(args=args, prog_name="kl", standalone_mode=False)
    except click.exceptions.NoArgsIsHelpError as exc:
        exc.show()
        sys.exit(EXIT_USAGE)
    except click.UsageError as exc:
        command = exc.ctx.command_path if exc.ctx else "kl"
        _fail("usage", f"{exc.format_message()} (see {command} -help)", EXIT_USAGE)
    except click.ClickException as exc:
        _fail("failed", exc.format_message(), exc.exit_code)
    except KilolockError as exc:
        _fail(exc.code, exc.message, exc.exit_code)
    except OSError as exc:
        _fail("failed", str(exc), EXIT_FAILED)
    except (click.Abort, KeyboardInterrupt):
        sys.exit(_INTERRUPTED)
    sys.exit(code if isinstance(code, int) else 0)


class Commands(Group):
    """A group that imports the module of a command only when the command runs."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return the names in the order of the overview."""
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Import and return a command."""
        if cmd_name not in _COMMANDS:
            return None
        commands: tuple[click.Command, ...] = import_module(_COMMANDS[cmd_name][0]).COMMANDS
        return next(command for command in commands if command.name == cmd_name)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command of the first word, or suggest one."""
        if not ctx.resilient_parsing:
            args = translate(ctx, args)
        word = args[0]
        if word in _COMMANDS or word.startswith("-") or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        from difflib import get_close_matches

        close = get_close_matches(word, _COMMANDS, 1)
        hint = f"; did you mean {close[0]}?" if close else ""
        raise click.UsageError(f"unknown command {word!r}{hint}", ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """Write the overview."""
        with formatter.section("Commands"):
            formatter.write_dl([(name, summary) for name, (_, summary) in _COMMANDS.items()])


def _change_directory(ctx: click.Context, _: click.Parameter, directory: str | None) -> None:
    """Run while options are parsed, because `translate` can depend on the root module."""
    if directory is not None and not ctx.resilient_parsing:
        ctx.ensure_object(dict)["started_in"] = Path.cwd()
        os.chdir(directory)


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "-help"]})
@click.version_option(None, "-version", package_name="kilolock", prog_name="kl")
@click.option(
    "-chdir",
    metavar="DIR",
    help="Work in this directory, as in Terraform.",
    expose_value=False,
    callback=_change_directory,
)
@with_formats("table", "json", "csv")
@click.pass_context
def kl(ctx: click.Context) -> None:
    """Work with Terraform states in PostgreSQL.

    kl uses a server (a state URL) or a database, whichever is named first: by options, by KL_*
    variables, by .kl.toml, or by the backend block of the root module.
    """
    if format_of(ctx) == "csv" and ctx.invoked_subcommand not in ("query", "drift"):
        raise click.UsageError("only kl query and kl drift have -format csv", ctx)


def _fail(code: str, message: str, exit_code: int) -> None:
    if any(word.lstrip("-") == "detailed-exitcode" for word in sys.argv):
        exit_code = EXIT_FAILED  # 2 would mean that there are changes
    click.echo(f"kl: {code}: {cell(' '.join(message.split()))}", err=True)
    sys.exit(exit_code)


def _show_log(level: str | None) -> None:
    """Write our log to standard error. At debug, it has what provider programs write."""
    if not level:
        return
    if level.upper() not in logging.getLevelNamesMapping():
        raise KilolockError(
            "invalid_configuration",
            f"invalid KL_LOG {level!r}: use debug, info, warning or error",
        )
    handler = logging.StreamHandler()
    handler.setFormatter(_OneLine("%(name)s: %(message)s"))
    log = logging.getLogger("kilolock")
    log.setLevel(level.upper())
    log.addHandler(handler)


class _OneLine(logging.Formatter):
    """Writes a record as one line, without control characters."""

    def format(self, record: logging.LogRecord) -> str:
        return cell(super().format(record))
