"""Apply -var and -var-file in `kl migrate switch`, and find the variables that are still missing.

kl cannot see which variables a pipeline passes, so the user *states* them, as in
`-var-file 'envs/{env}.tfvars'`. For each state, the placeholders are filled in, and the result goes
into its table. A variable that an existing table sets is never changed.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.bodies import body_in
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.migration.switch.environments import Environment
from pyengine.client.migration.switch.layout import Layout
from pyengine.client.migration.switch.options import SwitchOptions
from pyengine.client.migration.switch.tables import Table
from pyengine.client.migration.switch.value_files import ValueFiles
from pyengine.settings.values import invalid

_ONE_PLACEHOLDER: Final = re.compile(r"\{[\w.]+\}")


class StatedVariables:
    """Applies the options to tables, and records where it could not."""

    def __init__(self, options: SwitchOptions, layout: Layout) -> None:
        self._options = options
        self._layout = layout
        # The -var-file options that have found a file.
        self.used_files: set[str] = set()
        # Warnings that an option may not do what the user expects, each with the affected tables.
        self.notes: dict[str, list[Table]] = defaultdict(list)
        # The existing tables that contradict an option, and therefore stay as they are.
        self.conflicts: list[str] = []

    def apply(self, table: Table, environment: Environment) -> None:
        """Add the files and the declared variables to a table. Raises CannotSwitchError."""
        if self._layout.checkouts[table.directory].module("").keys("var"):
            self._add_files(table, environment)
            self._add_variables(table, environment)

    def _add_files(self, table: Table, environment: Environment) -> None:
        """Merge the -var-file options into a table's `var_files`."""
        stated = []
        has_file_of_environment = False
        for option in self._options.var_files:
            pattern = self._options.for_root(option, table.directory)
            name = environment.expand(pattern, self._options.names)
            path = self._options.find_file(name, table.directory) if name else None
            if path is None:
                self.notes[f"-var-file {option} names no file"].append(table)
                continue
            self.used_files.add(option)
            stated.append(Path(os.path.relpath(path, table.directory)).as_posix())
            has_file_of_environment |= name != pattern

        if has_file_of_environment and not table.existing:
            # The user's statement replaces what kl has inferred from the names of files.
            table.var_files = stated
            table.possible_files = []
            return

        listed = [name for name in map(os.path.normpath, table.var_files) if name in stated]
        others = [name for name in table.var_files if os.path.normpath(name) not in stated]
        if listed != stated:
            # The last file wins, and that should be the one of the environment.
            table.var_files = [*others, *stated] if has_file_of_environment else [*stated, *others]
        if has_file_of_environment and others:
            self.notes[f"no -var-file names {', '.join(others)}, which is kept"].append(table)

    def _add_variables(self, table: Table, environment: Environment) -> None:
        """Set those -var options in a table whose variables its root module declares."""
        module = self._layout.checkouts[table.directory].module("")
        stated = {}
        for option in self._options.variables:
            name, _, pattern = option.partition("=")
            if f"var.{name}" not in module:
                continue
            # .kl.toml is committed. A lone placeholder, such as {env}, reveals no secret.
            is_sensitive = body_in(module, f"var.{name}").text("sensitive") == "true"
            if is_sensitive and not _ONE_PLACEHOLDER.fullmatch(pattern):
                raise invalid(
                    f"-var would write the sensitive variable {name} to .kl.toml; set TF_VAR_{name}"
                    " when you plan"
                )
            pattern = self._options.for_root(pattern, table.directory)
            value = environment.expand(pattern, self._options.names)
            if value is not None:
                stated[name] = value
            elif name not in stated and name not in table.variables:
                self.notes[f"-var {option} has no value"].append(table)

        for name, value in stated.items():
            if table.existing and table.existing.variables.get(name, value) != value:
                self.conflicts.append(f"{label(table)}: its table has another value for {name}")
            else:
                table.variables[name] = value
        if stated:
            self._note_overridden_files(table, stated)

    def _note_overridden_files(self, table: Table, stated: dict[str, str]) -> None:
        """Warn if a stated variable overrides another value in a variable file.

        A table's variable wins over the files, as -var does. If the pipeline used TF_VAR_NAME
        instead, the file has won until now.
        """
        files = [flag for flag in self._layout.flags(table) if flag.startswith("-var-file=")]
        assigned = Variables(table.directory, files)
        in_files = set[str]().union(*assigned.files.values())
        for name in sorted(in_files & stated.keys()):
            last_assignment = assigned.texts[name][-1]
            if f'"{stated[name]}"'.encode() not in last_assignment:
                sentence = f"unlike TF_VAR_{name}, -var {name} overrides a variable file"
                self.notes[sentence].append(table)


def label(table: Table) -> str:
    """Return a table's name as -recursive shows it, such as `apps/web:prod`."""
    directory = os.path.relpath(table.directory)
    return f"{directory}:{table.name}" if table.name else directory


def missing_variables(tables: Iterable[Table], layout: Layout) -> dict[str, list[str]]:
    """Return the variables that have neither a default nor a value, by the label of each table."""
    missing = {}
    required: dict[Path, set[str]] = {}
    for table in tables:
        if table.directory not in required:
            module = layout.checkouts[table.directory].module("")
            keys = [key for key in module.keys("var") if "default" not in body_in(module, key)]
            required[table.directory] = {key.removeprefix("var.") for key in keys}
        if required[table.directory] and not table.is_empty:
            given = Variables(table.directory, layout.flags(table)).texts
            if names := required[table.directory] - given.keys():
                missing[label(table)] = sorted(names)
    return missing


def unused_variable_files(tables: Sequence[Table], layout: Layout, files: ValueFiles) -> list[Path]:
    """Return the variable files that the pipeline may pass to these roots, but no table has."""
    every_table = list(tables)
    for declared in layout.declared.values():
        every_table += map(Table.of, declared)
    used: set[Path] = set()
    for table in every_table:
        used.update(path.resolve() for path in layout.variable_files(table))

    passable: set[Path] = set()
    for directory in {table.directory for table in tables}:
        keys = layout.checkouts[directory].module("").keys("var")
        passable.update(files.passable_to(directory, {key.removeprefix("var.") for key in keys}))
    return sorted(path for path in passable if path.resolve() not in used)
