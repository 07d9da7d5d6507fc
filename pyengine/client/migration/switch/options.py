"""The options of `kl migrate switch`, which describe what the pipeline passes to Terraform.

One option applies to all root modules and environments, so its value can have placeholders, as in
`-backend-config 'key={dir}/{env}.tfstate'`. `patterns` has their syntax.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyengine.client.migration.switch.patterns import fill, placeholders
from pyengine.client.migration.switch.sources import PUBLIC_ARGUMENTS
from pyengine.settings.values import invalid

# These placeholders have the same value for all states of a directory.
DIRECTORY_PLACEHOLDERS: Final = frozenset({"dir", "path"})


@dataclass(frozen=True)
class SwitchOptions:
    """The options of one switch, as they were typed."""

    # The directory being switched, as an absolute path. {path} begins here.
    directory: Path
    # Each is ARGUMENT=VALUE, or a file.
    backend_config: Sequence[str] = ()
    # Each is NAME=VALUE.
    variables: Sequence[str] = ()
    var_files: Sequence[str] = ()
    # Patterns that split an environment's name into parts. The first one that fits applies.
    names: Sequence[str] = ()
    edit_generated: bool = False

    def validate(self) -> None:
        """Raise `invalid_configuration` if an option is wrong for any repository."""
        known = {"env", "workspace", *DIRECTORY_PLACEHOLDERS}
        # -backend-config and -name define placeholders, which -var and -var-file can then use.
        for pattern in (*self.backend_config, *self.names):
            known.update(name for name in placeholders(pattern) if "." not in name)
        known.update(f"backend.{argument}" for argument in PUBLIC_ARGUMENTS)

        for option in self.backend_config:
            argument, is_pair, _ = option.partition("=")
            if is_pair and argument not in PUBLIC_ARGUMENTS:
                raise invalid(f"-backend-config: {argument} selects no state; leave it out")
        if not all("=" in option for option in self.variables):
            raise invalid("-var takes NAME=VALUE, as in -var 'environment={env}'")
        for option in (*self.variables, *self.var_files):
            if unknown := set(placeholders(option)) - known:
                raise invalid(
                    f"{{{min(unknown)}}} has no value; use {{env}}, {{workspace}}, {{dir}},"
                    " {path}, a part that -name or -backend-config defines, or a backend argument"
                    " that is no credential, such as {backend.bucket}"
                )

    def for_root(self, pattern: str, root: Path) -> str:
        """Fill in a root module's {dir} and {path}, and keep the other placeholders."""
        return fill(pattern, {"dir": root.name, "path": os.path.relpath(root, self.directory)})

    def file_locations(self, name: str, root: Path) -> list[Path]:
        """Return the paths that a -var-file can mean for a root module, the nearest one first."""
        starts = (root, self.directory, Path.cwd())
        return [Path(os.path.normpath(start / name)) for start in starts]

    def find_file(self, name: str, root: Path) -> Path | None:
        """Return the file that a -var-file means for a root module, if there is one."""
        return next(filter(Path.is_file, self.file_locations(name, root)), None)
