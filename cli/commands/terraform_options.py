"""The options that kl passes to Terraform, and the root module that a command works in.

Click groups values by option, but Terraform needs them in their original order: a -var overrides an
earlier -var-file, and the other way around. So `TerraformCommand` records the flags in order, and a
command gets them from `flags_of` instead of its parameters. `PlanningCommand`, for plan and apply,
also accepts flags that kl does not know.

Terraform always uses the state of the directory's backend. The functions at the end of this file
open the root module with that state, and refuse settings that name another one.
"""

from collections.abc import Mapping
from difflib import get_close_matches
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast
from urllib.parse import urlsplit

import click

from cli.calls import invocation_of
from cli.options import Command, F, actor_option, settings_of
from cli.state_options import check_backend
from pyengine.client.terraform.binary import TerraformBinary, find_binary
from pyengine.client.terraform.flags import from_environment, is_on
from pyengine.errors import KilolockError
from pyengine.settings import Settings, load
from pyengine.settings.state_url import StateUrl, shown_server
from pyengine.settings.trust import same_server

if TYPE_CHECKING:
    from pyengine.client.planning.preparing.root_module import RootModule

# Flags that are passed to Terraform unchanged, each with its metavar and its help.
# A flag without a metavar takes no value. The metavar "false" marks an optional boolean value.
_FLAGS: Final[Mapping[str, tuple[str | None, str]]] = {
    "var": ("NAME=VALUE", "Set an input variable. Can be repeated."),
    "var-file": ("FILE", "Read input variables from a file. Can be repeated."),
    "replace": ("ADDRESS", "Replace this resource instance. Can be repeated."),
    "refresh": (
        "false",
        "Whether to read resources from their providers. An unsaved -changed plan does not.",
    ),
    "input": ("false", "Fail instead of prompting for a missing variable."),
    "lock": ("false", "Do not lock the state; unsafe if others can write to it."),
    "lock-timeout": ("DURATION", "Wait this long for a lock, such as 5m."),
    "parallelism": ("N", "Limit Terraform to N concurrent operations; the default is 10."),
    "compact-warnings": (None, "Show only the summary of each warning."),
    "no-color": (None, "Print without colors."),
    "json": (None, "Print machine-readable output."),
    "destroy": (
        None,
        "Destroy all resources, or those of -target. Cannot be used with -f or -changed.",
    ),
    "refresh-only": (
        None,
        "Only update the state to match the real resources. Cannot be used with -f or -changed.",
    ),
}
_BOOLEANS: Final = ("true", "t", "1", "false", "f", "0")
_FLAGS_KEY: Final = "kilolock.flags"
_UNKNOWN_KEY: Final = "kilolock.unknown_flags"
# Other commands of kl take these. Terraform would accept -state, and use its backend all the same.
_NEVER_PASSED: Final = ("-state", "-state-url", "-database-url", "-data-dir", "-format")
# An unknown flag that is this similar to one of kl's is refused as a typo. If it is a new flag of
# Terraform, it must go into TF_CLI_ARGS_plan or TF_CLI_ARGS_apply.
_TYPO_SIMILARITY: Final = 0.8
# In `ctx.meta`, the values of those options of -recursive that the user has given.
RECURSIVE_OPTIONS: Final = "kilolock.recursive"
SELECTED: Final = "kilolock.module"  # the root module that -root has opened


