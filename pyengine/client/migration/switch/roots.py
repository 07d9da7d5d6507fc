"""Decide which root modules of a repository switch to Kilolock, and which tables they get.

Creating `Roots` runs these steps:

1. Sort the directories by backend: an old one that kl can rewrite, Kilolock, or any other.
2. Find each old backend's candidates, and give each state to its owner. This covers the whole
   repository.
3. Check the root modules below the directory being switched. One that fails a check stays on its
   old backend, and so does any whose edits would change a file of one that stays.
4. Replace terraform.workspace, and build each state's table.
"""

import os
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pyengine.client.migration.sources.service_locations import backend_location, may_name
from pyengine.client.migration.sources.store import state_url
from pyengine.client.migration.switch import workspaces
from pyengine.client.migration.switch.backends import OldRoot, replace_workspace_uses
from pyengine.client.migration.switch.contents import (
    require_no_similar_import,
    require_one_configuration,
)
from pyengine.client.migration.switch.environments import Environment, with_ambiguities
from pyengine.client.migration.switch.files import Files
from pyengine.client.migration.switch.imports import Imports
from pyengine.client.migration.switch.layout import Layout
from pyengine.client.migration.switch.matching import OldBackend
from pyengine.client.migration.switch.options import SwitchOptions
from pyengine.client.migration.switch.ownership import assign_states
from pyengine.client.migration.switch.sources import ARGUMENTS
from pyengine.client.migration.switch.tables import Table
from pyengine.client.migration.switch.unread_files import require_readable_backend_files
from pyengine.client.migration.switch.unswitched import (
    CannotSwitchError,
    Cause,
    UnswitchedBlock,
)
from pyengine.client.migration.switch.value_files import ValueFiles
from pyengine.client.migration.switch.variables import StatedVariables, label
from pyengine.settings.state_url import StateUrl, names_state

_TERRAGRUNT_UNIT: Final = "it is a Terragrunt unit, which kl migrate switch does not cover"
_NO_ADDRESS: Final = (
    "its http backend has no address, so it may use GitLab or another server; if it uses Kilolock,"
    " give it a [[root]] table with the address"
)


