"""Run `init` in a root module, unless the result of the last one is still valid.

After each `init`, kl writes a *stamp* into the data directory (usually .terraform): a digest of the
inputs of `init` and of the files that it wrote. While the stamp matches, and the recorded backend
is the root's own, the root needs no `init`.

kl never migrates a state here. It replaces another recorded backend only if the root's state exists
on the server. Otherwise the plan would create every object again.
"""

import fcntl
import hashlib
import os
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from pyengine.client.configuration.cutting.cut import values_of_requirements
from pyengine.client.configuration.cutting.shadow import ShadowTree
from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.unknown_files import find_unknown_files
from pyengine.client.configuration.syntax.addresses import enclosing
from pyengine.client.configuration.syntax.installed import (
    MANIFEST,
    InstalledModule,
    read_installed,
    write_installed,
)
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.missing_init import run_init
from pyengine.client.reporter import Reporter
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.environment import invalidate_shells
from pyengine.client.roots.running.provider_links import install_providers
from pyengine.client.roots.running.root_packages import (
    links_to_copy,
    runnable_packages,
    settle_links,
)
from pyengine.client.roots.skipping import pins
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.backend import RECORD, STATE_FILE
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.provider.lockfile import LOCK_FILE
from pyengine.settings.backend_block import initialized_backend


def initialize(
    reporter: Reporter,
    root: DiscoveredRoot,
    binary: TerraformBinary,
    flags: Sequence[str],
    *,
    exists: bool,
    explain: bool = False,
) -> None:
    """Leave the data directory initialized for the root's own state, or raise.

    `flags` has the -var, -var-file and -no-color flags. `exists` says whether the server has the
    state.
    """
    if (os.environ.get("TF_WORKSPACE") or "default") != "default":
        raise KilolockError(
            "invalid_configuration",
            "the http backend has no workspaces; unset TF_WORKSPACE, and select a root module with"
            " -root or -only",
        )
    _leave_other_state(reporter, root, binary, exists=exists)

    lock = _UsageLock(reporter, root)
    lock.take(fcntl.LOCK_SH)
    is_current = _read(_stamp_file(root)) == _init_digest(root, binary, flags)
    if not is_current or root.recorded_backend() is None or terraform_flags.init_upgrades():
        lock.take(fcntl.LOCK_EX)
        _initialize(reporter, root, binary, flags, explain=explain)
        lock.take(fcntl.LOCK_SH)


def install_without_backend(
    reporter: Reporter, binary: TerraformBinary, state: str, flags: Sequence[str]
) -> tuple[TerraformBinary, Path]:
    """Install the providers and modules of a root module whose backend kl must not contact.

    Even -backend=false loads a recorded backend, and writes the lock file. So `init` runs among
    links to the checkout, with a data directory of its own. Returns a binary that uses this data
    directory, and the directory that has the lock file.
    """
    # A directory's states are refreshed in parallel, and the list of modules has absolute paths.
    key = hashlib.sha256(os.fsencode(f"{binary.directory}/{state}")).hexdigest()[:16]
    data = binary.data / "kl" / f"mirror-{key}"
    private = replace(binary, variables=binary.variables | {"TF_DATA_DIR": str(data)})
    (data / MANIFEST).parent.mkdir(parents=True, exist_ok=True)
    if installed := _read(binary.data / MANIFEST):  # these modules need no second download
        (data / MANIFEST).write_bytes(installed)
    try:
        _init_among_links(reporter, private, flags)
    except KilolockError as exc:
        if not (binary.data / RECORD).exists():
            raise
        # The user's own init may have had a -plugin-dir, or credentials for a registry.
        reporter.notice(f"{exc.message}; using the providers and modules of the last init")
        return binary, binary.directory
    return private, data


