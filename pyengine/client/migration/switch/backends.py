"""Decide whether one root module can switch to Kilolock, and rewrite its backend block.

`roots` creates an `OldRoot` for each directory with an s3, gcs, azurerm or local backend, and calls
`examine`. If the root module switches, `tables` and `rewrite` give it one of two forms:

- With a single state, the new `backend "http"` block usually has the state's address.
- With workspaces or deployment environments, the block is empty. Each state then has a table.

terraform.workspace is always "default" with the http backend, so a variable replaces it.
"""

import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.bodies import body_in
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.migration.sources.directory import Directory
from pyengine.client.migration.switch import workspaces
from pyengine.client.migration.switch.completeness import (
    require_complete,
    require_no_hidden_buckets,
)
from pyengine.client.migration.switch.files import ConfigurationFile, Files, backend_lines
from pyengine.client.migration.switch.matching import Candidate, OldBackend
from pyengine.client.migration.switch.naming import name_environments
from pyengine.client.migration.switch.tables import Table
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import InferredFiles
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.hcl.module_directory import configuration_files, data_directory
from pyengine.settings.backend_block import read_backend
from pyengine.settings.project_file import DeclaredRoot
from pyengine.text.textfile import decode_leniently

_ROOT_NAME: Final = re.compile(r"(?a)(?!\.+$)[\w.-]+")
_STATE_STORE: Final = Node("", "terraform.state_store")
_BACKEND_KEY: Final = "terraform.backend"
_VARIABLE_BLOCK: Final = """variable "{}" {{
  description = "The former Terraform workspace. It must match the state; see .kl.toml."
  type        = string
}}
"""


