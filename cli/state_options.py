"""Select the state and slice of a command, and complete their names in a shell.

Most commands take the state from the argument STATE, from -state or from -root. Otherwise they use
the state URL, which comes from a setting or from the backend of the current directory. A slice is a
subset of a state that Terraform uses as a separate state; the empty name means the whole state.
"""

import os
import shlex
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.options import F, Text, remember, settings_of
from cli.output import print_notice
from cli.root_selection import locate, selected_backend, selected_difference, selected_name
from pyengine.client.terraform.backend_sources import (
    advise_on_backend,
    advise_root_option,
    declared_states,
    describe_difference,
    refuse_computed_address,
)
from pyengine.client.terraform.flags import ADDED
from pyengine.client.text import TERRAGRUNT_HINT
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import binary_name
from pyengine.settings import load
from pyengine.settings.project_file import read_project_file
from pyengine.settings.state_url import StateUrl, environment_of, names_state
from pyengine.text.pasted import read_trimmed

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem


class _Completable(Text):
    """A string that a shell can complete, from one column of the result of a SQL function."""

    def __init__(self, function: str, column: str) -> None:
        self._function = function
        self._column = column

    def shell_complete(
        self, ctx: click.Context, _param: click.Parameter, incomplete: str
    ) -> list["CompletionItem"]:
        """Return the values that start with `incomplete`, or none if they cannot be listed."""
        from click.shell_completion import CompletionItem

        from cli.calls import call

        try:
            arguments = {} if self._function == "list_states" else {"state": state_of(ctx)}
            names = {item[self._column] for item in call(ctx, self._function, **arguments)}
        except (KilolockError, click.ClickException):
            return []
        found = sorted(name for name in names if name.startswith(incomplete))
        # Other shells quote completions themselves.
        is_bash = os.environ.get("_KL_COMPLETE") == "bash_complete"
        return [CompletionItem(shlex.quote(name) if is_bash else name) for name in found]


STATE: Final = _Completable("list_states", "name")
ADDRESS: Final = _Completable("list_resources", "address")

# In `ctx.meta`, whether a notice has named the state. A command may look it up several times.
_NOTICED_KEY: Final = "kilolock.state_noticed"

slice_option = click.option(
    "-slice", "slice_name", metavar="NAME", help="Use only this slice of the state."
)


def add_root_option(function: F, text: str) -> F:
    """Add -root with this help, unless a decorator further down has added it."""
    if any(param.name == "root" for param in getattr(function, "__click_params__", ())):
        return function
    return click.option(
        "-root", metavar="NAME", help=text, is_eager=True, expose_value=False, callback=locate
    )(function)


def state_option(function: F) -> F:
    """Add -state and -root, to a command that takes something else by position."""
    text = "Use the state of this [[root]] of .kl.toml: NAME or DIRECTORY:NAME."
    return click.option(
        "-state",
        metavar="NAME",
        type=STATE,
        help="The name of the state [from the root module's backend].",
        expose_value=False,
        callback=remember,
    )(add_root_option(function, text))


def state_argument(function: F) -> F:
    """Let a command take the name of a state by position, or with -state."""
    by_position = click.argument("name", metavar="[STATE]", required=False, type=STATE)
    return by_position(state_option(function))


def explicit_state_argument(kind: Text = STATE) -> Callable[[F], F]:
    """Add STATE and -state to a command that never takes its state from the backend.

    Such a command is destructive, or works on a deleted state. It calls `explicit_state`.
    """

    def add(function: F) -> F:
        text = "The name of the state, instead of the argument STATE. There is no default."
        by_option = click.option(
            "-state", "option_names", multiple=True, metavar="NAME", type=kind, help=text
        )
        by_position = click.argument("name", metavar="STATE", required=False, type=kind)
        return by_position(by_option(function))

    return add


def explicit_state(ctx: click.Context, name: str | None, option_names: Sequence[str]) -> str:
    """Return the one state that the command line names. A second name never replaces the first."""
    names = sorted({*option_names} if name is None else {name, *option_names})
    if not names:
        raise click.UsageError(
            "name the state as an argument or with -state NAME; this command never takes it from"
            " the backend or the state URL",
            ctx,
        )
    if len(names) > 1:
        raise click.UsageError(f"name one state, not {' and '.join(names)}", ctx)
    return names[0]


def state_of(ctx: click.Context, name: str | None = None) -> str:
    """Return the state that the command line names, or else the state of the state URL."""
    return slice_of(ctx, name)[0]


def has_state_option(ctx: click.Context) -> bool:
    """Return whether -state or -root is given."""
    return "state" in ctx.ensure_object(dict) or selected_name(ctx) is not None


def refuse_root(ctx: click.Context) -> None:
    """Raise a usage error for -root, in a command line that also names a state."""
    if selected_name(ctx) is not None:
        raise click.UsageError("give either -root or the name of a state", ctx)