def _init_among_links(reporter: Reporter, binary: TerraformBinary, flags: Sequence[str]) -> None:
    """Run `init -backend=false`, and keep the resulting lock file in the data directory."""
    reporter.notice(f"running {binary.name} init -backend=false")
    no_user_flags = {"TF_CLI_ARGS_init": "", "TF_WORKSPACE": "default"}
    with tempfile.TemporaryDirectory(prefix="kl-") as temporary:
        top = Path(temporary).resolve() / "root"
        links = ShadowTree(binary.directory, top, [LOCK_FILE, STATE_FILE]).root
        if locked := _read(binary.directory / LOCK_FILE):
            (links / LOCK_FILE).write_bytes(locked)
        among_links = replace(binary, directory=links)

        def init(variables: Mapping[str, str]) -> None:
            code, output = run_init(
                among_links, ["-backend=false", *flags], {**variables, **no_user_flags}
            )
            if code:  # standard output may be JSON
                reporter.error_output(output + b"\n")
                raise KilolockError("terraform_failed", f"{binary.name} init failed")

        install_providers(reporter, Checkout(binary.directory, flags), among_links, init, ())
        (binary.data / LOCK_FILE).write_bytes(_read(links / LOCK_FILE) or b"")


def forget(root: DiscoveredRoot) -> None:
    """Remove the stamp, so that `init` runs next time. That may fix a root that has failed."""
    _stamp_file(root).unlink(missing_ok=True)


class _UsageLock:
    """Keeps `init` out of a shared data directory until the processes that use it have ended."""

    def __init__(self, reporter: Reporter, root: DiscoveredRoot) -> None:
        self._reporter = reporter
        self._name = root.data
        # It is never closed, so the lock lasts until the process exits.
        self._descriptor: int | None = None
        if root.sharing:
            _stamp_file(root).parent.mkdir(parents=True, exist_ok=True)
            self._descriptor = os.open(_stamp_file(root).parent, os.O_RDONLY)

    def take(self, mode: int) -> None:
        if self._descriptor is not None:
            try:
                fcntl.flock(self._descriptor, mode | fcntl.LOCK_NB)
            except BlockingIOError:
                self._reporter.notice(f"waiting for another kl process that uses {self._name}")
                fcntl.flock(self._descriptor, mode)


def _leave_other_state(
    reporter: Reporter, root: DiscoveredRoot, binary: TerraformBinary, *, exists: bool
) -> None:
    """Deselect the earlier backend's workspace. Raises if its state may not be migrated yet."""
    selection = binary.data / "environment"
    workspace = os.fsdecode(_read(selection) or b"").strip() or "default"
    if not exists and (workspace != "default" or _has_other_backend(root, binary)):
        raise KilolockError(
            "invalid_configuration",
            f"{root.data} is initialized for another backend, and the state {root.address} does not"
            f" exist yet; migrate the state (see kl migrate from), or remove"
            f" {root.data} to start with an empty state",
        )
    if workspace != "default":
        reporter.notice(f"deselecting the workspace {workspace}, since the http backend has none")
        selection.unlink(missing_ok=True)


def _has_other_backend(root: DiscoveredRoot, binary: TerraformBinary) -> bool:
    """Return whether the recorded backend is neither the root's nor that of a sharing root."""
    if root.recorded_backend() is not None or not (binary.data / RECORD).exists():
        return False
    record = initialized_backend(root.directory, {"TF_DATA_DIR": root.data}) or {}
    return record.get("address") not in (root.url, *filter(None, root.sharing))


