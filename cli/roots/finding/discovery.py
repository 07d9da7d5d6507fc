"""Find the root modules below a directory, from their backend blocks and from .kl.toml."""

import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from cli.configuration.checkout import Checkout, Directories
from cli.configuration.declarations import read_tables, variable_flags
from cli.configuration.evaluation import UNKNOWN
from cli.roots.root import ADDRESS_ARGUMENTS, DiscoveredRoot
from pyengine.errors import KilolockError
from pyengine.module_directory import configuration_files
from pyengine.settings.project_file import PROJECT_FILE, DeclaredRoot
from pyengine.state_url import StateUrl

_BACKEND: Final = re.compile(rb'\b(?:backend|cloud)\b"?\s*(?:["{:/]|http\b)')
_PROVIDER: Final = re.compile(rb'(?m)^\s*"?provider"?\s*(?:"[\w-]+"\s*\{|:\s*[{[])')
_LOCAL_SOURCE: Final = re.compile(rb'\bsource"?\s*[=:]\s*"(\.\.?/[^"\0]*)"')


class _NotCoveredError(Exception):
    """A directory's state is not in Kilolock."""


@dataclass
class Discovery:
    """uncovered: the directories that may be root modules, each with the reason."""

    roots: list[DiscoveredRoot] = field(default_factory=list)
    uncovered: dict[str, str] = field(default_factory=dict)


def configuration_directories(
    top: Path, on_error: Callable[[OSError], None]
) -> Iterator[tuple[Path, list[str]]]:
    """Yield each directory with the names of its files. Hidden and linked ones are left out."""
    for directory, below, names in os.walk(top, onerror=on_error):
        below[:] = sorted(name for name in below if name[0] != "." and name != "node_modules")
        yield Path(directory), names


def discover(top: Path, flags: Sequence[str], scratch: Path) -> Discovery:
    """Find the roots without a server or Terraform. Raises `invalid_configuration`.

    top: an absolute path without links. flags: -var and -var-file for every root. scratch: an
    empty private directory for variable files, which must last as long as the roots.
    """
    found, called = Discovery(), set[str]()

    def name_unlisted(error: OSError) -> None:
        found.uncovered[os.path.relpath(error.filename, top)] = "the directory cannot be listed"

    directories = dict(configuration_directories(top, name_unlisted))
    every_table = read_tables(top, directories)
    declared = _by_directory(top, every_table)
    shared: Directories = {}
    for directory in sorted(directories.keys() | declared.keys()):
        name, names = directory.relative_to(top).as_posix(), directories.get(directory, [])
        text = _configuration_text(directory) if names else b""
        sources = map(os.fsdecode, _LOCAL_SOURCE.findall(text))
        called.update(os.path.relpath(directory / source, top) for source in sources)
        tables = declared.get(directory, [])
        if not tables and "terragrunt.hcl" in names:
            found.uncovered[name] = "a Terragrunt unit"
        elif tables or _BACKEND.search(text):
            patterns = [table for table in every_table if table.matches(directory)]
            for table in list[DeclaredRoot | None](tables) or [None]:
                root = _new_root(name, directory, table, tables)
                try:
                    found.roots.append(_read_backend(root, table, patterns, flags, shared, scratch))
                except _NotCoveredError as reason:
                    found.uncovered[name] = str(reason)
        elif text and (_PROVIDER.search(text) or "modules" not in name.split("/")):
            found.uncovered[name] = "no backend"
    found.roots = _refuse_shared_data(found.roots)
    for checkout in filter(None, (root.checkout for root in found.roots)):  # computed sources
        paths = (checkout.directory / module.dir for module in checkout.installed.values())
        called.update(os.path.relpath(path, top) for path in paths)
    modules = {name for name in called if found.uncovered.get(name) == "no backend"}
    found.uncovered = {name: why for name, why in found.uncovered.items() if name not in modules}
    return found


def _refuse_shared_data(roots: Sequence[DiscoveredRoot]) -> list[DiscoveredRoot]:
    """Through a link, one root's `init` would give another its backend address."""
    first: dict[str, DiscoveredRoot] = {}
    errors = {}
    for root in roots:
        other = first.setdefault(os.path.realpath(root.directory / root.data), root)
        if (other.directory, other.data) != (root.directory, root.data):
            for one, two in ((root, other), (other, root)):
                errors[one] = (
                    f"it shares its data directory {one.data} with {two.name}; remove the link"
                )
    return [replace(root, error=errors.get(root, root.error)) for root in roots]


def _by_directory(top: Path, every_table: Sequence[DeclaredRoot]) -> dict[Path, list[DeclaredRoot]]:
    found = defaultdict(list)
    for table in every_table:
        if not table.pattern and table.directory.is_relative_to(top):
            found[table.directory].append(table)
    for directory, tables in found.items():
        # Their data directories must differ on any file system.
        names = {table.name.lower() for table in tables}
        if len(tables) > 1 and ("" in names or len(names) < len(tables)):
            raise KilolockError(
                "invalid_configuration",
                f"{tables[-1].file}: give each [[root]] of {directory} a different name",
            )
    return found


