"""Find the mirrored states of a root module that still has its old backend, for a refresh.

A provider with another environment's region or account reports false drift. So the answers here are
exact, or the root is *not covered*: kl cannot see what a pipeline passes to Terraform.
"""

import json
import os
from asyncio import to_thread
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.tree import configuration_directories
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import remote_states
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.connections import ServerClient, decode
from pyengine.client.migration.records import BackendState, Import, read_backend_states
from pyengine.client.migration.sources.kinds import TFE, kind_at
from pyengine.client.migration.sources.service_locations import (
    locations_read,
    recorded_location,
    workspaces_block,
)
from pyengine.client.migration.switch.imports import Imports
from pyengine.client.migration.switch.sources import SourceState
from pyengine.client.migration.switch.value_files import (
    ValueFiles,
    environment_of,
    is_value_file,
)
from pyengine.client.roots.discovering.hosted import HostedWorkspaces, Selection
from pyengine.client.terraform.backend import RECORD
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import configuration_files, data_directory


class NotCoveredError(KilolockError):
    """kl is not certain of a root module's state or variables."""

    def __init__(self, reason: str) -> None:
        super().__init__("invalid_configuration", reason)


class StateFinder:
    """Finds the imports of root modules. Methods raise NotCoveredError."""

    def __init__(self, client: ServerClient, imports: Mapping[str, Import]) -> None:
        self._client = client
        self._hosted = HostedWorkspaces(imports.values())
        # The rows of kl.external_state_reads, once a root module needs them.
        self._reads: list[dict[str, Any]] | None = None

    async def find(
        self, checkout: Checkout, selected: str | None, *, has_table: bool
    ) -> list[BackendState]:
        """Return the import of each Terraform workspace, and at least one.

        `selected` is the workspace of a table or of the shell, for a `cloud` block that names none.
        With `has_table`, it also selects the backend file of that name.
        """
        kind, written = checkout.backend(with_variables=False) or ("local", {})
        if kind in TFE.backends:
            given = _with_recorded(checkout.directory, kind, written)
            with _as_not_covered():
                selection = Selection.of(kind, given, selected)
                found = await to_thread(self._hosted.find_states, selection)
            await self._require_upstreams(checkout, found)
            location = f"its workspaces in {selection.source}"
        else:
            source, found = await self._find_in_bucket(checkout, selected if has_table else None)
            location = source.location
        if not found:
            raise NotCoveredError(
                f"the mirror has no state from {location}; it was not imported, or was deleted"
            )
        return found

    async def _find_in_bucket(
        self, checkout: Checkout, table: str | None
    ) -> tuple[SourceState, list[BackendState]]:
        """Return the backend's location for the table of this name, and the imports from there."""
        of_file = _source_of_file(checkout, table) if table else None
        if table is None or of_file is None:
            return await self._find_by_block(checkout)

        # A complete block needs no file, so a table first means one of that block's workspaces.
        kind, written = checkout.backend(with_variables=False) or ("local", {})
        is_partial = _as_certain(kind, checkout.directory, written).unknown
        if not is_partial:
            source, found = await self._find_by_block(checkout)
            if any(state.is_named(table) for state in found):
                return source, found

        found = await read_backend_states(self._client, of_file.backend, of_file.values)
        return of_file, _with_alias(found, table)

    async def _find_by_block(self, checkout: Checkout) -> tuple[SourceState, list[BackendState]]:
        source = _source_of(checkout)
        return source, await read_backend_states(self._client, source.backend, source.values)

    async def _require_upstreams(self, checkout: Checkout, states: Sequence[BackendState]) -> None:
        """A refresh may plan a reader, and that plan would create a missing workspace."""
        if not states:
            return
        locations: set[str] = set()
        evaluated, unknown = set(), set()
        blocks = remote_states(checkout)
        for node in blocks:
            read = locations_read(checkout, node)
            locations |= read
            if not any("*" in location for location in read):
                evaluated.add(node)
            elif any(kind_at(location) is TFE for location in read):
                unknown.add(node)

        # What the files leave open is known from the last apply.
        if len(evaluated) < len(blocks) or checkout.remote:
            if self._reads is None:
                self._reads = decode(await self._client.call("external_state_reads", {}))
            names = {state.name for state in states}
            for row in self._reads:
                if row["state"] in names and node_of(row["address"]) not in evaluated:
                    locations.add(recorded_location(row))
                    unknown.discard(node_of(row["address"]))
        if unknown:
            raise NotCoveredError(
                f"no apply has recorded the workspace of {show(min(unknown))}, and a plan would"
                " create a missing one"
            )
        known = [found for found in locations if kind_at(found) is TFE and "*" not in found]
        with _as_not_covered():
            await to_thread(self._hosted.require_workspaces, known)


