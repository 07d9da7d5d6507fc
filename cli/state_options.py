"""Select the state and slice of a command, and complete their names in a shell.

Most commands take the state from the argument STATE or from -state. Without either, they use the
state URL, which comes from a setting or from the backend of the current directory. A slice is a
subset of a state that Terraform uses as a separate state; the empty name means the whole state.
"""

import os
import shlex
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.options import F, Text, remember, settings_of
from pyengine._workflows.text import TERRAGRUNT_HINT
from pyengine.errors import KilolockError
from pyengine.state_url import StateUrl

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

# For commands that take something else by position, such as addresses.
state_option = click.option(
    "-state",
    metavar="NAME",
    type=STATE,
    help="The name of the state [from the root module's backend].",
    expose_value=False,
    callback=remember,
)
slice_option = click.option(
    "-slice", "slice_name", metavar="NAME", help="Use only this slice of the state."
)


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


def state_or_all(ctx: click.Context, name: str | None) -> str | None:
    """Return the state as `state_of` does, or None if nothing selects a state."""
    if name is None and "state" not in ctx.ensure_object(dict):
        url = settings_of(ctx).state_url
        return state_of(ctx) if url and StateUrl.read(url).state else None
    return state_of(ctx, name)


def slice_of(
    ctx: click.Context, name: str | None = None, slice_name: str | None = None
) -> tuple[str, str]:
    """Return the state and the slice. The state URL of a slice ends with ?slice=NAME."""
    option = ctx.ensure_object(dict).get("state")
    if name is not None and option is not None:
        raise click.UsageError(f"name one state, not both {name} and -state {option}", ctx)
    if name is not None or option is not None:
        return name or option or "", slice_name or ""

    url = settings_of(ctx).state_url
    named = StateUrl.read(url) if url else StateUrl("", "")
    if not named.state and Path("terragrunt.hcl").exists():
        raise KilolockError("invalid_configuration", TERRAGRUNT_HINT)
    if not named.state:
        has_recursive = any(param.name == "recursive" for param in ctx.command.params)
        advice = (
            ". For all root modules below this directory, add -recursive" if has_recursive else ""
        )
        raise click.UsageError(
            "no state is named; add -state NAME, or run kl in a root module with a Kilolock"
            f" backend{advice}",
            ctx,
        )
    return named.state, named.slice if slice_name is None else slice_name