def _configuration_text(directory: Path) -> bytes:
    files = configuration_files(directory)
    return b"\n".join(file.read_bytes() for file in files if file.is_file())


def _new_root(
    name: str, directory: Path, table: DeclaredRoot | None, tables: Sequence[DeclaredRoot]
) -> DiscoveredRoot:
    if table is None:
        return DiscoveredRoot(name, directory)

    def data_of(each: DeclaredRoot) -> str:
        # path.module of a downloaded module begins with it, so one state keeps the usual one.
        default = ".terraform" if len(tables) == 1 else f".terraform/kl/roots/{each.name}"
        return each.data_dir or default

    return DiscoveredRoot(
        f"{name}:{table.name}" if table.name else name,
        directory,
        data_of(table),
        [each.address for each in tables if each is not table and data_of(each) == data_of(table)],
        after=[Path(os.path.normpath(table.file.parent / other)) for other in table.after],
    )


def _read_backend(
    root: DiscoveredRoot,
    table: DeclaredRoot | None,
    patterns: Sequence[DeclaredRoot],
    flags: Sequence[str],
    shared: Directories,
    scratch: Path,
) -> DiscoveredRoot:
    """Return the root with its address, or with an error. Raises _NotCoveredError."""
    try:
        for each in filter(None, (*patterns, table)):
            root.flags.extend(variable_flags(each, root.directory, shared, scratch))
        checkout = Checkout(root.directory, [*root.flags, *flags], shared)
        kind, written = checkout.backend() or (None, {})
    except OSError as exc:
        return replace(root, error=f"cannot read {exc.filename}: {exc.strerror}")
    root, own = replace(root, checkout=checkout), checkout.module("")
    for file in own.files:
        if file.bad_line and _BACKEND.search(own.sources[file.name]):
            place = f"{file.name}:{file.bad_line}"
            return replace(root, error=f"{place} cannot be read, so its backend is unknown")
    if table and kind != "http":
        return replace(
            root, error=f'{PROJECT_FILE} declares it, but it has no backend "http" block'
        )
    if kind != "http":
        raise _NotCoveredError(f"backend {kind}" if kind else "no backend")
    url = written.get("address")
    if not table and isinstance(url, str) and url and "/v1/states/" not in url:
        raise _NotCoveredError("an http backend that is not Kilolock")
    if root.sharing and any(name in written for name in ADDRESS_ARGUMENTS):
        return replace(
            root,
            error=f"several [[root]] tables share the data_dir {root.data}, so each needs an"
            " address, and the backend block must have no addresses",
        )
    return _with_addresses(root, written, table.address if table else None)


def _with_addresses(
    root: DiscoveredRoot, written: Mapping[str, Any], declared: str | None
) -> DiscoveredRoot:
    """Return the root with the backend's arguments, and with an error if they are invalid."""
    url = declared or written.get("address")
    if not url or not isinstance(url, str):
        return replace(
            root,
            error="its address is unknown; set address in the backend block, or in a [[root]] table"
            f" of {PROJECT_FILE}. TF_HTTP_ADDRESS is ignored, because all root modules would share"
            " it",
        )
    address = StateUrl.parse(url)
    if address is None:
        return replace(
            root,
            error="its address is invalid; use http(s)://HOST/v1/states/NAME, without white space",
        )
    overrides = {"address": url} if declared else {}
    # TF_HTTP_LOCK_ADDRESS is not passed on, but the user wants locks.
    wants_locks = bool(os.environ.get("TF_HTTP_LOCK_ADDRESS"))
    for name in ADDRESS_ARGUMENTS[1:]:
        if declared or (wants_locks and not written.get(name)):
            model = written.get(name) or os.environ.get(f"TF_HTTP_{name.upper()}")
            overrides[name] = _lock_address(url, str(model))
    backend = {k: v for k, v in written.items() if v is not UNKNOWN and v} | overrides
    root = replace(root, address=address, backend=backend, overrides=overrides)
    for name in ADDRESS_ARGUMENTS[1:]:
        if name in backend and StateUrl.of_lock(backend[name]) != address:
            return replace(
                root, error=f"its {name} names a different server, state or slice than its address"
            )
    return root


def _lock_address(url: str, model: str) -> str:
    """Return a state's lock address in the form of another, which suits the backend's methods."""
    if "/v1/state-unlock/" in model:
        return url.replace("/v1/states/", "/v1/state-unlock/", 1)
    path, mark, query = url.partition("?")
    return f"{path}/lock{mark}{query}" if model.partition("?")[0].endswith("/lock") else url