class Roots:
    """The root modules of a repository, sorted by what the switch does with them."""

    def __init__(
        self,
        layout: Layout,
        imports: Imports,
        files: Files,
        options: SwitchOptions,
        find_binary: workspaces.FindBinary,
    ) -> None:
        self.layout = layout
        self.imports = imports
        self.options = options
        self._files = files
        uncalled = layout.modules - layout.called
        self.value_files = ValueFiles(layout.paths, layout.modules, uncalled, imports)
        # Applies -var and -var-file to the tables.
        self.stated = StatedVariables(options, layout)
        # The directories with an old backend, in the whole repository.
        self.old: list[OldRoot] = []
        # The directories that already use this server, by the origins of their states.
        self.switched_earlier: dict[str, Path] = {}
        # One of those uses a state whose origin the token or -prefix hides.
        self.has_hidden_state = False
        # The states that use Kilolock after the switch, below the directory being switched.
        self.tables: list[Table] = []
        # The environments below that directory. Each -name option must fit one of them.
        self.environment_names: set[str] = set()
        # The root modules that stay, as the report lists them.
        self.unswitched: list[UnswitchedBlock] = []
        # The directories with a backend that kl does not rewrite, each with its arguments.
        self._others: dict[Path, tuple[str, dict[str, Any]]] = {}

        self._find()
        assign_states(self.old, self.switched_earlier)
        # The directory of every state that has one, by origin.
        self.owners: dict[str, Path] = {}
        for root in self.old:
            self.owners |= dict.fromkeys(root.origins, root.directory)
        self.owners |= self.switched_earlier

        inside = [root for root in self.old if layout.is_inside(root.directory)]
        self.switching = self._choose(inside, find_binary)
        self.staying = [root for root in inside if root.problem]
        self._list_staying()
        for root in inside:
            for candidate in root.candidates:
                self.environment_names.add(Environment.of_candidate(candidate, root.backend).name)

        replace_workspace_uses(self.switching)
        for root in self.switching:
            self.tables += self._tables_of(root, self.stated)

    @property
    def unowned(self) -> set[str]:
        """Return the origins of the imports with content that no root module uses or matches."""
        origins = (
            self.imports.states_by_origin.keys()
            - self.owners.keys()
            - self.imports.written_in_kilolock
        )
        return {origin for origin in origins if not self.imports.is_empty(origin)}

    @property
    def copies(self) -> dict[str, str]:
        """Map the origin of each abandoned copy to the origin of the state that is in use.

        `terraform init -migrate-state` leaves such a copy at the previous location.
        """
        owned = self.owners.keys() & self.imports.states_by_origin.keys()
        in_use = owned | self.imports.written_in_kilolock
        found = {}
        for origin in sorted(self.unowned):
            originals = self.imports.copies[origin] & in_use
            if originals and not self._supersedes(origin, min(originals)):
                found[origin] = min(originals)
        return found

    def _supersedes(self, copy: str, original: str) -> bool:
        """Return whether a copy is newer and differs, so that the original is the abandoned one."""
        imports = self.imports
        is_newer = original in imports.older_copies and copy not in imports.older_copies
        if not is_newer:
            return False
        has_other_resources = imports.resources.get(copy) != imports.resources.get(original)
        return has_other_resources or imports.serials[copy] != imports.serials[original]

    def _find(self) -> None:
        """Sort the directories by their backends, and find the candidates of the old ones."""
        found = []
        for directory, checkout in self.layout.checkouts.items():
            kind, block_arguments = checkout.backend() or ("local", {})
            address = block_arguments.get("address")
            if kind in ARGUMENTS:
                found.append(self._old_root(directory, kind))
            elif kind == "http" and not isinstance(address, str):
                self._add_without_address(directory)
            elif kind == "http" and names_state(str(address)):
                self._add_switched(directory, address)
            else:
                self._others[directory] = kind, block_arguments

        for directory in sorted(self.layout.terragrunt_units - self.layout.checkouts.keys()):
            self._add_unswitched(directory, CannotSwitchError(_TERRAGRUNT_UNIT, Cause.TERRAGRUNT))

        for root in found:  # only now does `imports` know the buckets of all blocks
            root.candidates = root.backend.find_candidates()
            is_keyless = root.backend.lacks_key and not root.candidates
            if is_keyless and root.directory.name in self.layout.terragrunt_sources:
                reason = "it is the source of a Terragrunt unit, which supplies its backend"
                root.problem = root.problem or CannotSwitchError(reason, Cause.TERRAGRUNT)
            if root.candidates or not self.layout.is_only_link_target(root.directory):
                self.old.append(root)

    def _old_root(self, directory: Path, kind: str) -> OldRoot:
        """Describe a directory with an old backend, and register its bucket with `imports`."""
        checkout = self.layout.checkouts[directory]
        # A pipeline may give the block's variables other values.
        _, block_arguments = checkout.backend(with_variables=False) or (kind, {})
        takes_options = self.layout.is_inside(directory) and checkout.backend()
        options = self.options if takes_options else SwitchOptions(self.options.directory)
        backend = OldBackend(
            kind, directory, block_arguments, self.imports, self.value_files, options
        )
        self.imports.buckets[kind].add(tuple(backend.source.buckets))

        root = OldRoot(checkout, backend, self._files, self.layout.declared[directory], [])
        if directory in self.layout.terragrunt_units:
            root.problem = CannotSwitchError(_TERRAGRUNT_UNIT, Cause.TERRAGRUNT)
        return root

    def _add_without_address(self, directory: Path) -> None:
        """Only a table shows that an empty http block is Kilolock's. GitLab's is empty, too."""
        if any(table.address for table in self.layout.declared[directory]):
            self._add_switched(directory, None)
        elif not self.layout.is_only_link_target(directory):
            self._add_unswitched(directory, CannotSwitchError(_NO_ADDRESS))

    def _add_switched(self, directory: Path, block_address: object) -> None:
        """Record the states that a root module has on this server, and complete their tables."""
        any_state_here = StateUrl.parse(state_url(self.imports.server, "any"))
        tables = []
        environments = []
        for table in self.layout.tables(directory):
            address = StateUrl.parse(table.address or block_address)
            if not address or not any_state_here or address.server != any_state_here.server:
                continue
            origin = self.imports.origin_of(address.state)
            self.switched_earlier[origin] = directory
            self.has_hidden_state |= address.state not in self.imports.statuses
            if not self.layout.is_inside(directory):
                continue
            environment = Environment.of_switched(
                table, address.state, origin, self.options, self.value_files
            )
            self.environment_names.add(environment.name)
            tables.append(table)
            environments.append(environment)

        self.tables += tables
        environments = with_ambiguities(environments, self.options)
        for table, environment in zip(tables, environments, strict=True):
            try:
                self.stated.apply(table, environment)
            except CannotSwitchError as exc:
                self.stated.conflicts.append(f"{label(table)}: {exc}")

    def _choose(self, inside: list[OldRoot], find_binary: workspaces.FindBinary) -> list[OldRoot]:
        """Return the root modules that can switch, and set the `problem` of the others."""
        users = self._users_of_files()
        unexplained = self.unowned - self.copies.keys()
        keyless = [root for root in self.old if root.backend.lacks_key and not root.candidates]
        stateless = [root for root in keyless if root.directory not in self.layout.called]

        for root in inside:
            if root.problem:
                continue
            file = root.backend_file
            root.is_shared = len(users[file]) > 1 or file.parent != root.directory
            try:
                root.examine()
                if root.candidates:
                    require_readable_backend_files(root)
                    require_one_configuration(root)
                    require_no_similar_import(root, unexplained, stateless)
                    # This only checks the names. The root may yet stay, so nothing is recorded.
                    self._tables_of(root, StatedVariables(self.options, self.layout))
                if root.checkout.remote and root.has_workspaces:
                    workspaces.require_no_use_in_downloads(root.checkout, find_binary)
            except CannotSwitchError as exc:
                root.problem = exc
        return self._hold_back_sharers(inside, users)

    def _hold_back_sharers(
        self, inside: list[OldRoot], users: Mapping[Path, set[Path]]
    ) -> list[OldRoot]:
        """Return the roots that switch, without those whose edits would affect one that stays.

        Each root that is held back may hold back others, so this repeats until nothing changes.
        """
        while True:
            chosen = [root for root in inside if root.candidates and not root.problem]
            directories = {root.directory for root in chosen}
            for root in chosen:
                root.problem = self._find_shared_file(root, directories, users)
            if not any(root.problem for root in chosen):
                return chosen

    def _tables_of(self, root: OldRoot, stated: StatedVariables) -> list[Table]:
        """Return a root module's tables with the stated variables. Raises CannotSwitchError."""
        tables = []
        environments = [
            Environment.of_candidate(candidate, root.backend) for candidate in root.candidates
        ]
        environments = with_ambiguities(environments, self.options)
        for candidate, environment in zip(root.candidates, environments, strict=True):
            for table in root.tables(candidate):
                try:
                    stated.apply(table, environment)
                except CannotSwitchError:
                    # An empty state's table is commented out, so it may lack variables.
                    if not table.is_empty:
                        raise
                tables.append(table)
        return tables

    def _users_of_files(self) -> Mapping[Path, set[Path]]:
        """Return the root modules that read each file, also through links and module calls."""
        users = defaultdict(set)
        with_states = {root.directory for root in self.old if root.candidates}
        for directory, checkout in self.layout.checkouts.items():
            is_root = checkout.backend() and not self.layout.is_only_link_target(directory)
            if directory not in with_states and not is_root:
                continue
            for module in map(checkout.module, checkout.modules):
                for name, text in module.sources.items():
                    # Terraform ignores the backend block of a child module.
                    if module.path == directory or b"workspace" in text:
                        path = module.path / name
                        users[path.resolve() if path.is_symlink() else path].add(directory)
        return users

    def _find_shared_file(
        self, root: OldRoot, switching: set[Path], users: Mapping[Path, set[Path]]
    ) -> CannotSwitchError | None:
        """Return an error if a root's edits would affect a directory that stays."""
        for path in (root.backend_file, *(file.path for file in root.workspace_files)):
            name = os.path.relpath(path)
            if not self.layout.is_inside(path):
                return CannotSwitchError(f"it has a link to {name}", Cause.ELSEWHERE)
            if others := users[path] - switching:
                other = os.path.relpath(min(others))
                return CannotSwitchError(f"it shares {name} with {other}, which does not switch")
        return None

    def _list_staying(self) -> None:
        """Report the roots that stay. One that writes a switched state's old copy is *stale*."""
        for root in self.old:
            shared = self.switched_earlier.keys() & root.origins
            if shared and not root.backend.options.backend_config:
                reason = f"it still writes {min(shared)}, though another directory has switched"
                self._add_unswitched(root.directory, CannotSwitchError(reason), is_stale=True)
            elif root.problem:
                self._add_unswitched(root.directory, root.problem)

        for directory, (kind, block_arguments) in self._others.items():
            location = backend_location(kind, block_arguments)
            written = [origin for origin in self.switched_earlier if may_name(location, origin)]
            reason = f"its backend is {kind or 'invalid'}; kl rewrites {', '.join(ARGUMENTS)}"
            if written:
                reason = f"it still writes {min(written)}, though another directory has switched"
            self._add_unswitched(directory, CannotSwitchError(reason), is_stale=bool(written))

    def _add_unswitched(
        self, directory: Path, error: CannotSwitchError, *, is_stale: bool = False
    ) -> None:
        """Add to the report. Outside the directory being switched, only stale roots matter."""
        if is_stale or self.layout.is_inside(directory):
            relative_path = os.path.relpath(directory)
            self.unswitched.append(
                UnswitchedBlock(relative_path, str(error), is_stale, error.cause, is_reader=False)
            )
