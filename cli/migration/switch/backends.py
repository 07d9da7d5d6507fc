"""Decide whether a root module can switch, and rewrite its backend."""

import json
import os
import re
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cli.configuration.checkout import Checkout
from cli.configuration.graph import Configuration
from cli.configuration.items import UnreadableError
from cli.migration.directory import Directory
from cli.migration.store import STATE_FILE
from cli.migration.switch.files import ConfigurationFile, Element, Files, backend_lines
from cli.migration.switch.imports import ARGUMENTS, Imports, LeftError, SourceState
from pyengine import hcl, textfile
from pyengine.module_directory import configuration_files, data_directory
from pyengine.settings.project_file import DeclaredRoot
from pyengine.settings.values import invalid

_ROOT_NAME: Final = re.compile(r"(?a)(?!\.+$)[\w.-]+")


@dataclass
class OldRoot:
    """A directory that does not use the http backend, and may be a root module.

    locations: of its imported workspaces. declared: its [[root]] tables. is_partial: its key or
    path comes from -backend-config.
    """

    checkout: Checkout
    files: Files
    imports: Imports
    declared: Sequence[DeclaredRoot]
    locations: dict[str, str] = field(default_factory=dict)
    is_partial: bool = False
    _block: tuple[ConfigurationFile, Element] | None = None

    @property
    def directory(self) -> Path:
        """Return the directory."""
        return self.checkout.directory

    @property
    def has_workspaces(self) -> bool:
        """Return whether a workspace other than the default one was imported."""
        return bool(self.locations.keys() - {"default"})

    def examine(self, backend_config: Sequence[str]) -> None:
        """Fill in `locations`; none unless the directory is a root module. Raises LeftError."""
        files = map(self._parse, configuration_files(self.directory))
        blocks = [(file, *found) for file in files for found in file.backends]
        backend, given = blocks[-1][2:] if blocks else ("local", {})
        if backend not in ARGUMENTS:
            raise LeftError(f"its backend is {backend}; only s3 and local are rewritten")
        options = _partial_arguments(self.directory, backend_config if blocks else ())
        # Terraform would prefer the option, but one option applies to many root modules here.
        for name in ARGUMENTS[backend]:
            if name in options and given.get(name) not in (None, options[name]):
                raise LeftError(f"-backend-config and its backend block set {name} differently")
        self.is_partial = bool({"key", "path"} & (options.keys() - given.keys()))
        given = given | options
        source = SourceState.of(backend, self.directory, given)
        if missing := source.unknown:
            hint = "" if given.keys() & missing else "; pass it with -backend-config"
            named = (each for each in backend_config if "=" not in each)
            if hint and (absent := [f for f in named if not (self.directory / f).is_file()]):
                hint = f", and its directory has no file {absent[0]} for -backend-config"
            raise LeftError(f"its backend block has no constant {missing[0]}{hint}")
        self.locations = self.imports.workspaces(source)
        if len(blocks) > 1:
            raise LeftError("it has several backend blocks, as in an override file")
        self._block = (blocks[0][0], blocks[0][1]) if blocks else None
        if backend == "local":
            self._require_current(source)
        if blocks or self.locations:
            for location in self.locations.values() or [source.location]:
                self.imports.state_at(location)
            self._require_no_workspace_use()
            self._require_editable()

    def settings(self, workspace: str) -> tuple[list[str], dict[str, str]]:
        """Return the variable files and the variables that evidently belong to a workspace."""
        names = {f"{workspace}.tfvars", f"{workspace}.tfvars.json"}
        paths = [*self.directory.glob("*.tfvars*"), *self.directory.glob("[!.]*/*.tfvars*")]
        found = [p.relative_to(self.directory).as_posix() for p in paths if p.name in names]
        has_variable = "var.workspace" in self.checkout.module("")
        return found if len(found) == 1 else [], {"workspace": workspace} if has_variable else {}

    def rewrite(self, project_file: Path) -> None:
        """Add the edits. With workspaces, no address is right for all, so the block has none."""
        url = None if self.has_workspaces else self.imports.url(self.locations["default"])
        if self._block:
            self._block[0].replace_backend(self._block[1], url)
        else:
            body = "".join(f"\n    {line}" for line in backend_lines(url)) + ("\n  " if url else "")
            text = f'terraform {{\n  backend "http" {{{body}}}\n}}\n'
            self.files.text(self.directory / "backend.tf").append(text)
        if self.has_workspaces:
            self._declare(project_file)

    def state_files(self) -> list[Path]:
        """Return the imported files that `terraform init` would offer to copy over the states."""
        paths = map(Path, self.locations.values())
        usual = [self.directory / STATE_FILE, *self.directory.glob(f"{STATE_FILE}.d/*/*")]
        return [path for path in paths if path in usual and path.exists()]

    def _parse(self, path: Path) -> ConfigurationFile:
        try:
            return self.files.configuration(path)
        except UnreadableError:
            name = os.path.relpath(path, self.directory)
            raise LeftError(f"{name} has a syntax error, or is not UTF-8") from None

    def _require_current(self, source: SourceState) -> None:
        """Local files can be compared with the import. Those in a bucket need credentials."""
        others = self.directory.joinpath(source.values["workspace_dir"] or "").glob("*/")
        for workspace in ["default", *(path.name for path in others)]:
            path = Path(source.having(workspace=workspace).location)
            if not path.is_file() or not path.stat().st_size:
                continue
            store, state = Directory(path.parent), self.imports.state_at(str(path))
            if store.lock(path.name):
                raise LeftError(f"{path} is locked; wait until Terraform has finished")
            if store.revisions(path.name)[-1].id != self.imports.statuses[state].revision:
                raise LeftError(f"{path} has changed since its import; run kl migrate from")

    def _require_no_workspace_use(self) -> None:
        checkout = self.checkout
        if checkout.problem:
            raise LeftError(checkout.problem)
        modules = [checkout.module(module) for module in checkout.modules]
        # In the default workspace, the value stays the same, and users cannot edit these modules.
        if checkout.remote and self.has_workspaces:
            installed = Configuration(self.directory, data_directory(self.directory), tofu=True)
            if checkout.remote - installed.installed.keys():
                raise LeftError(
                    "its remote modules may use terraform.workspace; run terraform init first"
                )
            modules = [installed.module(module) for module in installed.modules]
        directories = dict.fromkeys(each.path for each in modules)
        for path in (path for each in directories for path in configuration_files(each)):
            if line := self._parse(path).workspace_line():
                raise LeftError(
                    f"{os.path.relpath(path, self.directory)}:{line} uses terraform.workspace,"
                    ' which is always "default" with the http backend; use a variable'
                )

    def _require_editable(self) -> None:
        if (self.directory / "terragrunt.hcl").exists():
            raise LeftError("it is a Terragrunt unit; see docs/terragrunt.md")
        path = self._block[0].path if self._block else (self.directory / "backend.tf").resolve()
        if path.parent != self.directory:
            raise LeftError(f"its backend file is a link to {path}, which may be shared")
        if not self._block and (self.directory / "backend.tofu").exists():
            raise LeftError("backend.tofu would hide a new backend.tf from OpenTofu")
        if self.declared and self.has_workspaces:
            urls = {self.imports.url(location) for location in self.locations.values()}
            if urls != {table.address for table in self.declared}:
                raise LeftError(f"{self.declared[0].file} declares it with different addresses")
        for name in self.locations:
            if not _ROOT_NAME.fullmatch(name):
                raise LeftError(f"the workspace name {name} is not a valid name for a [[root]]")

    def _declare(self, path: Path) -> None:
        if self.declared:
            return
        project_file = self.files.text(path)
        directory = self.directory.relative_to(path.parent).as_posix()
        for workspace, location in self.locations.items():
            var_files, variables = self.settings(workspace)
            values = {"directory": directory, "name": workspace}
            values["address"] = self.imports.url(location)
            lines = [f"{key} = {json.dumps(v, ensure_ascii=False)}" for key, v in values.items()]
            lines += [f"var_files = {json.dumps(var_files, ensure_ascii=False)}"] * len(var_files)
            lines += [f'variables = {{ {name} = "{value}" }}' for name, value in variables.items()]
            project_file.append("\n".join(["[[root]]", *lines, ""]))
        try:
            tomllib.loads(textfile.decode(project_file.result, str(project_file.path)))
        except tomllib.TOMLDecodeError as exc:
            raise invalid(f"{project_file.path}: cannot append a [[root]]: {exc}") from exc


def _partial_arguments(directory: Path, backend_config: Sequence[str]) -> dict[str, Any]:
    """Return the values of -backend-config. A root module need not have each file."""
    found: dict[str, Any] = {}
    for option in backend_config:
        name, is_pair, value = option.partition("=")
        if is_pair:
            found[name] = value
        elif (path := directory / option).is_file():
            found |= hcl.parse(textfile.read_text(path), str(path)).literals()
    return found
