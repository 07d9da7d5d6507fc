"""Terraform's flags for a plan or an apply, from the command line and from TF_CLI_ARGS."""

import json
import os
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from pyengine.errors import KilolockError

VARIABLES: Final = ("TF_CLI_ARGS", "TF_CLI_ARGS_plan", "TF_CLI_ARGS_apply")
# OpenTofu refuses these two together, and each of its runs overwrites the file of -json-into.
JSON_OUTPUT: Final = ("-json", "-json-into")
_TARGETING: Final = ("-target", "-target-file", "-exclude", "-exclude-file", "-invoke")
_FILES_OF_PLAN: Final = ("-out", "-generate-config-out")
# With this flag of Terraform 1.17, a plan refreshes only objects that it would update or replace.
_MINIMAL_REFRESH: Final = "-minimal-refresh"
# `terraform plan` refuses these.
_ONLY_OF_APPLY: Final = ("-auto-approve", "-backup", "-state-out", "-suppress-forget-errors")
# A plan file has the result of these. Any other flag, even an unknown one, is also for the apply.
_ONLY_OF_PLAN: Final = (
    *(*_TARGETING, *_FILES_OF_PLAN),
    *("-destroy", "-refresh", "-refresh-only", _MINIMAL_REFRESH, "-replace", "-detailed-exitcode"),
)
_WITH_VALUE: Final = (
    *("-var", "-var-file", "-replace", "-lock-timeout", "-parallelism", "-backend-config"),
    *(*_TARGETING, *_FILES_OF_PLAN, "-state", "-state-out", "-backup"),
    *("-json-into", "-deprecation", "-policies"),
)
# These flags would widen or narrow the scope.
_REFUSED: Final = (*_TARGETING, *_FILES_OF_PLAN, "-destroy", "-refresh-only", "-state")
_FALSE: Final = ("0", "f", "false")
# As JSON, the flags that kl has put in front of the user's own in each TF_CLI_ARGS_COMMAND.
ADDED: Final = "KL_ADDED_ARGS"


def collect(command: str, given: Sequence[str]) -> list[str]:
    """Return all flags of "plan" or "apply" as -name=value, in the order that Terraform gives them.

    Raises `invalid_request` for one that contradicts a scope.
    """
    places = {name: _read(name) for name in (f"TF_CLI_ARGS_{command}", "TF_CLI_ARGS")}
    found = []
    for place, flags in (places | {"the command": iter(given)}).items():
        for flag in flags:
            if (name := flag.partition("=")[0]) in _REFUSED:
                raise KilolockError("invalid_request", _explain_refusal(command, name, place))
            if flag in ("-var-file=/dev/stdin", "-var-file=/dev/fd/0"):  # Terraform's is empty
                raise KilolockError("invalid_request", f"cannot use {flag} here; name a file")
            found.append(flag)
    return found


def _explain_refusal(command: str, name: str, place: str) -> str:
    """Name the command that works, where removing the flag would do the opposite of the intent."""
    if name in ("-destroy", "-refresh-only"):
        verb = "destroy" if name == "-destroy" else "refresh"
        return (
            f"{name} in {place} cannot be used with -f, -changed or their saved plans; to"
            f" {verb} some resources, run: kl {command} {name} -target=ADDRESS"
        )
    return f"to use -f, -target or -changed, remove {name} from {place}"


def from_environment(command: str) -> list[str]:
    """Return the flags that Terraform adds to a command from TF_CLI_ARGS."""
    return [*_read(f"TF_CLI_ARGS_{command}"), *_read("TF_CLI_ARGS")]


def of_selected_root() -> list[str]:
    """Return the flags that -root or `kl env` has taken from .kl.toml."""
    added = json.loads(os.environ.get(ADDED) or "{}", parse_float=str)
    return shlex.split(added.get("TF_CLI_ARGS_plan", ""))


def of_init() -> list[str]:
    """Return the user's flags for the `init` that kl runs, which ignores TF_CLI_ARGS."""
    return list(_read("TF_CLI_ARGS_init"))


def init_upgrades() -> bool:
    """Return whether `init` is asked for newer modules and providers, so that it must run."""
    return is_on(of_init(), "-upgrade")


def values(flags: Sequence[str], *names: str) -> list[str]:
    """Return the values of the named flags. A switch has an empty value."""
    found = []
    for flag in flags:
        name, _, value = flag.partition("=")
        if name in names:
            found.append(value)
    return found


def is_on(flags: Sequence[str], name: str, *, default: bool = False) -> bool:
    """Return the last value of a switch."""
    given = values(flags, name)
    return given[-1].lower() not in _FALSE if given else default


def without(flags: Sequence[str], *names: str) -> list[str]:
    """Return the flags except the named ones."""
    return [flag for flag in flags if flag.partition("=")[0] not in names]


def narrows_plan(flags: Sequence[str]) -> bool:
    """Return whether Terraform leaves some changes of the configuration out of its plan."""
    return bool(values(flags, *_TARGETING)) or is_on(flags, "-refresh-only")


def refreshes_minimally(flags: Sequence[str]) -> bool:
    """Return whether a plan refreshes, but reads no object that it keeps unchanged or removes."""
    is_ordinary = is_on(flags, "-refresh", default=True) and not is_on(flags, "-refresh-only")
    return is_ordinary and is_on(flags, _MINIMAL_REFRESH)


def of_plan(flags: Sequence[str]) -> list[str]:
    """Return the flags for `terraform plan`, except those that kl sets itself."""
    if not refreshes_minimally(flags):  # Terraform refuses it beside the other modes of refresh
        flags = without(flags, _MINIMAL_REFRESH)
    return without(flags, *_ONLY_OF_APPLY, "-out", "-detailed-exitcode")


def of_apply(flags: Sequence[str], *, variables: bool) -> list[str]:
    """Return the flags for `terraform apply PLAN`.

    Set `variables` to keep -var and -var-file, if the plan file lacks some of their values.
    """
    kept = without(flags, *_ONLY_OF_PLAN, "-auto-approve")
    return kept if variables else without(kept, "-var", "-var-file")


def allows_input(flags: Sequence[str]) -> bool:
    """Return whether Terraform would prompt for a variable."""
    is_off = os.environ.get("TF_INPUT", "").lower() in _FALSE or is_on(flags, "-json")
    return not is_off and is_on(flags, "-input", default=True)


def _read(variable: str) -> Iterator[str]:
    """Yield the flags in an environment variable, with one dash and joined to their values."""
    try:
        args = iter(shlex.split(os.environ.get(variable, "")))
    except ValueError as exc:
        raise KilolockError("invalid_configuration", f"cannot read {variable}: {exc}") from exc
    for arg in args:
        flag = arg[1:] if arg.startswith("--") else arg
        yield f"{flag}={next(args, '')}" if flag in _WITH_VALUE else flag