def state_or_all(ctx: click.Context, name: str | None) -> str | None:
    """Return the state as `state_of` does, or None if nothing selects a state."""
    if name is None and not has_state_option(ctx) and not _state_url(ctx).state:
        return None
    return state_of(ctx, name)


def selected_environment(ctx: click.Context) -> str | None:
    """Return the Kilolock environment of the selected state, or None if nothing selects a state."""
    if not has_state_option(ctx) and _follows_backend(ctx) and (foreign := _foreign_state()):
        # Another directory's state does no harm if this one's are in the same environment.
        places = {(own.server, own.environment) for own in declared_states(Path.cwd())}
        if places == {(foreign.server, foreign.environment)}:
            return environment_of(foreign.state)
    state = state_or_all(ctx, None)
    return None if state is None else environment_of(state)


def slice_of(
    ctx: click.Context, name: str | None = None, slice_name: str | None = None
) -> tuple[str, str]:
    """Return the state and the slice. The state URL of a slice ends with ?slice=NAME."""
    option = ctx.ensure_object(dict).get("state")
    if name is not None and option is not None:
        raise click.UsageError(f"name one state, not both {name} and -state {option}", ctx)
    if name is not None or option is not None:
        refuse_root(ctx)
        return name or option or "", slice_name or ""

    named = _state_url(ctx)
    if backend := selected_backend(ctx):
        _check_root(ctx, named, StateUrl.read(backend["address"]))
    elif not named.state:
        raise _missing_state(ctx)
    elif _follows_backend(ctx):
        check_backend(ctx)
    return named.state, named.slice if slice_name is None else slice_name


def check_backend(ctx: click.Context) -> None:
    """Check a state that comes from the directory's backend, before a command uses it.

    Raises if `kl env` has set it for another directory, or if only `init` can tell it. Prints a
    notice if the backend block and the last `init` name different states.
    """
    if os.environ.get(ADDED):
        _refuse_foreign_environment()
    refuse_computed_address(Path.cwd())
    _print_once(ctx, describe_difference(Path.cwd()))


def _refuse_foreign_environment() -> None:
    from pyengine.client.roots.running.environment import hides_last_init

    if foreign := _foreign_state():
        problem = f"the state {foreign}, which no [[root]] table of this directory names"
    elif hides_last_init(Path.cwd()):
        problem = "a data directory that hides the last init of this directory"
    else:
        return
    remedy = advise_root_option(Path.cwd()) or "add -state NAME"
    raise KilolockError(
        "invalid_configuration",
        f'kl env has selected {problem}; run eval "$(kl env)" to deselect it, or {remedy}',
    )


def _check_root(ctx: click.Context, named: StateUrl, own: StateUrl) -> None:
    """Raise unless the settings lead to the state `own`, which -root has selected."""
    if named != own:
        source = settings_of(ctx).sources["state_url"]
        setting = {"flag": "-state-url", "env": "KL_STATE_URL"}.get(source, "state_url in .kl.toml")
        raise KilolockError(
            "invalid_configuration",
            f"{setting} contradicts -root, which is the state {own} on {own.server}",
        )
    _print_once(ctx, selected_difference(ctx))


def _print_once(ctx: click.Context, notice: str | None) -> None:
    if notice and not ctx.resilient_parsing and _NOTICED_KEY not in ctx.meta:
        ctx.meta[_NOTICED_KEY] = True
        print_notice(notice)


def _state_url(ctx: click.Context) -> StateUrl:
    """Return the state URL of the settings. Its state is "" if they name none."""
    url = settings_of(ctx).state_url
    return StateUrl.read(url) if url else StateUrl("", "")


def _follows_backend(ctx: click.Context) -> bool:
    """Return whether no option, variable or .kl.toml names a state in place of the backend."""
    urls = (
        ctx.ensure_object(dict).get("state_url"),
        read_trimmed(os.environ, "KL_STATE_URL"),
        read_project_file(Path.cwd()).get("state_url"),
    )
    return not any(url and names_state(url) for url in urls)


def _foreign_state() -> StateUrl | None:
    """Return the state that the backend would get from a `kl env` for another directory."""
    if not os.environ.get(ADDED):
        return None  # and spare the import
    from pyengine.client.roots.running.environment import find_foreign_state

    return find_foreign_state(Path.cwd())


def _missing_state(ctx: click.Context) -> Exception:
    """Return the error for a command that needs a state, if nothing selects one."""
    if Path("terragrunt.hcl").exists():
        return KilolockError("invalid_configuration", TERRAGRUNT_HINT)
    # A URL of another server hides the backend's state, so the backend is not to blame.
    is_hidden = load(backend_only=True).state_url is not None
    if not is_hidden and (advice := advise_on_backend(Path.cwd(), binary_name(Path.cwd()))):
        return click.UsageError(f"no state is named, and {advice.message}", ctx)

    message = (
        "no state is named; add -state NAME, or run kl in a root module with a Kilolock backend"
    )
    if any(param.name == "recursive" for param in ctx.command.params):
        message += ". For all root modules below this directory, add -recursive"
    return click.UsageError(message, ctx)
