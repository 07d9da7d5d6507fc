"""The entry point of kl: find the command, run it, and turn its errors into an exit status.

An error is printed as one line on standard error, in the form `kl: CODE: MESSAGE`.

Start-up is much of the time of a short command. So `TASKS` says which module has each command, and
only the module of the requested command is imported.
"""

import atexit
import gc
import logging
import os
import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from pathlib import Path
from typing import Final

import click

from cli.options import Group, format_of, with_formats
from cli.output import print_notice
from cli.spellings import translate
from pyengine.client.text import cell
from pyengine.errors import EXIT_FAILED, EXIT_USAGE, KilolockError
from pyengine.text.streams import escape_unencodable_output
from pyengine.text.wording import describe_exhaustion, one_line

# The exit status with which shells report Ctrl-C.
_INTERRUPTED: Final = 130

# The commands by task, each with its module in cli.commands and its summary. The overview imports
# none of the modules.
TASKS: Final[Mapping[str, Mapping[str, tuple[str, str]]]] = {
    "Move states in": {
        "mirror": ("mirror", "Keep a copy of another backend's states, to query them."),
        "migrate": ("migrate", "Import states from another backend, or export them."),
    },
    "Plan and apply": {
        "plan": ("plan", "Plan a root module, a scope of it, or a whole repository."),
        "apply": ("apply", "Apply a root module, a scope of it, or a whole repository."),
        "show": ("plan", "Show a saved plan."),
        "check": ("check", "Check states or plans against the policies."),
        "env": ("env", "Print the shell environment for Terraform in one root module."),
        "abort": ("apply", "Stop a running kl apply gracefully."),
        "recover": ("apply", "Save the state of an interrupted apply, and release its locks."),
    },
    "Detect drift": {
        "refresh": ("refresh", "Read the current values of resources from their providers."),
        "drift": ("drift", "List, accept or ignore changes made outside Terraform."),
        "unmanaged": ("unmanaged", "List or ignore the objects that no state manages."),
        "provider": ("provider", "Store provider configurations for refreshes."),
    },
    "Inspect and query": {
        "list": ("states", "List all states with their versions and locks."),
        "status": ("states", "Show the version, locks and runs of a state."),
        "output": ("outputs", "Print the outputs of a state."),
        "find": ("find", "Find the state that contains an ID, ARN or address."),
        "graph": ("graph", "Draw the dependency graph of a state."),
        "query": ("query", "Run a read-only SQL query over all states."),
    },
    "Review history": {
        "history": ("history", "List the changes of a state, newest first."),
        "diff": ("history", "Compare two versions of a state."),
        "tag": ("history", "Name versions of a state."),
    },
    "Change a state": {
        "state": ("resources", "List, show, move or remove resources; pull or push a state."),
        "rollback": ("resources", "Restore an earlier version of the state, but not of the cloud."),
        "lock": ("locks", "Lock states for maintenance, or after a restore."),
        "unlock": ("locks", "Force-release the lock of a state."),
        "slice": ("slices", "Split a state between several root modules."),
    },
    "Maintain states": {
        "delete": ("deletion", "Delete a state. Its history is kept."),
        "undelete": ("deletion", "Restore a deleted state."),
        "prune": ("retention", "Remove the contents of old versions of a state."),
        "scrub": ("retention", "Replace a leaked secret in old versions of a state."),
        "verify": ("history", "Check states for corruption."),
    },
    "Set up the client": {
        "login": ("login", "Trust a server with your token, or sign in to it."),
        "logout": ("login", "Sign out of a server, and stop trusting it."),
        "token": ("login", "Print a short-lived token, for Terraform or a CI job."),
        "version": ("version", "Show the version of kl."),
    },
}
CONNECTING: Final = (
    "kl connects to a server (a state URL) or directly to a database. It uses the first that it"
    " finds in the options, the KL_* variables, .kl.toml, or the backend block of the root module."
)
_MODULES: Final = {name: module for task in TASKS.values() for name, (module, _) in task.items()}