@contextmanager
def _as_not_covered() -> Iterator[None]:
    try:
        yield
    except KilolockError as exc:
        raise NotCoveredError(exc.message) from exc


def require_local_variables(state: BackendState, *, has_table: bool) -> None:
    """Raise NotCoveredError if a workspace may have variables that only its service knows."""
    if state.runs_remotely and not has_table:
        raise NotCoveredError(
            "its workspace runs remotely, and may have variables there; add a [[root]] table with"
            " their values"
        )


async def require_certain(
    client: ServerClient, checkout: Checkout, state: str, imports: Mapping[str, Import]
) -> None:
    """Raise NotCoveredError if the state that a backend names may not be this directory's."""
    if state not in imports or not imports[state].is_mirrored:
        raise NotCoveredError("its state has moved to Kilolock, but its backend has not")
    try:
        rows = decode(await client.call("list_resources", {"state": state}))
    except KilolockError as exc:
        if exc.code != "unsupported_capability":
            raise
        raise NotCoveredError("its state is encrypted") from exc
    nodes = [node_of(row["address"]) for row in rows]
    blocks = {
        f"module.{node.module.partition('.')[0]}" if node.module else node.key
        for node in nodes
        if node.kind == "resource"
    }
    if blocks and not any(block in checkout.module("") for block in blocks):
        raise NotCoveredError("it declares no resource of the state that its backend names")


def selected_workspace(directory: Path) -> str:
    """Return the Terraform workspace that a command in a directory would use."""
    record = data_directory(directory) / "environment"
    recorded = os.fsdecode(record.read_bytes()).strip() if record.is_file() else ""
    return os.environ.get("TF_WORKSPACE") or recorded or "default"


def require_variables(
    configuration: Configuration, flags: Sequence[str], *, for_several: bool = False
) -> None:
    """Raise NotCoveredError if a variable of the provider blocks may have another value.

    `for_several` means that the flags apply to several workspaces alike.
    """
    needed = configuration.closure(configuration.nodes("provider"), guesses=False)
    for doubt in doubtful_variables(configuration, flags, needed, for_several=for_several).values():
        raise NotCoveredError(f"a provider needs {doubt}")


def doubtful_variables(
    configuration: Configuration,
    flags: Sequence[str],
    nodes: Iterable[Node],
    *,
    for_several: bool = False,
) -> dict[Node, str]:
    """Return the root variables among `nodes` that an apply may give other values, with advice."""
    directory = configuration.directory
    variables = Variables(directory, flags)
    automatic = Variables(directory, ())
    # Whoever passes a variable file has chosen the environment, also for what that file leaves out.
    has_chosen = not for_several and variables.files.keys() != automatic.files.keys()
    doubts = {}
    for node in sorted(set(nodes).intersection(configuration.root("var"))):
        name = node.name
        has_default = configuration.fact(node, "default") is not None
        if name not in variables.texts and not has_default:
            doubts[node] = f"var.{name}; add -var or -var-file"
            continue
        is_given = name in variables.flagged or f"TF_VAR_{name}" in os.environ
        if has_chosen or (is_given and not for_several):
            continue
        for path in _files_that_may_set(directory, name):
            if path not in variables.files:
                doubts[node] = (
                    f"var.{name}, which {os.path.relpath(path, directory)} may"
                    " set; add -var-file or -var, or a [[root]] table for each workspace"
                )
                break
    return doubts


def _source_of(checkout: Checkout) -> SourceState:
    """Return the backend's arguments, from its block or else from the record of `init`."""
    kind, written = checkout.backend(with_variables=False) or ("local", {})
    block = SourceState.of(kind, checkout.directory, written)
    recorded = _recorded_arguments(checkout.directory, kind)
    if recorded is None:
        source = _as_certain(kind, checkout.directory, written)
    else:
        source = SourceState.of(kind, checkout.directory, recorded)
    if source.unknown:
        raise NotCoveredError(
            f"backend {kind} without a constant {source.unknown[0]}; add a [[root]] table with the"
            " name of a backend file that completes it, or run terraform init with its"
            " -backend-config"
        )
    for name, value in block.values.items():
        if name in written and value and value != source.values[name]:
            raise NotCoveredError(f"its backend block and its last init differ in {name}")
    return source