@dataclass(eq=False)
class OldRoot:
    """A directory with one of the old backends, which may be a root module."""

    checkout: Checkout
    backend: OldBackend
    files: Files
    # Its [[root]] tables before the switch.
    declared: Sequence[DeclaredRoot]
    # The imported states that its backend can name. `ownership` removes those of other directories.
    candidates: list[Candidate]
    # Why it cannot switch.
    problem: CannotSwitchError | None = None
    # Its files that use terraform.workspace, and the variable that replaces that.
    workspace_files: list[ConfigurationFile] = field(default_factory=list)
    variable: str = "workspace"
    # Other root modules have the same file with the backend block, or that file is a link.
    is_shared: bool = False
    # The location in its block, if a pattern overrides it and nothing was imported from it.
    unimported_location: str | None = None

    @property
    def directory(self) -> Path:
        """Return the directory."""
        return self.checkout.directory

    @property
    def origins(self) -> list[str]:
        """Return the old locations of its states."""
        return [candidate.match.origin for candidate in self.candidates]

    @property
    def has_workspaces(self) -> bool:
        """Return whether a workspace other than the default one was imported."""
        return any(candidate.match.workspace != "default" for candidate in self.candidates)

    @property
    def needs_tables(self) -> bool:
        """Return whether no one address is right, so that the backend block gets none."""
        has_environments = any(candidate.environment for candidate in self.candidates)
        return self.has_workspaces or has_environments or self.is_shared or self._uses_workspace

    @property
    def backend_file(self) -> Path:
        """Return the real path of the file that has the backend block, or gets one."""
        files = self.checkout.module("").files_of(_BACKEND_KEY)
        return (self.directory / (files[0].name if files else "backend.tf")).resolve()

    @property
    def empty_origins(self) -> list[str]:
        """Return the states whose tables are inactive: an apply would create them again."""
        return [
            origin
            for origin in self.origins
            if self.needs_tables and self.backend.imports.is_empty(origin)
        ]

    def examine(self) -> None:
        """Raise CannotSwitchError unless the directory itself allows the switch.

        This also names the candidates' environments, and fills in `workspace_files`.
        """
        self._require_readable()
        if self.backend.kind == "local":
            self._require_current()
        if not self.candidates and not self.checkout.backend():
            return  # it is no root module

        require_complete(self.backend, self.candidates)
        for origin in self.origins:
            self.backend.imports.state_at(origin)  # raises unless there is one finished import
        name_environments(self.backend, self.candidates)
        require_no_hidden_buckets(self.backend, self.candidates)
        self._require_workspaces_imported()

        if self.has_workspaces:  # otherwise, terraform.workspace keeps its value
            if self.checkout.problem:  # a module that kl cannot read may use terraform.workspace
                raise CannotSwitchError(self.checkout.problem)
            workspaces.require_no_use_in_modules(self.checkout, self.files)
        self.workspace_files = workspaces.files_with_uses(self.directory, self.files)
        for file in self.workspace_files:
            workspaces.require_replaceable(file, self.directory)

        self._require_editable()
        if self.needs_tables:
            self._require_declarable()

    def tables(self, candidate: Candidate) -> list[Table]:
        """Return the user's tables for a state, or a new one with the variables that kl infers."""
        url = self.backend.imports.url(candidate.match.origin)
        if self.declared:
            tables = [
                Table.of(declared) for declared in self.declared if declared.address in (None, url)
            ]
            if self._uses_workspace:
                for table in tables:
                    table.variables.setdefault(self.variable, candidate.match.workspace)
            return tables
        if not self.needs_tables:
            return [Table(self.directory)]

        table = Table(self.directory, self._name(candidate), url)
        table.is_empty = self.backend.imports.is_empty(candidate.match.origin)
        inferred = self.variable_files(candidate)
        table.var_files = self._relative(inferred.certain)
        table.possible_files = self._relative(inferred.uncertain)

        has_variable = "var.workspace" in self.checkout.module("")
        if self._uses_workspace:
            table.variables[self.variable] = candidate.match.workspace
        elif self.has_workspaces and has_variable and not self._sets_workspace:
            # Nothing else sets the user's own var.workspace, so the pipeline probably did.
            table.variables["workspace"] = candidate.match.workspace
        return [table]

    def rewrite(self) -> None:
        """Replace the backend block, and declare the variable for terraform.workspace."""
        url = None if self.needs_tables else self.backend.imports.url(self.origins[0])
        if blocks := self.checkout.module("").items(_BACKEND_KEY):
            self.files.configuration(self.backend_file).replace_backend(blocks[0], url)
        else:
            body = "".join(f"\n    {line}" for line in backend_lines(url))
            if url:
                body += "\n  "
            text = f'terraform {{\n  backend "http" {{{body}}}\n}}\n'
            self.files.text(self.backend_file).append(text)
        if self._uses_workspace:
            self.files.text(self.directory / "workspace.tf").append(
                _VARIABLE_BLOCK.format(self.variable)
            )

    def state_files(self) -> list[Path]:
        """Return the imported files that `terraform init` would offer to copy over the states."""
        usual = [self.directory / STATE_FILE, *self.directory.glob(f"{STATE_FILE}.d/*/*")]
        return [path for path in map(Path, self.origins) if path in usual and path.exists()]

    @property
    def _uses_workspace(self) -> bool:
        return bool(self.workspace_files)

    @property
    def _sets_workspace(self) -> bool:
        """Return whether a default or a file gives the user's own var.workspace a value."""
        files = self.backend.files
        in_file = any(
            files.module_of(path) in (None, self.directory)
            for path in files.files_setting("workspace")
        )
        return in_file or "default" in body_in(self.checkout.module(""), "var.workspace")

    def variable_files(self, candidate: Candidate) -> InferredFiles:
        """Return the variable files that are named after a state's environment or workspace."""
        module = self.checkout.module("")
        value_files = self.backend.files
        declared = {key.removeprefix("var.") for key in module.keys("var")}
        workspace = candidate.match.workspace
        names = [candidate.environment, workspace if self.has_workspaces else ""]

        # The files of the root module's other states are not for this one.
        excluded: set[str | Path] = set()
        for other in self.candidates:
            excluded.update((other.environment, other.match.workspace))
        excluded -= {*names, workspace}

        certain = []
        if candidate.file and any(names):
            excluded.add(candidate.file)
            # The `region` of a backend is not the root module's, unless nothing else sets that.
            required = [
                name for name in declared if "default" not in body_in(module, f"var.{name}")
            ]
            if value_files.sets_missing_variable(candidate.file, self.directory, required):
                certain.append(candidate.file)

        uncertain = []
        for name in filter(None, names):
            inferred = value_files.variable_files(self.directory, name, declared, excluded)
            certain += inferred.certain
            uncertain += inferred.uncertain
        return InferredFiles(certain, uncertain)

    def _relative(self, paths: Sequence[Path]) -> list[str]:
        names = (Path(os.path.relpath(path, self.directory)).as_posix() for path in paths)
        return list(dict.fromkeys(names))

    def _require_readable(self) -> None:
        """Require that all files can be parsed, and have at most one backend block."""
        module = self.checkout.module("")
        for file in module.files:
            if file.bad_line:
                raise CannotSwitchError(f"{file.name} has a syntax error, or is not UTF-8")
        if _STATE_STORE in self.checkout:  # its state is not local, although it has no backend
            where = self.checkout.location(_STATE_STORE)
            raise CannotSwitchError(f"kl does not know the state_store at {where}")
        if len(module.items(_BACKEND_KEY)) > 1 or self._has_backend_in_unread_file():
            raise CannotSwitchError("it has several backend blocks, as in an override file")

    def _has_backend_in_unread_file(self) -> bool:
        """Search the files that only the other binary reads, such as .tofu files with Terraform."""
        sources = self.checkout.module("").sources
        unread = [path for path in configuration_files(self.directory) if path.name not in sources]
        return bool(read_backend({path.name: path.read_bytes() for path in unread}))

    def _require_current(self) -> None:
        """Require that each local state file is unlocked, and unchanged since its import.

        Other backends get no such check, because it would need credentials for the bucket.
        """
        source = self.backend.source
        imports = self.backend.imports
        workspace_directories = self.directory.joinpath(source.values["workspace_dir"] or "").glob(
            "*/"
        )
        for workspace in ["default", *(path.name for path in workspace_directories)]:
            path = Path(source.having(workspace=workspace).location)
            if not path.is_file() or not path.stat().st_size:
                continue
            store = Directory(path.parent)
            state = imports.state_at(str(path))
            if store.lock(path.name):
                reason = f"{path} is locked; wait until Terraform has finished"
                raise CannotSwitchError(reason, Cause.NOT_IMPORTED)
            if store.revisions(path.name)[-1].id != imports.statuses[state].revision:
                raise CannotSwitchError(f"{path} has changed since its import", Cause.NOT_IMPORTED)

    def _require_workspaces_imported(self) -> None:
        """Refuse if the block, or the selected workspace, shows that an import is missing."""
        if self.backend.kind == "local":
            return  # `_require_current` has seen every workspace that has a state
        if self.backend.block_arguments.get("workspace_key_prefix") and not self.has_workspaces:
            reason = "no workspace was imported; if it has none, remove its workspace_key_prefix"
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)

        record = data_directory(self.directory) / "environment"
        selected = decode_leniently(record.read_bytes()).strip() if record.is_file() else ""
        if selected not in (
            "",
            "default",
            *(candidate.match.workspace for candidate in self.candidates),
        ):
            raise CannotSwitchError(
                f"its selected workspace {selected} was not imported", Cause.NOT_IMPORTED
            )

    def _require_editable(self) -> None:
        """Require that the edits would last, and that backend.tf and workspace.tf can be added."""
        for path in (self.backend_file, *(file.path for file in self.workspace_files)):
            self.files.text(path).require_handwritten()
        new_stems = [] if self.checkout.backend() else ["backend"]
        if self._uses_workspace:
            new_stems.append("workspace")
        for stem in new_stems:
            if (self.directory / f"{stem}.tofu").exists():
                raise CannotSwitchError(f"{stem}.tofu would hide a new {stem}.tf from OpenTofu")
            if (self.directory / f"{stem}.tf").is_symlink():
                raise CannotSwitchError(f"its {stem}.tf is a link, which may be shared")

    def _require_declarable(self) -> None:
        """Require that the states can have tables, and that the existing tables agree with them."""
        url = self.backend.imports.url
        active = {url(origin) for origin in self.origins if origin not in self.empty_origins}
        if not active:
            raise CannotSwitchError("all its workspaces and environments are empty")

        # The user's tables must have each state that is not empty, and no state of another root.
        addresses = {table.address for table in self.declared}
        if addresses == {None}:
            reason = f"{self.declared[0].file} has tables for it without addresses"
            raise CannotSwitchError(reason, Cause.MIRROR_TABLES)
        if self.declared and not active <= addresses <= set(map(url, self.origins)):
            raise CannotSwitchError(f"{self.declared[0].file} declares it with different addresses")

        names = list(map(self._name, self.candidates))
        lowercase_names = [name.lower() for name in names]
        for name in names:
            if not _ROOT_NAME.fullmatch(name) or lowercase_names.count(name.lower()) > 1:
                raise CannotSwitchError(f"{name} is not a valid and unique name for a [[root]]")

    def _name(self, candidate: Candidate) -> str:
        """Return the name of a state's table."""
        environment = candidate.environment
        workspace = candidate.match.workspace
        if environment and workspace != "default":
            return f"{environment}-{workspace}"
        return environment or workspace


def origins_of(roots: Collection[OldRoot]) -> set[str]:
    """Return the locations that the states of some root modules were imported from."""
    origins: set[str] = set()
    for root in roots:
        origins.update(root.origins)
    return origins


def replace_workspace_uses(roots: Collection[OldRoot]) -> None:
    """Replace terraform.workspace by a variable whose name is not taken.

    All root modules get the same name, because they may share a file through links.
    """
    users = [root for root in roots if root.workspace_files]
    variable = "workspace"
    while any(f"var.{variable}" in root.checkout.module("") for root in users):
        variable = f"terraform_{variable}"

    files: set[ConfigurationFile] = set()
    for root in users:
        root.variable = variable
        files.update(root.workspace_files)
    for file in files:
        workspaces.replace_uses(file, variable)