def _initialize(
    reporter: Reporter,
    root: DiscoveredRoot,
    binary: TerraformBinary,
    flags: Sequence[str],
    *,
    explain: bool,
) -> None:
    """Run `init`, check that it has recorded the root's state, and write the stamp."""
    reporter.notice(f"running {binary.name} init")
    forget(root)  # a failed init may leave anything behind
    had_lock_file = (root.directory / LOCK_FILE).exists()
    has_own_backend = root.recorded_backend() is not None
    reconfigure = ["-reconfigure", *root.backend_flags]
    if not has_own_backend:
        invalidate_shells(root)
    _forget_moved_modules(_checkout(root), binary.data)

    def init(variables: Mapping[str, str]) -> None:
        # Without -reconfigure, credentials from an earlier -backend-config stay.
        first_flags = flags if has_own_backend else [*flags, *reconfigure]
        code, output = run_init(binary, first_flags, variables)
        if code and has_own_backend and b"Backend configuration changed" in output:
            code, output = run_init(binary, [*flags, *reconfigure], variables)
        if code:
            reporter.output(output)
            raise KilolockError("terraform_failed", f"{binary.name} init failed")

    try:
        install_providers(
            reporter, _checkout(root), binary, init, terraform_flags.of_init(), explain=explain
        )
    finally:  # after a failure, the user is likely to try a plain `init`
        settle_links(reporter, binary)

    if root.recorded_backend() is None:
        raise KilolockError(
            "invalid_configuration",
            f"{binary.name} init chose another address instead of the state {root.address};"
            " check TF_CLI_ARGS_init",
        )
    if not had_lock_file and (root.directory / LOCK_FILE).exists():
        reporter.notice(
            f"init created {LOCK_FILE}, perhaps only for this platform; before you commit it, run:"
            f" {binary.name} providers lock"
        )
    _stamp_file(root).write_bytes(_init_digest(root, binary, flags))


def _forget_moved_modules(checkout: Checkout, data: Path) -> None:
    """Remove the local modules whose directory has changed from Terraform's modules.json.

    If a symbolic link to a module has a new target, `init` would keep the old one. The other
    entries stay, or `init` would upgrade every module that is not pinned.
    """
    installed = read_installed(data)
    moved = {module.key for module in installed if _has_moved(module, checkout)}
    if moved:
        write_installed(
            data, [module for module in installed if moved.isdisjoint(enclosing(module.key))]
        )


def _has_moved(old: InstalledModule, checkout: Checkout) -> bool:
    new = checkout.installed.get(old.key)
    if new is None or not new.dir:  # it is removed or downloaded, which init handles itself
        return False
    return (checkout.directory / old.dir).resolve() != (checkout.directory / new.dir).resolve()


def _stamp_file(root: DiscoveredRoot) -> Path:
    """Return the file that describes the root's last `init`."""
    suffix = f"-{root.table_name}" if root.sharing else ""
    return root.directory / root.data / "kl" / f"initialized{suffix}"


def _init_digest(root: DiscoveredRoot, binary: TerraformBinary, flags: Sequence[str]) -> bytes:
    """Hash the inputs of `init`, which may be secret, and the files that it writes."""
    checkout = _checkout(root)
    data = binary.data
    init_flags = terraform_flags.of_init()
    # A backend block or a module source can use variables.
    variables = sorted(Variables(root.directory, [*init_flags, *flags]).texts.items())
    backend_files = [
        root.directory / name for name in terraform_flags.values(init_flags, "-backend-config")
    ]
    block_digests = []
    for node in checkout.nodes("module", "required", "terraform"):
        block_digests += [item.digest for item in checkout.items(node)]
    # A requirement can be computed, and a symbol library can import another.
    computed = values_of_requirements(checkout, checkout.nodes("required"))
    for node in sorted(checkout.closure(computed)):
        block_digests += [item.digest for item in checkout.items(node)]
    libraries = sorted(find_unknown_files(checkout))

    written_files = (root.directory / LOCK_FILE, data / RECORD, data / MANIFEST)
    installed = (data, runnable_packages(binary), links_to_copy(binary))
    modules = (checkout.installed, list(pins.downloads(checkout, checkout.variables)))
    facts = (binary.release, modules, block_digests, sorted(checkout.providers.installable))
    contents = [_read(path) for path in (*written_files, *backend_files, *libraries)]
    return hashlib.sha256(
        repr((facts, init_flags, variables, contents, installed)).encode()
    ).digest()


def _checkout(root: DiscoveredRoot) -> Checkout:
    assert root.checkout is not None
    return root.checkout


def _read(path: Path) -> bytes | None:
    # A KEY=VALUE of -backend-config may be too long for a file name.
    return path.read_bytes() if os.path.isfile(path) else None  # noqa: PTH113