def _as_certain(kind: str, directory: Path, given: Mapping[str, Any]) -> SourceState:
    """Return a backend's location, without assuming what -backend-config may still add."""
    source = SourceState.of(kind, directory, given)
    if kind == "gcs" and "prefix" not in given:
        return source.having(prefix=None)  # it is optional, but -backend-config may set it
    return source


def _source_of_file(checkout: Checkout, table: str) -> SourceState | None:
    """Return the backend's arguments with those of a table's backend file, if that completes them.

    The last `init` adds nothing, because it may have been for another table.
    """
    directory = checkout.directory
    files = _value_files(_top_of(directory))
    path = files.backend_file_of(directory, table)
    if path is None:
        return None
    kind, written = checkout.backend(with_variables=False) or ("local", {})
    source = _as_certain(kind, directory, {**written, **files.values(path)})
    return None if source.unknown else source


def _with_alias(states: list[BackendState], table: str) -> list[BackendState]:
    """Let a table's name mean the default workspace, unless a workspace has that name."""
    if any(state.is_named(table) for state in states):
        return states
    return [
        replace(state, aliases=(table,)) if state.workspace == "default" else state
        for state in states
    ]


def backend_file_names(checkout: Checkout) -> list[str]:
    """Return the names of the backend files in a root module that complete its partial backend."""
    directory = checkout.directory
    kind, written = checkout.backend(with_variables=False) or ("local", {})
    if kind in TFE.backends or not _as_certain(kind, directory, written).unknown:
        return []
    own = _value_files(_top_of(directory)).by_module[directory]
    names = {environment_of(path.relative_to(directory)) for path in filter(is_value_file, own)}
    return sorted(name for name in names if name and _source_of_file(checkout, name))


def _with_recorded(directory: Path, kind: str, written: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of a cloud or remote block, with the -backend-config of `init`."""
    merged = {**written, **workspaces_block(written)}
    merged.pop("workspaces", None)
    # A cloud block takes no -backend-config.
    recorded = {} if kind == "cloud" else _recorded_arguments(directory, kind) or {}
    recorded |= workspaces_block(recorded)
    for name in ("hostname", "organization", "name", "prefix"):
        value = recorded.get(name)
        if value and isinstance(merged.get(name), str) and merged[name] != value:
            raise NotCoveredError(f"its backend block and its last init differ in {name}")
        if value:
            merged[name] = value
    return merged


def _recorded_arguments(directory: Path, kind: str) -> dict[str, Any] | None:
    try:
        record = (data_directory(directory) / RECORD).read_bytes()
        backend = json.loads(record, parse_float=str)["backend"]
        return dict(backend["config"]) if backend["type"] == kind else None
    except (OSError, ValueError, KeyError, TypeError):
        return None


def _files_that_may_set(directory: Path, variable: str) -> list[Path]:
    """Return the variable files that set a variable or are unreadable, except other modules'."""
    found = []
    for path, module in _variable_files(_top_of(directory)).items():
        if module is None or directory.is_relative_to(module):
            names = _names_in(path)
            # The region in a file for -backend-config is not a variable.
            is_for_backend = names and "bucket" in names and "backend" in "/".join(path.parts[-2:])
            if names is None or (variable in names and not is_for_backend):
                found.append(path.resolve())
    return found


def _top_of(directory: Path) -> Path:
    """Return the directory below which a pipeline may keep the files for a root module."""
    return repository_of(directory) or Path(os.path.commonpath([directory, Path.cwd()]))


@cache
def _value_files(top: Path) -> ValueFiles:
    """Return the index in which `kl migrate switch` also finds backend files."""
    listings = dict(configuration_directories(top, lambda _: None))
    paths = [directory / name for directory, names in listings.items() for name in names]
    modules = set(filter(configuration_files, listings))
    return ValueFiles(paths, modules, (), Imports("", {}, ()))


@cache
def _variable_files(top: Path) -> dict[Path, Path | None]:
    """Return the variable files of a repository, each with the nearest module above it."""
    listings = dict(configuration_directories(top, lambda _: None))
    modules = set(filter(configuration_files, listings))
    files = {}
    for directory, names in sorted(listings.items()):
        module = next((path for path in (directory, *directory.parents) if path in modules), None)
        for name in sorted(names):
            if name.endswith((".tfvars", ".tfvars.json")):
                files[directory / name] = module
    return files


def _names_in(path: Path) -> list[str] | None:
    return Variables(path.parent, [f"-var-file={path}"]).files.get(path.resolve())
