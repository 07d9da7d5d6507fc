"""Find the root modules below a directory. This is the first step of `-recursive`.

A directory is a root if it has a `backend "http"` block for Kilolock. .kl.toml can add two kinds of
*tables*: one that names a directory declares a root there, with its address and variables, and one
with a pattern adds variables to every root that it matches.

A root that cannot be planned is kept with an error, so that the others still run. A directory that
looks like a root module but does not use Kilolock is *uncovered*, and is only reported.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pyengine.client.configuration.files.checkout import Checkout, Directories
from pyengine.client.configuration.files.declarations import (
    by_directory,
    read_tables,
    variable_flags,
)
from pyengine.client.configuration.files.tree import (
    LOCAL_CALL,
    PROVIDER,
    configuration_directories,
    configuration_text,
)
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.migration.sources.kinds import names_mirrored_state
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform.backend import ADDRESSES
from pyengine.settings.backend_block import BACKEND_HINT
from pyengine.settings.project_file import PROJECT_FILE, DeclaredRoot
from pyengine.settings.state_url import StateUrl, lock_address, names_state
from pyengine.settings.values import invalid


class Discovery:
    """The root modules below one directory."""

    def __init__(self, top: Path, flags: Sequence[str], scratch: Path) -> None:
        """Find the roots without a server or Terraform. Raises `invalid_configuration`.

        `top` must be an absolute path without symbolic links. The -var and -var-file in `flags`
        apply to every root. Generated variable files go into `scratch`, an empty private directory
        that must last as long as the roots.
        """
        self._top, self._flags, self._scratch = top, flags, scratch
        # The roots share this cache, so that a common module is parsed once.
        self._parsed: Directories = {}
        # The directories that some configuration calls as a module, relative to `top`.
        self._called_modules: set[str] = set()
        self.roots: list[DiscoveredRoot] = []
        # The other directories that may be root modules, each with the reason.
        self.uncovered: dict[str, str] = {}
        # Those of them whose states may be mirrored.
        self.unswitched: list[DiscoveredRoot] = []

        directories = dict(configuration_directories(top, self._note_unlistable))
        self._tables = read_tables(top, directories)
        declared = by_directory(top, self._tables)
        for directory in sorted(directories.keys() | declared.keys()):
            self._visit(directory, directories.get(directory, []), declared.get(directory, []))
        self.roots = _refuse_shared_data(self.roots)

        # A child module needs no backend, so it is not worth a warning.
        for name in self._called_modules:
            if self.uncovered.get(name) == "no backend":
                del self.uncovered[name]

        for table in self._tables:
            # Otherwise the intended roots would be planned with the defaults of their variables.
            if table.pattern and not self._matches_root(table):
                raise invalid(
                    f"{table.file}: the pattern {table.pattern} matches no root module; * stands"
                    " for one level of directories, and ** for any number"
                )

    def _matches_root(self, table: DeclaredRoot) -> bool:
        """Return whether a pattern matches a root, even outside this run or on another backend."""
        if any(table.matches(root.directory) for root in self.roots):
            return True
        for directory, _ in configuration_directories(table.file.parent.resolve(), lambda _: None):
            if table.matches(directory) and Checkout(directory, (), self._parsed).backend():
                return True
        return False

    def _note_unlistable(self, error: OSError) -> None:
        self.uncovered[os.path.relpath(error.filename, self._top)] = (
            "the directory cannot be listed"
        )

    def _visit(self, directory: Path, files: list[str], tables: list[DeclaredRoot]) -> None:
        """Add the roots of a directory, or note why it is uncovered."""
        name = directory.relative_to(self._top).as_posix()
        text = configuration_text(directory) if files else b""
        for source in LOCAL_CALL.findall(text):
            self._called_modules.add(os.path.relpath(directory / os.fsdecode(source), self._top))

        # Even with a table, a unit would be planned without its inputs.
        if "terragrunt.hcl" in files or "terragrunt.hcl.json" in files:
            self.uncovered[name] = "a Terragrunt unit"
        elif tables:
            for table in tables:
                self._add(_declared_root(name, table, tables), table)
        elif BACKEND_HINT.search(text):
            self._add(DiscoveredRoot(name, directory), None)
        elif text:
            looks_like_child_module = "modules" in name.split("/") and not PROVIDER.search(text)
            if not looks_like_child_module:
                self.uncovered[name] = "no backend"

    def _add(self, root: DiscoveredRoot, table: DeclaredRoot | None) -> None:
        """Add a root with its address or an error, unless its state is not in Kilolock."""
        patterns = [
            declaration for declaration in self._tables if declaration.matches(root.directory)
        ]
        flags: list[str] = []
        try:
            for declaration in filter(None, (*patterns, table)):
                flags += variable_flags(declaration, root.directory, self._parsed, self._scratch)
            checkout = Checkout(root.directory, [*flags, *self._flags], self._parsed)
            kind, block_arguments = checkout.backend() or (None, {})
        except OSError as exc:
            self.roots.append(replace(root, error=f"cannot read {exc.filename}: {exc.strerror}"))
            return
        root = replace(root, flags=flags, checkout=checkout)

        error = _find_unreadable_backend(checkout)
        if not error and (reason := _find_other_backend(kind, block_arguments, table)):
            # A table without an address may give variables to a workspace of a mirrored state.
            is_unswitched = names_mirrored_state(kind) and not (table and table.address)
            if is_unswitched:
                self.unswitched.append(replace(root, workspace=_workspace_of(table)))
            if is_unswitched or not table:
                self.uncovered[root.name] = reason
                return
            error = f'{PROJECT_FILE} declares it, but it has no backend "http" block'

        if error:
            self.roots.append(replace(root, error=error))
        else:
            declared_url = table.address if table else None
            self.roots.append(_with_addresses(root, block_arguments, declared_url))

        for module in checkout.installed.values():  # a source may be computed
            self._called_modules.add(os.path.relpath(root.directory / module.dir, self._top))


def _declared_root(name: str, table: DeclaredRoot, tables: list[DeclaredRoot]) -> DiscoveredRoot:
    """Return the root that `table` declares. `tables` has all tables of the directory `name`."""

    def data_of(declaration: DeclaredRoot) -> str:
        # path.module of a downloaded module begins with the data directory, and a new value could
        # change the plan. So the only root of a directory keeps Terraform's default.
        default = ".terraform" if len(tables) == 1 else f".terraform/kl/roots/{declaration.name}"
        return declaration.data_dir or default

    others = [other for other in tables if other is not table]
    return DiscoveredRoot(
        name=f"{name}:{table.name}" if table.name else name,
        directory=table.directory,
        data=data_of(table),
        sharing=[other.address for other in others if data_of(other) == data_of(table)],
        after=[Path(os.path.normpath(table.file.parent / other)) for other in table.after],
        table_name=table.name,
    )


def _workspace_of(table: DeclaredRoot | None) -> str | None:
    """Return the Terraform workspace that a table stands for in a directory with an old backend."""
    if table is None:
        return None
    return table.name or "default"


def _find_unreadable_backend(checkout: Checkout) -> str | None:
    """Return an error if a file that may have the backend block cannot be parsed."""
    own = checkout.module("")
    for file in own.files:
        if file.bad_line and BACKEND_HINT.search(own.sources[file.name]):
            return f"{file.name}:{file.bad_line} cannot be read, so its backend is unknown"
    return None


def _find_other_backend(
    kind: str | None, block_arguments: Mapping[str, Any], table: DeclaredRoot | None
) -> str | None:
    """Describe a backend that is not Kilolock, or return None if it may be Kilolock."""
    if kind != "http":
        return f"backend {kind}" if kind else "no backend"
    url = block_arguments.get("address")
    # That variable never gives a root its address, but it shows where an empty block leads.
    url = url or os.environ.get(ADDRESSES["address"])
    if not table and isinstance(url, str) and url and not names_state(url):
        return "an http backend that is not Kilolock"
    return None


def _with_addresses(
    root: DiscoveredRoot, block_arguments: Mapping[str, Any], declared_url: str | None
) -> DiscoveredRoot:
    """Return the root with its backend arguments, and with an error if they are invalid.

    `declared_url`, from the root's table, replaces the addresses in the backend block.
    """
    url = declared_url or block_arguments.get("address")
    if error := _find_address_error(root, block_arguments, url):
        return replace(root, error=error)
    assert isinstance(url, str)
    address = StateUrl.read(url)

    locks = ("lock_address", "unlock_address")
    overrides = {"address": url} if declared_url else {}
    # No root inherits TF_HTTP_LOCK_ADDRESS, which names one state. But it shows that the user wants
    # locking, so each root gets lock addresses for its own state.
    wants_locks = bool(os.environ.get("TF_HTTP_LOCK_ADDRESS"))
    for name in locks:
        if declared_url or (wants_locks and not block_arguments.get(name)):
            example_url = block_arguments.get(name) or os.environ.get(ADDRESSES[name])
            overrides[name] = lock_address(url, str(example_url))

    known = {
        name: value for name, value in block_arguments.items() if value is not UNKNOWN and value
    }
    backend = known | overrides
    for name in locks:
        if not error and name in backend and StateUrl.of_lock(backend[name]) != address:
            error = f"its {name} names a different server, state or slice than its address"
    return replace(root, address=address, backend=backend, overrides=overrides, error=error)


def _find_address_error(
    root: DiscoveredRoot, block_arguments: Mapping[str, Any], url: object
) -> str | None:
    if root.sharing and any(name in block_arguments for name in ADDRESSES):
        return (
            f"several [[root]] tables share the data_dir {root.data}, so each needs an address, and"
            " the backend block must have no addresses"
        )
    if not url or not isinstance(url, str):
        return (
            "its address is unknown; set address in the backend block, or in a [[root]] table of"
            f" {PROJECT_FILE}. TF_HTTP_ADDRESS is ignored, because all root modules would share it"
        )
    if StateUrl.parse(url) is None:
        return "its address is invalid; use http(s)://HOST/v1/states/NAME, without white space"
    return None


def _refuse_shared_data(roots: Sequence[DiscoveredRoot]) -> list[DiscoveredRoot]:
    """Return the roots, with an error for those whose data directories are linked to each other.

    One root's `init` would give the other its backend address.
    """
    first_user: dict[str, DiscoveredRoot] = {}
    errors = {}
    for root in roots:
        other = first_user.setdefault(os.path.realpath(root.directory / root.data), root)
        if (other.directory, other.data) != (root.directory, root.data):
            for failing, partner in ((root, other), (other, root)):
                errors[failing] = (
                    f"it shares its data directory {failing.data} with {partner.name};"
                    " remove the link"
                )
    return [replace(root, error=errors.get(root, root.error)) for root in roots]