class TerraformCommand(Command):
    """A command that passes flags to Terraform in their order, since the last value wins."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, and record Terraform's flags for `flags_of`."""
        args = _with_switch_values(args)
        given = list(args)  # Click removes parsed arguments
        rest = super().parse_args(ctx, args)
        ctx.meta[_FLAGS_KEY] = self._flags_in_order(ctx, given)
        return rest

    def _flags_in_order(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Return Terraform's flags as -name=value. Only Click's parser knows their order."""
        values, _, occurrences = self.make_parser(ctx).parse_args(args)
        unused = {name: list(given) for name, given in values.items() if isinstance(given, list)}
        flags = []
        for option in occurrences:
            # An exposed option is the command's own, such as -parallelism of kl refresh.
            if option.expose_value or not option.name:
                continue
            name = option.name.replace("_", "-")
            if name in _FLAGS:
                metavar, _ = _FLAGS[name]
                flags.append(f"-{name}={unused[option.name].pop(0)}" if metavar else f"-{name}")
        return flags


def _with_switch_values(args: list[str]) -> list[str]:
    """Spell out the value of a switch such as -refresh, which Terraform lets a user omit."""
    spelled = []
    for arg, following in zip_longest(args, args[1:], fillvalue=""):
        metavar, _ = _FLAGS.get(arg.lstrip("-"), (None, ""))
        is_bare = arg.startswith("-") and metavar == "false" and following.lower() not in _BOOLEANS
        spelled.append(f"{arg}=true" if is_bare else arg)
    return spelled


class PlanningCommand(TerraformCommand):
    """A command that also passes on unknown flags, which a newer Terraform may have added."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Set the unknown flags aside. A command with a scope calls `refuse_unknown_flags`."""
        args = _with_switch_values(args)
        unknown = []
        while (position := self._find_unknown(ctx, args)) is not None:
            unknown.append("-" + args.pop(position).lstrip("-"))
        rest = super().parse_args(ctx, args)
        ctx.meta[_UNKNOWN_KEY] = unknown
        ctx.meta[_FLAGS_KEY] += unknown
        ctx.meta[_FLAGS_KEY] += _take_targeting_flags(ctx)
        return rest

    def _find_unknown(self, ctx: click.Context, args: list[str]) -> int | None:
        """Return the position of the first unknown flag, unless it is meant for kl."""
        unparsed = list(args)
        try:
            self.make_parser(ctx).parse_args(unparsed)
        except click.NoSuchOption:
            position = len(args) - len(unparsed) - 1  # Click removes parsed arguments
            name = "-" + args[position].partition("=")[0].lstrip("-")
            known = [flag for option in self.get_params(ctx) for flag in option.opts]
            is_typo = bool(get_close_matches(name, known, 1, _TYPO_SIMILARITY))
            return None if is_typo or name in _NEVER_PASSED else position
        except click.UsageError:  # the real parse reports it
            return None
        return None


def _take_targeting_flags(ctx: click.Context) -> list[str]:
    """Remove -exclude and -target from kl's options where they are Terraform's, and return them.

    Without -recursive, -exclude is OpenTofu's flag. With -refresh-only or -destroy, -target
    selects objects, and no scope to apply. Either way, the command then plans the real directory.
    """
    params, recursive = ctx.params, ctx.meta.get(RECURSIVE_OPTIONS, {})
    if ctx.resilient_parsing or "recursive" in recursive:
        return []
    has_other_scope = any(params.get(name) for name in ("files", "changed", "names", "plan_spec"))

    if excluded := recursive.pop("exclude", ()):
        if has_other_scope or params["targets"]:
            raise click.UsageError(
                "-exclude needs -recursive to skip root modules; to skip resources with OpenTofu,"
                " use it without -f, -target, -changed or a saved plan",
                ctx,
            )
        if not binary_of(ctx).is_tofu:
            raise click.UsageError(
                "-exclude needs -recursive to skip root modules, or OpenTofu to skip resources", ctx
            )
        return [f"-exclude={address}" for address in excluded]

    if has_other_scope or not params["targets"]:
        return []
    given = [*from_environment(str(ctx.command.name)), *flags_of(ctx)]
    if is_on(given, "-refresh-only"):
        conflict = "-refresh-only plans no changes"
    elif is_on(given, "-destroy"):
        conflict = "-destroy plans without a scope"
    else:
        return []
    for name in ("with_dependents", "allow_incomplete", "verify", "summary"):
        if params.get(name):
            raise click.UsageError(f"{conflict}; leave out -{name.replace('_', '-')}", ctx)
    targets, params["targets"] = params["targets"], ()
    return [f"-target={address}" for address in targets]


def refuse_unknown_flags(ctx: click.Context) -> None:
    """Raise a usage error for an unknown flag, which might contradict a scope."""
    if unknown := ctx.meta.get(_UNKNOWN_KEY):
        name = unknown[0].partition("=")[0]
        raise click.UsageError(
            f"unknown option {name}; only a plan without a scope passes it on to Terraform", ctx
        )


def terraform_flags(function: F) -> F:
    """Add the flags that are passed to Terraform unchanged."""
    return actor_option(_add_flags(function, *_FLAGS))


def variable_flags(function: F) -> F:
    """Add only -var and -var-file."""
    return _add_flags(function, "var", "var-file")


def _add_flags(function: F, *names: str) -> F:
    for name in reversed(names):
        value, text = _FLAGS[name]
        function = click.option(
            f"-{name}",
            multiple=value is not None,
            is_flag=True if value is None else None,  # False would make the value optional
            metavar=value,
            help=text,
            expose_value=False,
        )(function)
    return function


def flags_of(ctx: click.Context) -> list[str]:
    """Return the flags for Terraform, as -name=value."""
    flags: list[str] = ctx.meta[_FLAGS_KEY]
    return flags


def binary_of(ctx: click.Context) -> TerraformBinary:
    """Return the binary for the current directory."""
    return find_binary(Path.cwd(), started_in(ctx), _backend_settings(ctx))


def initialize(ctx: click.Context) -> None:
    """Run the first `init` of the current directory, if its backend block is for Kilolock."""
    from pyengine.client.planning.preparing.missing_init import initialize_checkout

    reporter = invocation_of(ctx).reporter
    initialize_checkout(reporter, Path.cwd(), started_in(ctx), backend_options(ctx), flags_of(ctx))


def root_module_of(ctx: click.Context) -> "RootModule":
    """Return the root module in the current directory. Its runs end with the command."""
    from pyengine.client.planning.preparing.root_module import RootModule

    if SELECTED in ctx.meta:
        return cast("RootModule", ctx.meta[SELECTED])
    return RootModule.open(invocation_of(ctx), Path.cwd(), started_in(ctx), backend_options(ctx))


def find_root_module(ctx: click.Context) -> "RootModule | None":
    """Return `root_module_of`, or None if the backend is another one, or `init` has not run."""
    try:
        return root_module_of(ctx)
    except (KilolockError, OSError, ValueError):
        return None


def has_kilolock_backend(ctx: click.Context) -> bool:
    """Return whether the directory is initialized, and Terraform would use a Kilolock state."""
    return _backend_settings(ctx).state_url is not None


def refuse_other_state(ctx: click.Context) -> None:
    """Check the backend, which Terraform would use. -state-url and KL_STATE_URL must agree."""
    settings = settings_of(ctx)
    backend = _backend_settings(ctx).state_url
    if backend is None:
        return
    check_backend(ctx)
    own = StateUrl.read(backend)

    source = settings.sources.get("state_url", "")
    setting = {"flag": "-state-url", "env": "KL_STATE_URL"}.get(source)
    if not (setting and settings.state_url):
        return
    given = StateUrl.read(settings.state_url)

    # The scheme does not count, since http may redirect to https.
    url = urlsplit(settings.state_url)._replace(scheme=urlsplit(backend).scheme).geturl()
    names_other_state = given.state not in ("", own.state) or given.slice not in ("", own.slice)
    if not same_server(url, backend) or names_other_state:
        raise KilolockError(
            "invalid_configuration",
            f"{setting} contradicts this directory's backend, which is the state {own.state} on"
            f" {shown_server(backend)}; remove {setting}, or change the backend",
        )


def _backend_settings(ctx: click.Context) -> Settings:
    return load(backend_options(ctx), backend_only=True)


def backend_options(ctx: click.Context) -> dict[str, object]:
    """Return the shared options that also apply if the backend names the state."""
    given = ctx.ensure_object(dict)
    return {name: given.get(name) for name in ("state_url", "actor")}


def started_in(ctx: click.Context) -> Path:
    """Return the directory of the user's shell."""
    return Path(ctx.ensure_object(dict).get("started_in", Path.cwd()))