def main(args: Sequence[str] | None = None) -> None:
    """Run kl and exit: 0 on success, 1 on failure, 2 on wrong usage or configuration."""
    # Collecting garbage takes a fifth of the time of a short command.
    gc.set_threshold(100_000)
    atexit.register(gc.freeze)
    # gRPC would print a warning for each subprocess that starts while it is in use.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    # httpx would import rich and pygments for its own command line, a sixth of a short command.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    logging.basicConfig(handlers=[logging.NullHandler()])
    escape_unencodable_output()

    given = sys.argv[1:] if args is None else args
    try:
        _show_log(os.environ.get("KL_LOG"))
        code = kl.main(args=args, prog_name="kl", standalone_mode=False)
    except click.exceptions.NoArgsIsHelpError as exc:
        exc.show()
        sys.exit(EXIT_USAGE)
    except click.UsageError as exc:
        command = exc.ctx.command_path if exc.ctx else "kl"
        _fail(given, "usage", f"{exc.format_message()} (see {command} -help)", EXIT_USAGE)
    except click.ClickException as exc:
        _fail(given, "failed", exc.format_message(), exc.exit_code)
    except KilolockError as exc:
        _fail(given, exc.code, exc.message, exc.exit_code)
    except OSError as exc:
        _fail(given, "failed", str(exc), EXIT_FAILED)
    except (RecursionError, MemoryError) as exc:
        _fail(given, "failed", describe_exhaustion(exc), EXIT_FAILED)
    except (click.Abort, KeyboardInterrupt):
        sys.exit(_INTERRUPTED)
    sys.exit(code if isinstance(code, int) else 0)


class Commands(Group):
    """A group that imports the module of a command only when the command runs."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return the names in the order of the overview."""
        return list(_MODULES)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Import and return a command."""
        if cmd_name not in _MODULES:
            return None
        module = import_module(f"cli.commands.{_MODULES[cmd_name]}")
        commands: tuple[click.Command, ...] = module.COMMANDS
        return next(command for command in commands if command.name == cmd_name)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command that the first argument names, or suggest a similar one."""
        if not ctx.resilient_parsing:
            args = translate(ctx, args)  # from the spelling of a specification
        name = args[0]
        if name in _MODULES or name.startswith("-") or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        from difflib import get_close_matches

        from pyengine.client.terraform.own_commands import INSTEAD

        close = get_close_matches(name, _MODULES, 1)
        hint = f"; did you mean {close[0]}?" if close else ""
        if name in INSTEAD:
            hint = f"; {INSTEAD[name]}"
        raise click.UsageError(f"unknown command {name!r}{hint}", ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """Write the overview, with one section for each task."""
        width = max(map(len, _MODULES))
        for task, commands in TASKS.items():
            rows = [(name.ljust(width), summary) for name, (_, summary) in commands.items()]
            with formatter.section(task):
                formatter.write_dl(rows)
        formatter.write_paragraph()
        formatter.write_text(CONNECTING)


def _change_directory(ctx: click.Context, _: click.Parameter, directory: str | None) -> None:
    """Apply -chdir, and remember the directory of the user's shell."""
    if directory is not None and not ctx.resilient_parsing:
        ctx.ensure_object(dict)["started_in"] = Path.cwd()
        os.chdir(directory)


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "-help"]})
@click.version_option(None, "-version", package_name="kilolock", prog_name="kl")
@click.option(
    "-chdir",
    metavar="DIR",
    help="Change to this directory before running the command.",
    expose_value=False,
    callback=_change_directory,
)
@with_formats("table", "json", "csv")
@click.pass_context
def kl(ctx: click.Context) -> None:
    """Plan, apply and query Terraform states that are stored in PostgreSQL.

    Run kl COMMAND -help for the examples and options of a command.

    Examples:
      kl mirror s3://acme-states    # copy your states, without changing a backend
      kl query "select type, count(*) from inventory group by 1"
      kl refresh -recursive         # ask the providers for the current values
      kl drift                      # list what was changed outside Terraform
      kl apply -changed             # apply your edits, beside your colleagues'
    """
    if format_of(ctx) == "csv" and ctx.invoked_subcommand not in ("query", "drift"):
        raise click.UsageError("only kl query and kl drift have -format csv", ctx)


def _fail(args: Sequence[str], code: str, message: str, exit_code: int) -> None:
    """Print an error as one line, and exit."""
    variables = ("TF_CLI_ARGS", "TF_CLI_ARGS_plan") if "plan" in args else ()
    given = [*args, *(os.environ.get(name, "") for name in variables)]
    if any("-detailed-exitcode" in text for text in given):
        exit_code = EXIT_FAILED  # 2 would mean that there are changes
    print_notice(f"{code}: {one_line(message)}")
    sys.exit(exit_code)


def _show_log(level: str | None) -> None:
    """Log to standard error. The debug level includes the output of provider plugins."""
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
