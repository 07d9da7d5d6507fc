"""Read the directories of a repository, and its [[root]] tables."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path

from cli.configuration.checkout import Checkout, Directories
from cli.configuration.data_files import repository_of
from cli.configuration.tree import configuration_directories
from cli.migration.switch.value_files import is_value_file
from pyengine.module_directory import configuration_files
from pyengine.settings.project_file import (
    PROJECT_FILE,
    DeclaredRoot,
    find_project_file,
    read_declared_roots,
)


class Layout:
    """The whole repository, because upstream root modules and readers may be anywhere in it.

    directory: the one being switched. paths: all files. unlisted: the unreadable directories.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        is_below = not directory.is_absolute() and self.directory.is_relative_to(Path.cwd())
        self.top = repository_of(self.directory) or (Path.cwd() if is_below else self.directory)
        self.unlisted: set[Path] = set()
        # The first walk leaves out a hidden directory, which the user may have named.
        places = dict(configuration_directories(self.top, self._note))
        places |= dict(configuration_directories(self.directory, self._note))
        self.paths = [place / name for place, names in places.items() for name in names]
        self.declared: defaultdict[Path, list[DeclaredRoot]] = defaultdict(list)
        project_files = {place / PROJECT_FILE for place in (*self.top.parents, *places)}
        for path in sorted(filter(Path.is_file, project_files)):
            if path.is_relative_to(self.top) or path == find_project_file(self.top):
                for table in read_declared_roots(path):
                    if not table.pattern:
                        self.declared[table.directory].append(table)
        self._link_targets = {path.resolve() for path in self.paths if path.is_symlink()}
        self._shared: Directories = {}
        self.checkouts = {
            place: Checkout(place, (), self._shared)
            for place in sorted(places)
            if configuration_files(place)
        }

    @cached_property
    def called(self) -> set[Path]:
        """Return the directories of the child modules."""
        checkouts = self.checkouts.values()
        return {each.module(name).path for each in checkouts for name in each.modules[1:]}

    def is_inside(self, path: Path) -> bool:
        """Return whether the switch may change a path."""
        return path.is_relative_to(self.directory)

    def only_lends_files(self, directory: Path) -> bool:
        """Return whether others link to all its configuration, backend and variable files."""
        if not self._link_targets.issuperset(configuration_files(directory)):
            return False
        for path in filter(is_value_file, set(self.paths) - self._link_targets):
            if next(filter(self.checkouts.__contains__, path.parents), None) == directory:
                return False
        return True

    def variants(
        self, checkout: Checkout, settings: Iterable[tuple[Sequence[str], Mapping[str, str]]]
    ) -> list[Checkout]:
        """Return a root module with the variables of each state. settings: of its new tables."""
        tables = self.declared[checkout.directory]
        flags = (
            [*(f"-var-file={f}" for f in files), *(f"-var={k}={v}" for k, v in variables.items())]
            for files, variables in [(t.var_files, t.variables) for t in tables] or settings
        )
        return [Checkout(checkout.directory, each, self._shared) for each in flags] or [checkout]

    def _note(self, error: OSError) -> None:
        self.unlisted.add(Path(error.filename))
