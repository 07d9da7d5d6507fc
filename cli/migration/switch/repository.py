"""Plan the switch of a directory, and carry it out.

The whole repository is read, because upstream root modules and readers may be outside the
directory. Only files below the directory, and .kl.toml, are changed.
"""

import os
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

from cli.configuration.addresses import node_of
from cli.configuration.checkout import Checkout, Directories
from cli.configuration.data_files import repository_of
from cli.configuration.items import UnreadableError
from cli.migration.store import state_url
from cli.migration.switch.backends import OldRoot
from cli.migration.switch.files import Files, TextFile
from cli.migration.switch.imports import Imports, LeftError
from cli.migration.switch.readers import RemoteStateBlock
from cli.roots.finding.discovery import configuration_directories
from pyengine.module_directory import configuration_files
from pyengine.settings.project_file import (
    PROJECT_FILE,
    DeclaredRoot,
    find_project_file,
    read_declared_roots,
)
from pyengine.state_url import StateUrl

_BLOCK: Final = ": data.terraform_remote_state."


class Left(Struct):
    """A block left on the old backend. is_stale: it uses the old copy of a switched state."""

    place: str
    reason: str
    is_stale: bool = False


class Switch:
    """The edits for one directory. Nothing is written before `save`.

    roots: those that switch now. readers: the number of rewritten ones.
    """

    def __init__(self, directory: Path, imports: Imports, backend_config: Sequence[str]) -> None:
        self._directory, self._imports, self._files = directory.resolve(), imports, Files()
        is_below = not directory.is_absolute() and self._directory.is_relative_to(Path.cwd())
        self._top = repository_of(self._directory) or (Path.cwd() if is_below else self._directory)
        self.roots: list[OldRoot] = []
        self.readers = 0
        self.left: list[Left] = []
        self._shared: Directories = {}
        self._declared: defaultdict[Path, list[DeclaredRoot]] = defaultdict(list)
        self._unlisted: set[Path] = set()
        self._checkouts = self._read_directories()
        self._owners: dict[str, Checkout] = {}  # by `_origin` of their state
        # A root module here uses a state whose origin the token or -prefix hides.
        self._has_hidden_state = False
        self._switched = self._switch_roots(backend_config)
        self._switch_readers()

    @property
    def changed(self) -> list[TextFile]:
        """Return the edited files. .kl.toml comes first, since empty backend blocks need it."""
        files = (file for file in self._files.values() if file.edits)
        return sorted(files, key=lambda file: (file.path.name != PROJECT_FILE, file.path))

    @property
    def state_files(self) -> list[Path]:
        """Return the local state files that become backups."""
        return [path for root in self.roots for path in root.state_files()]

    def add_recorded_reads(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """List the stale readers that no file here has. rows: of kl.external_state_reads."""
        for row in rows:
            owner = self._owners.get(self._origin(row["state"]))
            module = node_of(row["address"]).module
            if owner and not any(f"{module}.".startswith(f"{each}.") for each in owner.remote):
                continue
            if stale := [each for each in self._switched if _was_read(row, each)]:
                where = "a remote module" if owner else "another repository"
                reason = f"its last apply read {stale[0]}; it is in {where}"
                self.left.append(Left(f"state {row['state']}: {row['address']}", reason, True))

    def save(self) -> None:
        """Write the files."""
        for file in self.changed:
            file.require_unchanged()
        for file in self.changed:
            file.save()
        for path in self.state_files:
            # The usual .gitignore rules match either the start or the end of this name.
            names = (f"{path}.{second}.tfstate.backup" for second in count(int(time.time())))
            path.rename(next(name for name in names if not os.path.lexists(name)))

    def _read_directories(self) -> dict[Path, Checkout]:
        def note(error: OSError) -> None:
            self._unlisted.add(Path(error.filename))

        # The first walk leaves out a hidden directory, which the user may have named.
        places = dict(configuration_directories(self._top, note))
        places |= dict(configuration_directories(self._directory, note))
        project_files = {place / PROJECT_FILE for place in (*self._top.parents, *places)}
        for path in sorted(filter(Path.is_file, project_files)):
            if path.is_relative_to(self._top) or path == find_project_file(self._top):
                for table in read_declared_roots(path):
                    self._declared[table.directory].append(table)
        return {
            directory: Checkout(directory, (), self._shared)
            for directory in sorted(places)
            if configuration_files(directory)
        }

    def _switch_roots(self, backend_config: Sequence[str]) -> set[str]:
        """Rewrite the backends. Return the old locations of all states that have switched."""
        switched, staying = set[str](), dict[str, Path]()
        shared_config = [each for each in backend_config if not each.startswith(("key=", "path="))]
        for directory, checkout in self._checkouts.items():
            backend, given = checkout.backend() or ("local", {})
            if backend == "http":
                switched.update(self._origins_of(checkout, given.get("address")))
                continue
            root = OldRoot(checkout, self._files, self._imports, self._declared[directory])
            can_switch = self._is_inside(directory)
            try:
                root.examine(backend_config if can_switch else shared_config)
            except LeftError as exc:
                can_switch = False
                self._leave(directory, str(exc))
            self._owners |= dict.fromkeys(root.locations.values(), checkout)
            if can_switch and root.locations:
                self.roots.append(root)
            else:
                staying |= dict.fromkeys(root.locations.values(), directory)
        for location in sorted(switched & staying.keys()):
            reason = f"it still writes {location}, though another directory has switched"
            self._leave(staying[location], reason, is_stale=True)
        self._leave_sharing_roots(switched, staying)
        for root in self.roots:
            root.rewrite(find_project_file(root.directory) or self._top / PROJECT_FILE)
            switched.update(root.locations.values())
        # A root module in another repository has switched if its state was written here.
        statuses = self._imports.statuses.values()
        written = (each for each in statuses if each.refusal and not each.only_refreshed)
        return switched | ({each.origin for each in written if each.origin} - staying.keys())

    def _leave_sharing_roots(self, switched: set[str], staying: dict[str, Path]) -> None:
        """Move the roots that cannot switch because of another directory into `staying`."""
        uses = Counter([*switched, *(e for root in self.roots for e in root.locations.values())])
        for root in sorted(self.roots, key=lambda root: not root.is_partial):
            locations = root.locations.values()
            if root.is_partial and (shared := [each for each in locations if uses[each] > 1]):
                reason = f"-backend-config selects {shared[0]}, which another directory uses, too"
            elif shared := [each for each in locations if each in staying]:
                other = os.path.relpath(staying[shared[0]])
                reason = f"it shares its state with {other}, which stays on the old backend"
            else:
                continue
            self._leave(root.directory, reason)
            self.roots.remove(root)
            for location in locations:
                staying.setdefault(location, root.directory)

    def _origins_of(self, checkout: Checkout, written: object) -> Iterator[str]:
        """Note the states of a root module on this server, and yield their old locations."""
        urls = [table.address or written for table in self._declared[checkout.directory]]
        here = StateUrl.parse(state_url(self._imports.server, "any"))
        for address in filter(None, map(StateUrl.parse, urls or [written])):
            if here and address.server == here.server:
                self._owners[self._origin(address.state)] = checkout
                status = self._imports.statuses.get(address.state)
                self._has_hidden_state |= status is None
                if status and status.origin:
                    yield status.origin

    def _origin(self, state: str) -> str:
        """Return the old location of a state, or its name if it was not imported."""
        status = self._imports.statuses.get(state)
        return status.origin if status and status.origin else state

    def _switch_readers(self) -> None:
        for reader in self._find_readers():
            if not reader.general and not reader.is_unknown:
                continue  # it reads another backend
            try:
                if not self._is_inside(reader.file.path):
                    raise LeftError("it is outside the directory being switched")  # noqa: TRY301
                reader.rewrite(self._imports, self._switched)
                self.readers += 1
            except LeftError as exc:
                read = {target.location for target in reader.targets(self._imports)}
                is_stale = self._is_stale(read if reader.general else None)
                reason, known = str(exc), {s.location for s in reader.actual if not s.unknown}
                if is_stale and not known & self._switched:
                    reason += "; kl cannot tell whether it reads a switched state"
                self._leave(reader.file.path, reason, _BLOCK + reader.name, is_stale=is_stale)

    def _is_stale(self, read: set[str] | None = None) -> bool:
        """Return whether a reader of some old locations may read a switched state. None: of any."""
        if read is None:
            return self._has_hidden_state or bool(self._switched)
        is_known = read and read <= self._imports.names.keys()
        return bool(self._switched & read) or (self._has_hidden_state and not is_known)

    def _find_readers(self) -> list[RemoteStateBlock]:
        checkouts = self._checkouts.values()
        called = {each.module(name).path for each in checkouts for name in each.modules[1:]}
        owners = {owner.directory for owner in self._owners.values()}
        found: dict[tuple[Path, str], RemoteStateBlock] = {}
        for checkout in checkouts:
            if checkout.directory in called - owners and not checkout.backend():
                continue
            nodes = [n for n in checkout.nodes("data") if n.type == "terraform_remote_state"]
            variants = self._variants(checkout) if nodes else []
            for node in nodes:
                module = checkout.module(node.module)
                first, *overrides = module.files_of(node.key)
                file = self._files.configuration(module.path / first.name)
                reader = found.setdefault((file.path, node.name), RemoteStateBlock(file, node.name))
                reader.is_overridden |= bool(overrides)
                reader.add_use(variants, node)
        self._list_unevaluated(sorted(called | self._checkouts.keys()), found)
        return list(found.values())

    def _list_unevaluated(
        self, directories: Sequence[Path], found: Collection[tuple[Path, str]]
    ) -> None:
        """List the directories, files and blocks that may hide a reader missing from `found`."""
        is_stale = self._is_stale()
        for path in sorted(self._unlisted):
            reason = "it cannot be listed, and may contain terraform_remote_state blocks"
            self._leave(path, reason, is_stale=is_stale)
        for path in (path for each in directories for path in configuration_files(each)):
            if b"terraform_remote_state" not in path.read_bytes().replace(b"\0", b""):
                continue
            try:
                file = self._files.configuration(path)
            except UnreadableError:
                reason = "it uses terraform_remote_state, but cannot be parsed"
                self._leave(path, reason, is_stale=is_stale)
                continue
            for name in file.old_readers:
                if (file.path, name) not in found:
                    reason = (
                        "it is in a check block, or in a file that only Terraform or only OpenTofu"
                        " reads"
                    )
                    self._leave(path, reason, _BLOCK + name, is_stale=is_stale)

    def _variants(self, checkout: Checkout) -> list[Checkout]:
        """Return a root module with the variables of each of its states."""
        directory = checkout.directory
        settings: list[tuple[Sequence[str], Mapping[str, str]]] = [
            (table.var_files, table.variables) for table in self._declared[directory]
        ] or [
            root.settings(workspace)
            for root in self.roots
            if root.directory == directory and root.has_workspaces
            for workspace in root.locations
        ]
        flags = (
            [*(f"-var-file={f}" for f in files), *(f"-var={k}={v}" for k, v in variables.items())]
            for files, variables in settings
        )
        return [Checkout(directory, each, self._shared) for each in flags] or [checkout]

    def _is_inside(self, path: Path) -> bool:
        return path.is_relative_to(self._directory)

    def _leave(self, path: Path, reason: str, part: str = "", *, is_stale: bool = False) -> None:
        if is_stale or self._is_inside(path):
            self.left.append(Left(os.path.relpath(path) + part, reason, is_stale))


def _was_read(row: Mapping[str, Any], location: str) -> bool:
    """Return whether a recorded read names a location. The row has no workspace_key_prefix."""
    if row["backend"] != "s3":
        return (row["backend"], row["location"]) == ("local", location)
    if row["workspace"] in (None, "default"):
        return location == f"s3://{row['location']}"
    bucket, _, key = (row["location"] or "").partition("/")
    return location.startswith(f"s3://{bucket}/") and location.endswith(
        f"/{row['workspace']}/{key}"
    )
