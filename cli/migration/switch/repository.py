"""Plan the switch of a directory, and carry it out. Only its files and .kl.toml are changed."""

import os
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Any, Final

from cli.configuration.addresses import Node, node_of
from cli.configuration.checkout import Checkout
from cli.configuration.items import UnreadableError
from cli.migration.store import STATE_FILE, state_url
from cli.migration.switch import workspaces
from cli.migration.switch.backends import OldRoot, replace_workspace_uses, require_valid
from cli.migration.switch.claims import settle
from cli.migration.switch.files import Files, TextFile
from cli.migration.switch.imports import Imports
from cli.migration.switch.layout import Layout
from cli.migration.switch.left import Cause, Left, LeftError
from cli.migration.switch.matching import OldBackend
from cli.migration.switch.readers import RemoteStateBlock
from cli.migration.switch.sources import ARGUMENTS, SourceState
from cli.migration.switch.value_files import ValueFiles
from pyengine.module_directory import configuration_files
from pyengine.settings.project_file import PROJECT_FILE, find_project_file
from pyengine.state_url import StateUrl, names_state

_BLOCK: Final = ": data.terraform_remote_state."
_UNSURE: Final = "; kl cannot tell whether it reads a switched state"


class Switch:
    """The edits for one directory. Nothing is written before `save`.

    roots: those that switch now. readers: the number of rewritten ones.
    """

    def __init__(
        self,
        directory: Path,
        imports: Imports,
        backend_config: Sequence[str],
        find_binary: workspaces.FindBinary,
    ) -> None:
        self._layout, self._imports, self._files = Layout(directory), imports, Files()
        self.readers = 0
        self.left: list[Left] = []
        self._owners: dict[str, Path] = {}  # the directories, by the origins of their states
        # A root module here uses a state whose origin the token or -prefix hides.
        self._has_hidden_state = False
        old = self._find_roots(backend_config)
        earlier = self._owners.keys() & imports.names.keys()
        self.roots = self._choose_roots(old, find_binary)
        self._rewrite_roots()

        self._owners = {e: root.directory for root in old for e in root.origins} | self._owners
        now = {origin for root in self.roots for origin in root.origins}
        self._staying = {origin for root in old for origin in root.origins} - now
        # A root module in another repository has switched if its state was written here.
        self._switched = earlier | now | (imports.written - self._staying)
        self._switch_readers()
        self._list_recorded_readers()

    @property
    def changed(self) -> list[TextFile]:
        """Return the edited files. .kl.toml comes first, since empty backend blocks need it."""
        files = (file for file in self._files.values() if file.edits)
        return sorted(files, key=lambda file: (file.path.name != PROJECT_FILE, file.path))

    @property
    def state_files(self) -> list[Path]:
        """Return the local state files that become backups."""
        return [path for root in self.roots for path in root.state_files()]

    @property
    def empty_states(self) -> list[str]:
        """Return the states that get no active [[root]] table."""
        return [self._imports.state_at(e) for root in self.roots for e in root.empty_origins]

    @property
    def unclaimed_states(self) -> list[str]:
        """Return the imports with content that have not switched, and that no directory matches."""
        origins = self._imports.names.keys() - self._owners.keys() - self._switched
        used = (origin for origin in origins if not self._imports.is_empty(origin))
        return sorted(name for origin in used for name in self._imports.names[origin])

    @property
    def unnamed_copies(self) -> list[str]:
        """Return the directories that were taken for a bucket whose name they do not have."""
        matches = (claim.match for root in self.roots for claim in root.claims)
        unnamed = (match for match in matches if not match.is_in(match.source.values))
        return sorted({f"{e.place} for {'/'.join(e.source.buckets)}" for e in unnamed})

    @property
    def scripts(self) -> list[Path]:
        """Return the scripts that still select a state in the old way."""
        has_switched = any(origin in self._switched for origin in self._owners)
        users = {root.directory for root in self.roots if root.workspace_files}
        return list(workspaces.selecting_scripts(self._layout.top, users)) if has_switched else []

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

    def _find_roots(self, backend_config: Sequence[str]) -> list[OldRoot]:
        """Return the directories with an old backend, and note the states of the others."""
        layout, found = self._layout, []
        roots = layout.checkouts.keys() - layout.called
        value_files = ValueFiles(layout.paths, layout.checkouts, roots, self._imports)
        for directory, checkout in layout.checkouts.items():
            kind, written = checkout.backend() or ("local", {})
            address = written.get("address")
            if kind in ARGUMENTS:
                # A pipeline may give the block's variables other values.
                _, written = checkout.backend(with_variables=False) or (kind, {})
                applies = layout.is_inside(directory) and checkout.backend()
                options = backend_config if applies else ()
                backend = OldBackend(
                    kind, directory, written, self._imports, value_files, layout.directory, options
                )
                declared = layout.declared[directory]
                found.append(OldRoot(checkout, backend, self._files, declared, []))
                self._imports.buckets[kind].add(tuple(backend.source.buckets))
            elif kind == "http" and (not isinstance(address, str) or names_state(address)):
                self._note_states(directory, address)
            else:
                reason = f"its backend is {kind or 'invalid'}; kl rewrites {', '.join(ARGUMENTS)}"
                self._leave(directory, LeftError(reason))
        for root in found:
            root.claims = root.backend.claims()
        return [
            root for root in found if root.claims or not layout.only_lends_files(root.directory)
        ]

    def _note_states(self, directory: Path, written: object) -> None:
        """Note the states that a root module has on this server."""
        urls = [table.address or written for table in self._layout.declared[directory]]
        here = StateUrl.parse(state_url(self._imports.server, "any"))
        for address in filter(None, map(StateUrl.parse, urls or [written])):
            if here and address.server == here.server:
                self._owners[self._imports.origin_of(address.state)] = directory
                self._has_hidden_state |= address.state not in self._imports.statuses

    def _choose_roots(
        self, old: Sequence[OldRoot], find_binary: workspaces.FindBinary
    ) -> list[OldRoot]:
        """Return the root modules that can switch, and list the others."""
        settle(old, self._owners)
        users = self._users_of_files(old)
        inside = [root for root in old if self._layout.is_inside(root.directory)]
        for root in (root for root in inside if not root.problem):
            file = root.backend_file
            root.is_shared = len(users[file]) > 1 or file.parent != root.directory
            try:
                root.examine()
                if root.checkout.remote and root.has_workspaces:
                    workspaces.require_no_use_in_downloads(root.checkout, find_binary)
            except LeftError as exc:
                root.problem = exc
        chosen = [root for root in inside if root.claims and not root.problem]
        while blocked := [root for root in chosen if self._note_shared_file(root, chosen, users)]:
            chosen = [root for root in chosen if root not in blocked]
        for root in old:
            shared = sorted(self._owners.keys() & root.origins)
            if shared and not root.backend.backend_config:
                reason = f"it still writes {shared[0]}, though another directory has switched"
                self._leave(root.directory, LeftError(reason), is_stale=True)
            elif root.problem:
                self._leave(root.directory, root.problem)
        return chosen

    def _users_of_files(self, old: Sequence[OldRoot]) -> Mapping[Path, set[Path]]:
        """Return the root modules that read each file, also through links and module calls."""
        users = defaultdict(set)
        with_states = {root.directory for root in old if root.claims}
        for directory, checkout in self._layout.checkouts.items():
            is_root = checkout.backend() and not self._layout.only_lends_files(directory)
            if directory in with_states or is_root:
                for module in map(checkout.module, checkout.modules):
                    for name, text in module.sources.items():
                        # Terraform ignores the backend block of a child module.
                        if module.path == directory or b"workspace" in text:
                            path = module.path / name
                            users[path.resolve() if path.is_symlink() else path].add(directory)
        return users

    def _note_shared_file(
        self, root: OldRoot, chosen: Collection[OldRoot], users: Mapping[Path, set[Path]]
    ) -> bool:
        """Return whether a root's edits would affect a directory that stays, and note that."""
        directories = {each.directory for each in chosen}
        for path in (root.backend_file, *(file.path for file in root.workspace_files)):
            name = os.path.relpath(path)
            if not self._layout.is_inside(path):
                root.problem = LeftError(f"it has a link to {name}", Cause.ELSEWHERE)
            elif others := sorted(users[path] - directories):
                other = os.path.relpath(others[0])
                root.problem = LeftError(f"it shares {name} with {other}, which does not switch")
        return root.problem is not None

    def _rewrite_roots(self) -> None:
        replace_workspace_uses(self.roots)
        for root in self.roots:
            root.rewrite(find_project_file(root.directory) or self._layout.top / PROJECT_FILE)
        for file in self.changed:
            if file.path.name == PROJECT_FILE:
                require_valid(file)

    def _switch_readers(self) -> None:
        for reader in self._find_readers():
            if not reader.fixed and not reader.problem:
                continue  # it reads Kilolock
            try:
                if not self._layout.is_inside(reader.file.path):
                    reason = "it is outside the directory being switched"
                    raise LeftError(reason, Cause.ELSEWHERE)  # noqa: TRY301
                reader.rewrite(self._switched, self._staying)
                self.readers += 1
            except LeftError as exc:
                is_sure = bool(reader.origins & self._switched)
                is_stale = is_sure or self._may_be_stale(reader)
                error = exc if is_sure or not is_stale else LeftError(f"{exc}{_UNSURE}", exc.cause)
                self._leave(reader.file.path, error, _BLOCK + reader.name, is_stale=is_stale)

    def _may_be_stale(self, reader: RemoteStateBlock) -> bool:
        if reader.possible_origins & self._switched:
            return True
        if reader.has_computed_backend or any(e.backend == "local" for e in reader.unplaced):
            return self._has_hidden_state or bool(self._switched)
        origins = reader.possible_origins
        if origins and origins <= self._imports.names.keys():
            return False
        return self._has_hidden_state or self._may_read_file([*reader.read, *reader.unplaced])

    def _may_read_file(self, sources: Collection[SourceState]) -> bool:
        """Return whether a switched state came from a file that may be a copy of a source.

        The file of `terraform state pull` does not tell its backend. No sources: another backend.
        """
        if sources and all(map(self._imports.knows_bucket_of, sources)):
            return False
        files = (Path(origin) for origin in self._switched if origin.startswith("/"))
        return any(not self._is_local_state(path) for path in files)

    def _is_local_state(self, path: Path) -> bool:
        owner = self._owners.get(str(path))
        return path.name == STATE_FILE and owner is not None and path.is_relative_to(owner)

    def _find_readers(self) -> list[RemoteStateBlock]:
        checkouts, called = self._layout.checkouts.values(), self._layout.called
        only_called = called - set(self._owners.values())
        records: dict[tuple[Path | None, Node], list[Mapping[str, Any]]] = defaultdict(list)
        for row in self._imports.reads:
            records[self._owner_of(row), node_of(row["address"])].append(row)
        found: dict[tuple[Path, str], RemoteStateBlock] = {}
        for checkout in checkouts:
            if checkout.directory in only_called and not checkout.backend():
                continue
            nodes = [n for n in checkout.nodes("data") if n.type == "terraform_remote_state"]
            variants = self._variants(checkout) if nodes else []
            for node in nodes:
                module = checkout.module(node.module)
                first, *overrides = module.files_of(node.key)
                file = self._files.configuration(module.path / first.name)
                new = RemoteStateBlock(file, node.name, self._imports)
                reader = found.setdefault((file.path, node.name), new)
                reader.is_overridden |= bool(overrides)
                reader.add_use(variants, node, records[checkout.directory, node])
        self._list_unevaluated(sorted(called | self._layout.checkouts.keys()), found)
        return list(found.values())

    def _variants(self, checkout: Checkout) -> list[Checkout]:
        roots = [root for root in self.roots if root.checkout is checkout and root.needs_tables]
        settings = [root.settings(claim) for root in roots for claim in root.claims]
        return self._layout.variants(checkout, settings)

    def _list_unevaluated(
        self, directories: Iterable[Path], found: Collection[tuple[Path, str]]
    ) -> None:
        """List the directories, files and blocks that may hide a reader missing from `found`."""
        is_stale = self._has_hidden_state or bool(self._switched)
        for path in sorted(self._layout.unlisted):
            error = LeftError("it cannot be listed, and may contain terraform_remote_state blocks")
            self._leave(path, error, is_stale=is_stale)
        for path in (path for each in directories for path in configuration_files(each)):
            if b"terraform_remote_state" not in path.read_bytes().replace(b"\0", b""):
                continue
            try:
                file = self._files.configuration(path)
            except UnreadableError:
                error = LeftError("it uses terraform_remote_state, but cannot be parsed")
                self._leave(path, error, is_stale=is_stale)
                continue
            for name in file.old_readers:
                if (file.path, name) not in found:
                    error = LeftError(
                        "it is in a check block, or in a file that only Terraform or only OpenTofu"
                        " reads"
                    )
                    self._leave(path, error, _BLOCK + name, is_stale=is_stale)

    def _list_recorded_readers(self) -> None:
        """List the stale readers that no file here has."""
        for row in self._imports.reads:
            owner, module = self._owner_of(row), node_of(row["address"]).module
            if owner and not _is_missing(self._layout.checkouts[owner], module):
                continue
            source = SourceState.recorded(row, owner or Path(os.devnull))
            origin = self._imports.locate(source) if source and not source.unknown else ""
            where = "a remote module" if owner else "another repository, or an unmatched directory"
            if origin in self._switched:
                reason = f"its last apply read {origin}; it is in {where}"
            elif origin in self._imports.names or row["state"] not in self._imports.statuses:
                continue
            elif self._may_have_read(source):
                reason = f"its last apply read the backend {row['backend']}; it is in {where}"
                reason += _UNSURE
            else:
                continue
            place = f"state {row['state']}: {row['address']}"
            self.left.append(Left(place, reason, True, Cause.ELSEWHERE, is_reader=True))

    def _may_have_read(self, source: SourceState | None) -> bool:
        """Return whether a record that names no import may still stand for a switched state."""
        if source is None or not source.unknown:
            return self._may_read_file([source] if source else [])
        if source.backend == "local":
            return any(origin.startswith("/") for origin in self._switched)
        origins = {match.origin for match in self._imports.matching(source)}
        return bool(origins & self._switched) or self._may_read_file([source])

    def _owner_of(self, row: Mapping[str, Any]) -> Path | None:
        return self._owners.get(self._imports.origin_of(row["state"]))

    def _leave(
        self, path: Path, error: LeftError, part: str = "", *, is_stale: bool = False
    ) -> None:
        if is_stale or self._layout.is_inside(path):
            place, is_reader = os.path.relpath(path) + part, path not in self._layout.checkouts
            self.left.append(Left(place, str(error), is_stale, error.cause, is_reader))


def _is_missing(checkout: Checkout, module: str) -> bool:
    """Return whether a module is, or is below, one whose files the repository does not have."""
    missing = (each for each in checkout.modules[1:] if not checkout.module(each).sources)
    return any(f"{module}.".startswith(f"{each}.") for each in missing)
