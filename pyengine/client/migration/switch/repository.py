"""Plan `kl migrate switch` for a directory, and carry it out.

The switch points backend blocks and terraform_remote_state blocks at the states that were imported
into Kilolock. Creating a `Switch` plans all edits in memory, its properties supply the report, and
`save` writes the files. Only the directory's files and .kl.toml are changed.
"""

import os
import time
from collections.abc import Iterator
from itertools import count
from pathlib import Path

from pyengine.client.migration.switch import workspaces
from pyengine.client.migration.switch.backends import origins_of
from pyengine.client.migration.switch.files import Files, TextFile
from pyengine.client.migration.switch.imports import Imports
from pyengine.client.migration.switch.layout import Layout
from pyengine.client.migration.switch.options import SwitchOptions
from pyengine.client.migration.switch.remote_state_switch import RemoteStateSwitch
from pyengine.client.migration.switch.roots import Roots
from pyengine.client.migration.switch.tables import Table, write_tables
from pyengine.client.migration.switch.unmatched import require_matches
from pyengine.client.migration.switch.variables import (
    label,
    missing_variables,
    unused_variable_files,
)
from pyengine.settings.project_file import PROJECT_FILE, find_project_file


class Switch:
    """The edits for one directory. Nothing is written before `save`."""

    def __init__(
        self,
        directory: Path,
        imports: Imports,
        options: SwitchOptions,
        find_binary: workspaces.FindBinary,
    ) -> None:
        """Plan the edits. Raises `invalid_configuration`."""
        self._layout = Layout(directory)
        self._imports = imports
        self._files = Files(edit_generated=options.edit_generated)
        self._all_roots = Roots(self._layout, imports, self._files, options, find_binary)
        require_matches(self._all_roots)

        # The root modules that switch now.
        self.roots = self._all_roots.switching
        for root in self.roots:
            root.rewrite()
        self._write_tables()

        remote_states = RemoteStateSwitch(self._all_roots, self._files)
        # The number of rewritten terraform_remote_state blocks.
        self.rewritten_remote_states = remote_states.rewritten
        # The blocks of both kinds that stay on their old backends.
        self.unswitched = [*self._all_roots.unswitched, *remote_states.unswitched]
        # The existing tables to which an option cannot be applied, each with the reason.
        self.conflicts = self._all_roots.stated.conflicts

    @property
    def is_finished(self) -> bool:
        """Return whether the directory has root modules, and everything in it uses Kilolock."""
        return bool(self._all_roots.tables) and not self.unswitched

    @property
    def has_failed(self) -> bool:
        """Return whether the exit status is 1."""
        if self.conflicts or any(block.is_stale for block in self.unswitched):
            return True
        return not self.changed and not self.is_finished

    @property
    def changed(self) -> list[TextFile]:
        """Return the edited files. .kl.toml comes first, since empty backend blocks need it."""
        files = (file for file in self._files.values() if file.edits)
        return sorted(files, key=lambda file: (file.path.name != PROJECT_FILE, file.path))

    @property
    def state_files(self) -> list[Path]:
        """Return the local state files that become backups."""
        paths = []
        for root in self.roots:
            paths += root.state_files()
        return paths

    @property
    def empty_states(self) -> list[str]:
        """Return the states that get no active [[root]] table."""
        states = []
        for root in self.roots:
            states += [self._imports.state_at(origin) for origin in root.empty_origins]
        return states

    @property
    def unowned_states(self) -> list[str]:
        """Return the imports with content that have not switched, and that no directory matches."""
        states = []
        for origin in self._all_roots.unowned:
            states += self._imports.states_by_origin[origin]
        return sorted(states)

    @property
    def copies(self) -> dict[str, str]:
        """Return the unowned states that copy another one, each with the state that is in use."""
        names = self._imports.states_by_origin
        return {
            names[copy][0]: names[original][0] for copy, original in self._all_roots.copies.items()
        }

    @property
    def completed_tables(self) -> list[str]:
        """Return the states that have switched earlier, and now get more variables."""
        switching = {root.directory for root in self.roots}
        earlier = [table for table in self._all_roots.tables if table.directory not in switching]
        return [label(table) for table in earlier if table.is_changed]

    @property
    def notes(self) -> list[str]:
        """Return a sentence for each result that the user may not expect."""
        notes = []
        for sentence, tables in self._all_roots.stated.notes.items():
            if labels := [label(table) for table in tables if not table.is_empty]:
                notes.append(f"{sentence} for {', '.join(labels)}")
        for root in self.roots:
            if root.unimported_location:
                directory = os.path.relpath(root.directory)
                notes.append(
                    f"the backend block of {directory} names"
                    f" {root.unimported_location}, which was not imported and gets no table"
                )
        return [*notes, *self._copies_in_use()]

    def _copies_in_use(self) -> Iterator[str]:
        """Yield a sentence for each state that switches now, but may be the abandoned copy."""
        imports = self._imports
        origins = origins_of(self.roots)
        while origins:
            # Each group of copies gets at most one sentence.
            first = min(origins)
            group = imports.copies[first] & imports.states_by_origin.keys()
            origins -= {first, *group}
            names = ", ".join(sorted(imports.states_by_origin[origin][0] for origin in group))
            if len(group & self._all_roots.owners.keys()) > 1:
                yield (
                    f"{names} are copies of each other, and several have a root module; remove the"
                    " abandoned one's table or directory, and run kl delete on it"
                )
            elif first in imports.older_copies:
                yield f"of the copies {names}, the backend names {first}, which is not the newest"

    @property
    def missing_variables(self) -> dict[str, list[str]]:
        """Return the required variables that each switched state lacks."""
        return missing_variables(self._all_roots.tables, self._layout)

    @property
    def unused_variable_files(self) -> list[Path]:
        """Return the variable files that fit a switched root module, but that no table uses."""
        return unused_variable_files(
            self._all_roots.tables, self._layout, self._all_roots.value_files
        )

    @property
    def assumed_bucket_copies(self) -> list[str]:
        """Return the imported directories that kl took for copies of buckets with other names."""
        assumptions = set()
        for root in self.roots:
            for candidate in root.candidates:
                match = candidate.match
                if not match.is_in_bucket(match.source.values):
                    assumptions.add(f"{match.bucket_path} for {'/'.join(match.source.buckets)}")
        return sorted(assumptions)

    @property
    def scripts(self) -> list[Path]:
        """Return the scripts that still select a state in the old way, once a root has switched."""
        earlier = self._all_roots.switched_earlier.keys() & self._imports.states_by_origin.keys()
        if not self.roots and not earlier:
            return []
        with_new_variable = {root.directory for root in self.roots if root.workspace_files}
        return list(workspaces.selecting_scripts(self._layout.top, with_new_variable))

    def save(self) -> None:
        """Write the files, and rename local states so that `terraform init` does not copy them.

        Nothing is written if one of the files has changed since it was read.
        """
        for file in self.changed:
            file.require_unchanged()
        for file in self.changed:
            file.save()

        for path in self.state_files:
            # The usual .gitignore rules match either the start or the end of this name.
            names = (f"{path}.{second}.tfstate.backup" for second in count(int(time.time())))
            path.rename(next(name for name in names if not os.path.lexists(name)))

    def _write_tables(self) -> None:
        """Add the new and changed tables to the pending edits of .kl.toml."""
        by_file: dict[TextFile, list[Table]] = {}
        for table in self._all_roots.tables:
            if table.is_changed:
                path = table.existing.file if table.existing else find_project_file(table.directory)
                file = self._files.text(path or self._layout.top / PROJECT_FILE)
                by_file.setdefault(file, []).append(table)
        for file, tables in by_file.items():
            write_tables(file, tables)
