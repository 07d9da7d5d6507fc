"""Read a repository's directories and its [[root]] tables, as the first step of a switch.

`kl migrate switch` changes only one directory, but reads the whole repository, because upstream
root modules and their readers may be anywhere in it. A *checkout* is a directory's parsed
configuration with its local modules, which needs no `terraform init`.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout, Directories
from pyengine.client.configuration.files.tree import configuration_directories
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.migration.switch.tables import Table
from pyengine.client.migration.switch.value_files import is_value_file
from pyengine.hcl.module_directory import configuration_files
from pyengine.settings.project_file import (
    PROJECT_FILE,
    DeclaredRoot,
    find_project_file,
    read_declared_roots,
)

# The last directory in a Terragrunt unit's source, which may be a URL or contain function calls.
_SOURCE_NAME: Final = re.compile(r'(?m)\bsource\s*=.*/([\w-]+)[/.]*(?:\?[^"]*)?"')


class Layout:
    """The files, modules and tables of a repository, as they are before the switch."""

    def __init__(self, directory: Path) -> None:
        # The directory being switched.
        self.directory = directory.resolve()
        is_below_cwd = not directory.is_absolute() and self.directory.is_relative_to(Path.cwd())
        top_without_git = Path.cwd() if is_below_cwd else self.directory
        # The top directory of the repository.
        self.top = repository_of(self.directory) or top_without_git

        self.unreadable_directories: set[Path] = set()
        # The first walk leaves out a hidden directory, which the user may have named.
        listings = dict(configuration_directories(self.top, self._note_unreadable))
        listings |= dict(configuration_directories(self.directory, self._note_unreadable))
        # The files of any kind in those directories.
        self.paths: list[Path] = []
        for parent, names in listings.items():
            self.paths += [parent / name for name in names]

        # The tables that name one directory, and those that match directories by a pattern.
        self.declared: defaultdict[Path, list[DeclaredRoot]] = defaultdict(list)
        self._pattern_tables: list[DeclaredRoot] = []
        self._read_tables(listings)

        self._link_targets = {path.resolve() for path in self.paths if path.is_symlink()}
        # The parsed modules, which all checkouts share.
        self._shared: Directories = {}
        # Every directory with configuration files, whether it is a root module or a child module.
        self.checkouts = {
            path: Checkout(path, (), self._shared)
            for path in sorted(listings)
            if configuration_files(path)
        }

    @cached_property
    def called(self) -> set[Path]:
        """Return the directories of the child modules."""
        directories: set[Path] = set()
        for checkout in self.checkouts.values():
            directories.update(checkout.module(name).path for name in checkout.modules[1:])
        return directories

    @cached_property
    def modules(self) -> set[Path]:
        """Return the directories that own the backend files and variable files below them.

        A directory that only holds shared declarations, such as a linked variables.tf, owns none.
        """
        found = set()
        for directory, checkout in self.checkouts.items():
            is_linked = not self._link_targets.isdisjoint(configuration_files(directory))
            has_resources = checkout.module("").keys("resource", "module")
            if not is_linked or has_resources or checkout.backend():
                found.add(directory)
        return found

    @cached_property
    def terragrunt_units(self) -> set[Path]:
        """Return the directories with a terragrunt.hcl, unless it is only for the units below."""
        names = ("terragrunt.hcl", "terragrunt.hcl.json", "terragrunt.stack.hcl")
        found = {path.parent for path in self.paths if path.name in names}
        above_units: set[Path] = set()
        for directory in found:
            above_units.update(directory.parents)
        only_for_units_below = above_units - self.checkouts.keys()
        return found - only_for_units_below

    @cached_property
    def terragrunt_sources(self) -> set[str]:
        """Return the names of the directories that Terragrunt units take their modules from."""
        if not self.terragrunt_units:
            return set()
        names = set()
        for path in self.paths:
            if path.suffix == ".hcl" and path.is_file():
                names.update(_SOURCE_NAME.findall(path.read_text(errors="replace")))
        return names

    def is_inside(self, path: Path) -> bool:
        """Return whether the switch may change a path."""
        return path.is_relative_to(self.directory)

    def is_only_link_target(self, directory: Path) -> bool:
        """Return whether links lead to all of a directory's configuration and value files.

        Such a directory is a template for others, even if it has a backend block. Value files are
        those for -backend-config and -var-file.
        """
        if not self._link_targets.issuperset(configuration_files(directory)):
            return False
        for path in filter(is_value_file, set(self.paths) - self._link_targets):
            module = next((parent for parent in path.parents if parent in self.checkouts), None)
            if module == directory:
                return False
        return True

    def tables(self, directory: Path) -> list[Table]:
        """Return copies of a directory's tables, or a blank one if it has none."""
        return [Table.of(declared) for declared in self.declared[directory]] or [Table(directory)]

    def checkout_of(self, table: Table) -> Checkout:
        """Return a root module with the variables of one of its states."""
        if flags := self.flags(table):
            return Checkout(table.directory, flags, self._shared)
        return self.checkouts[table.directory]

    def flags(self, table: Table) -> list[str]:
        """Return the -var-file and -var flags that a state gets from .kl.toml."""
        flags = []
        for applicable in self._with_patterns(table):
            flags += [f"-var-file={name}" for name in applicable.var_files]
            flags += [f"-var={name}={value}" for name, value in applicable.variables.items()]
        return flags

    def variable_files(self, table: Table) -> list[Path]:
        """Return the variable files that a state gets from .kl.toml."""
        paths = []
        for applicable in self._with_patterns(table):
            paths += [table.directory / name for name in applicable.var_files]
        return paths

    def _with_patterns(self, table: Table) -> Iterator[Table]:
        """Yield the tables whose patterns match a state's directory, and then its own."""
        for pattern in self._pattern_tables:
            if pattern.matches(table.directory):
                # A leading slash stands for the directory of .kl.toml.
                top = pattern.file.parent
                files = [f"{top}{name}" if name[0] == "/" else name for name in pattern.var_files]
                yield Table(table.directory, var_files=files, variables=dict(pattern.variables))
        yield table

    def _read_tables(self, directories: Iterable[Path]) -> None:
        """Read each .kl.toml in the repository, and one above it if that applies to its top."""
        project_files = {parent / PROJECT_FILE for parent in (*self.top.parents, *directories)}
        for path in sorted(filter(Path.is_file, project_files), key=lambda file: file.parent):
            if path.is_relative_to(self.top) or path == find_project_file(self.top):
                for table in read_declared_roots(path):
                    if table.pattern:
                        self._pattern_tables.append(table)
                    else:
                        self.declared[table.directory].append(table)

    def _note_unreadable(self, error: OSError) -> None:
        self.unreadable_directories.add(Path(error.filename))
