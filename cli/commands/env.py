"""Select one root module that .kl.toml declares: the option -root, and kl env for a shell.

One directory can have several states, such as prod and staging. A [[root]] table of .kl.toml gives
each a name, a state and variables. Terraform learns of these through environment variables, which
client/roots/running/environment.py computes: `entering` returns the changes that select a root,
and `leaving` those that undo an earlier `kl env`. -root makes the changes in this process, and `kl
env` prints them as shell commands.
"""

import os
import shlex
import sys
import tempfile
from contextlib import redirect_stdout, suppress
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

import click

from cli.calls import invocation_of
from cli.commands.recursive import is_recursive
from cli.commands.terraform_options import SELECTED, backend_options, flags_of, started_in
from cli.options import Command, F
from cli.output import print_notice
from cli.root_selection import locate, required_name, root_names, selected_name, use_environment
from cli.state_options import add_root_option
from pyengine.client.roots.running import environment
from pyengine.client.terraform.flags import ADDED
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

if TYPE_CHECKING:
    from pyengine.client.roots.root import DiscoveredRoot

# In `ctx.meta`, the root of `kl refresh -root` if it still has its old backend. It is not opened.
UNSWITCHED: Final = "kilolock.unswitched"


def root_option(function: F) -> F:
    """Add -root. The command then runs in that root's directory and environment."""

    @wraps(function)
    def run(*args: Any, **kwargs: Any) -> Any:  # noqa: ANN401
        ctx = click.get_current_context()
        is_selected = selected_name(ctx) is not None
        use_environment(ctx)
        if is_recursive(ctx):
            if is_selected:
                raise click.UsageError("with -recursive, select root modules with -only", ctx)
            environment.change(environment.leaving())
        elif is_selected:
            enter_root(ctx)
        elif os.environ.get(ADDED):
            # An earlier `kl env` has selected a root in the user's shell.
            environment.require_intact()
        else:
            _print_root_names()
        return function(*args, **kwargs)

    text = "Use the state and variables of this [[root]] of .kl.toml: NAME or DIRECTORY:NAME."
    return add_root_option(cast("F", run), text)


def enter_root(ctx: click.Context) -> None:
    """Initialize the root that -root selects, and enter its environment in this process."""
    use_environment(ctx)
    environment.change(environment.leaving())
    if ctx.command.name == "refresh" and (root := _find_unswitched(ctx)):
        ctx.meta[UNSWITCHED] = root
    else:
        environment.change(_open(ctx, flags_of(ctx)))


@click.command(cls=Command)
@click.argument("name", required=False)
@click.pass_context
def env(ctx: click.Context, name: str | None) -> None:
    """Print the shell environment in which Terraform works on the root module NAME.

    NAME is a [[root]] of .kl.toml, as for kl plan -root. The environment sets the address of its
    state together with its variables, and replaces an earlier kl env. Without NAME, it only
    removes the earlier one. kl runs terraform init first if that is needed.

    Run the output in a POSIX subshell, because the environment would follow you into other
    directories: (eval "$(kl env prod)" && terraform plan).

    Examples:
      kl env prod             # a root module of this directory
      kl env apps/web:prod    # for terraform -chdir=apps/web
    """
    changes = environment.leaving()
    environment.change(changes)
    try:
        if name is None:
            _print_root_names()
        else:
            locate(ctx, ctx.command.params[0], name)
            changes |= _open(ctx, [], for_shell=True)
    finally:  # after a failure, the shell must not keep the earlier root
        for variable, value in changes.items():
            line = f"export {variable}={shlex.quote(value)}" if value else f"unset {variable}"
            click.echo(os.fsencode(f"{line};"))
        if sys.exception():
            click.echo("false")  # the exit status of eval


def _open(ctx: click.Context, flags: list[str], *, for_shell: bool = False) -> environment.Changes:
    """Initialize the selected root, and return the changes that enter its environment."""
    from pyengine.client.roots.discovering.repository import Repository
    from pyengine.client.roots.discovering.servers import Servers
    from pyengine.client.roots.running.opening import open_root, prepare_environment

    name = required_name(ctx)
    servers = Servers(invocation_of(ctx), backend_options(ctx), runs_terraform=True)
    # The shell evaluates the standard output of `kl env`, so nothing else may be printed there.
    with tempfile.TemporaryDirectory(prefix="kl-") as scratch, redirect_stdout(sys.stderr):
        only = ["." if name == "." else f".:{name}"]
        repository = Repository(Path.cwd(), started_in(ctx), servers, flags, Path(scratch), only)
        (root,) = repository.roots
        if error := repository.errors.get(root):
            raise KilolockError("invalid_configuration", f"cannot use {name}: {error}")
        if for_shell and root.sharing and servers.settings(root).token_withheld:
            raise KilolockError(
                "invalid_configuration",
                f"this environment would send KL_TOKEN to the server of {name}; to allow that, run"
                " kl login with its URL",
            )

        if difference := root.describe_difference():
            print_notice(difference)
        prepare_environment(started_in(ctx))
        os.environ.pop("TF_WORKSPACE", None)
        module = ctx.meta[SELECTED] = open_root(root, repository)
        module.invocation.resources.callback(module.runs.close)
        return environment.entering(root, Path(scratch))


def _find_unswitched(ctx: click.Context) -> "DiscoveredRoot | None":
    """Return the selected root, if its state may be mirrored."""
    from pyengine.client.roots.discovering.discovery import Discovery

    name, here = selected_name(ctx), Path.cwd()
    if name not in root_names():
        return None
    scratch = ctx.with_resource(tempfile.TemporaryDirectory(prefix="kl-"))
    for root in Discovery(here, flags_of(ctx), Path(scratch)).unswitched:
        if root.directory == here and (root.table_name or ".") == name:
            return root
    return None


def _print_root_names() -> None:
    with suppress(KilolockError, OSError):  # without -root, the tables are not used
        if choices := root_names():
            print_notice(
                "no [[root]] of .kl.toml is selected; for -root or kl env, the names are"
                f" {listed(choices, 20)}"
            )


COMMANDS: Final[tuple[click.Command, ...]] = (env,)
