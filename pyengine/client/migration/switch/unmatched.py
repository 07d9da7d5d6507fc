"""Refuse `kl migrate switch`, before it writes a file, if one of its options matches nothing.

Such an option is a typo, or describes states that were not imported. Without it, a directory could
be tied to one environment, or be planned with the defaults of its variables. Root modules that stay
or have switched earlier count as matches, so that the same command can be repeated.
"""

import glob
import os
from collections.abc import Iterator
from pathlib import Path

from pyengine.client.migration.switch.environments import match_origin
from pyengine.client.migration.switch.patterns import fill, placeholders, splits
from pyengine.client.migration.switch.roots import Roots
from pyengine.client.migration.switch.sources import ARGUMENTS, LOCATION_ARGUMENTS
from pyengine.client.migration.switch.unswitched import NEXT_STEPS
from pyengine.settings.values import invalid


def require_matches(roots: Roots) -> None:
    """Raise `invalid_configuration` if an option applies to no root module."""
    directories = {table.directory for table in roots.tables}
    directories.update(root.directory for root in roots.staying)
    problems = [*_backend_problems(roots, directories), *_variable_problems(roots, directories)]
    if not problems:
        return

    message = "; ".join([*problems, "nothing was written"])
    if roots.unswitched:  # the reason for which a root module stays may explain the mismatch
        first = roots.unswitched[0]
        message += f". {first.place} would stay: {first.reason}; {NEXT_STEPS[first.cause]}"
    raise invalid(message)


def _backend_problems(roots: Roots, directories: set[Path]) -> Iterator[str]:
    """Yield a message for each -backend-config that matches nothing."""
    for option in roots.options.backend_config:
        if "=" not in option:
            paths = (os.path.normpath(directory / option) for directory in directories)
            if not any(map(os.path.exists, paths)):
                yield f"-backend-config {option} matches no file of a root module"
        elif not _matches_state(roots, option):
            yield f"-backend-config {option} matches no imported state of a root module"


def _variable_problems(roots: Roots, directories: set[Path]) -> Iterator[str]:
    """Yield a message for each -var, -var-file and -name that matches nothing."""
    options = roots.options
    modules = [roots.layout.checkouts[directory].module("") for directory in directories]
    for option in options.variables:
        name = option.partition("=")[0]
        is_set = any(name in table.variables for table in roots.tables)
        may_be_set = any(f"var.{name}" in root.checkout.module("") for root in roots.staying)
        if not any(f"var.{name}" in module for module in modules):
            yield f"-var {name} matches no variable of a root module"
        elif not is_set and not may_be_set and not roots.stated.conflicts:
            yield f"-var {option} has no value for any root module"

    for option in options.var_files:
        if option not in roots.stated.used_files and not _may_match_later(roots, option):
            yield f"-var-file {option} matches no file of a root module"

    for pattern in options.names:
        fits = any(list(splits(pattern, name, {})) for name in roots.environment_names)
        if not fits:
            yield f"-name {pattern} matches the name of no environment"


def _matches_state(roots: Roots, option: str) -> bool:
    """Return whether ARGUMENT=VALUE describes a state of a directory that is being switched."""
    argument, _, value = option.partition("=")
    if argument not in LOCATION_ARGUMENTS:
        return not placeholders(value)  # such as `region`, which only -var can use

    for root in (*roots.switching, *roots.staying):
        if argument in ARGUMENTS[root.backend.kind]:
            pattern = roots.options.for_root(value, root.directory)
            if any(candidate.match.splits(argument, pattern, {}) for candidate in root.candidates):
                return True

    # After an earlier switch, only the location that a state was imported from can be compared.
    for origin, directory in roots.switched_earlier.items():
        pattern = roots.options.for_root(value, directory)
        # The location of a default workspace does not show where the others would be.
        fits = argument.startswith("workspace_") or match_origin(argument, pattern, origin, [{}])
        if fits and roots.layout.is_inside(directory):
            return True
    return False


def _may_match_later(roots: Roots, option: str) -> bool:
    """Return whether a -var-file fits a root module that stays, whatever its environments are."""
    for root in roots.staying:
        pattern = roots.options.for_root(option, root.directory)
        wildcards = dict.fromkeys(placeholders(pattern), "*")
        for path in roots.options.file_locations(pattern, root.directory):
            if glob.glob(fill(glob.escape(str(path)), wildcards)):  # noqa: PTH207 - it is absolute
                return True
    return False
