"""Stop a plan in a Terragrunt unit if it lacks something that Terragrunt would give Terraform.

`terragrunt exec` passes a unit's inputs, but not its `extra_arguments`, and runs none of the hooks
of plan and apply. Variables would silently get their defaults, and an apply could destroy objects.

A unit is a directory with a `terragrunt.hcl`. Before it plans in one, kl runs `terragrunt render`,
and compares the unit's settings with the flags and the environment that it was given.
"""

import os
import shlex
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec import Struct, field

from pyengine.client.configuration.values.variables import Variables
from pyengine.client.terraform import flags
from pyengine.client.text import TERRAGRUNT_HINT
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import configuration_files

_UNIT_FILES: Final = ("terragrunt.hcl", "terragrunt.hcl.json")
_CACHE: Final = ".terragrunt-cache"
# Terragrunt writes this file at the top of each copy, also in another download directory.
_COPY_MARKER: Final = ".terragrunt-source-version"
# These flags do not affect which changes are planned.
_HARMLESS: Final = (
    *("-lock", "-lock-timeout", "-parallelism", "-input", "-auto-approve"),
    *("-no-color", "-compact-warnings", "-concise", "-detailed-exitcode", "-out"),
)


class _ExtraArguments(Struct):
    commands: list[str]
    arguments: list[str] | None = None
    required_var_files: list[str] | None = None
    optional_var_files: list[str] | None = None
    env_vars: dict[str, str] | None = None


class _Hook(Struct):
    commands: list[str]
    condition: bool | None = field(default=None, name="if")


class _TerraformBlock(Struct):
    extra_arguments: dict[str, _ExtraArguments] | None = None
    before_hook: dict[str, _Hook] | None = None


class _Unit(Struct):
    """The output of `terragrunt render`, in which includes and functions are evaluated."""

    inputs: dict[str, Any] | None
    terraform: _TerraformBlock = field(default_factory=_TerraformBlock)


def require_unit_arguments(directory: Path, command: str, given: Sequence[str]) -> None:
    """Raise `invalid_configuration` if "plan" or "apply" would differ from Terragrunt's.

    `given` has Terraform's flags from the command line. Outside a unit, this does nothing.
    """
    unit_directory = _find_unit(directory, command)
    if unit_directory is None:
        return
    if not configuration_files(directory):
        raise KilolockError("invalid_configuration", TERRAGRUNT_HINT)

    unit = _render(unit_directory, command)
    for name, value in (unit.inputs or {}).items():
        if value is not None and f"TF_VAR_{name}" not in os.environ:
            raise KilolockError("invalid_configuration", TERRAGRUNT_HINT)
    for name, hook in (unit.terraform.before_hook or {}).items():
        if command in hook.commands and hook.condition is not False:
            raise _refusal(f'kl does not run this unit\'s before_hook "{name}"', command)

    passed = _normalized([*flags.from_environment(command), *given], directory)
    blocks = (unit.terraform.extra_arguments or {}).values()
    applicable = [block for block in blocks if command in block.commands]
    _require_extra_arguments(applicable, passed, directory, unit_directory, command)


def _require_extra_arguments(
    blocks: list[_ExtraArguments], passed: list[str], directory: Path, unit: Path, command: str
) -> None:
    """Raise unless the passed flags and the environment have the effect of these blocks."""
    lacking: list[str] = []
    assigned: set[str] = set()
    for block in blocks:
        wanted = _flags_of(block, directory, unit)
        if not _are_in_order(wanted, passed):
            lacking += map(_without_value, wanted)
        for name, value in (block.env_vars or {}).items():
            if os.environ.get(name) != value:
                lacking.append(f"${name}")
        # The last value of a variable wins, but `terragrunt render` loses the order of the blocks.
        names = _assigned_by(wanted, directory)
        if twice := names & assigned:
            raise _refusal(f"two extra_arguments blocks set the variable {min(twice)}", command)
        assigned |= names
    if lacking:
        problem = f"kl needs this unit's extra_arguments in order, and lacks {' '.join(lacking)}"
        raise _refusal(problem, command)


def _find_unit(directory: Path, command: str) -> Path | None:
    """Return the unit that a directory is, or is Terragrunt's copy of."""
    for parent in directory.parents:
        if parent.name == _CACHE and _is_unit(parent.parent):
            return parent.parent
    if any((path / _COPY_MARKER).exists() for path in (directory, *directory.parents)):
        raise _refusal("cannot find the unit of this copy, to check its extra_arguments", command)
    return directory if _is_unit(directory) else None


def _is_unit(directory: Path) -> bool:
    return any((directory / name).exists() for name in _UNIT_FILES)


def _render(unit: Path, command: str) -> _Unit:
    arguments = ["terragrunt", "render", "--json", "--working-dir", str(unit)]
    try:
        done = subprocess.run(
            arguments, cwd=unit, stdin=subprocess.DEVNULL, capture_output=True, check=True
        )
        # Earlier lines come from run_cmd.
        return msgspec.json.decode(done.stdout.rstrip().rpartition(b"\n")[2], type=_Unit)
    except (OSError, subprocess.CalledProcessError, msgspec.DecodeError) as exc:
        problem = f"cannot check this unit's extra_arguments: `{shlex.join(arguments)}` failed"
        raise _refusal(problem, command) from exc


def _flags_of(block: _ExtraArguments, directory: Path, unit: Path) -> list[str]:
    """Return the flags of a block that affect a plan, in Terragrunt's order."""
    optional = block.optional_var_files or ()
    present = [file for file in optional if (directory / file).exists() or (unit / file).exists()]
    files = [*(block.required_var_files or ()), *present]
    wanted = [*(block.arguments or ()), *(f"-var-file={file}" for file in files)]
    return flags.without(_normalized(wanted, directory), *_HARMLESS)


def _are_in_order(wanted: list[str], passed: list[str]) -> bool:
    """Return whether all wanted flags were passed, in the same order.

    Only the last occurrence of a repeated flag counts.
    """
    relevant = [flag for flag in passed if flag in wanted]
    return list(dict.fromkeys(reversed(relevant))) == list(dict.fromkeys(reversed(wanted)))


def _assigned_by(wanted: list[str], directory: Path) -> set[str]:
    """Return the names of the variables that -var and -var-file set among these flags."""
    variables = Variables(directory, wanted)
    files = map(Path, flags.values(wanted, "-var-file"))
    return variables.flagged.union(*(variables.files.get(file, ()) for file in files))


def _without_value(flag: str) -> str:
    """Return a flag for a message. The value of a variable may be a secret."""
    name, _, value = flag.partition("=")
    return f"-var={value.partition('=')[0]}=..." if name == "-var" else flag


def _normalized(arguments: Sequence[str], directory: Path) -> list[str]:
    """Return flags as -name=value, with absolute paths of variable files."""
    found: list[str] = []
    for argument in arguments:
        is_value = bool(found) and not argument.startswith("-")
        flag = f"{found.pop()}={argument}" if is_value else f"-{argument.lstrip('-')}"
        name, _, value = flag.partition("=")
        if name == "-var-file" and value:
            flag = f"{name}={(directory / value).resolve()}"
        found.append(flag)
    return found


def _refusal(problem: str, command: str) -> KilolockError:
    return KilolockError(
        "invalid_configuration",
        f"{problem}; run terragrunt {command}, or see docs/start/terragrunt.md",
    )
