"""Share the plugin cache between root modules, so that each provider is downloaded once.

For a package that the lock file does not list, Terraform either overwrites the cached copy, which
another root may be running, or trusts it, although it may be incomplete. So `init` gets a private
cache with links to the packages that are known to be intact. The shared cache gains packages, and
only a corrupt one is replaced.

A package is intact if it can run, and has a hash from the lock file. For a cached package, `init`
records only this platform's hash, so a root with a lock file gets no other package from the cache.
In a root without one, a package needs a *stamp* instead of the hash: an empty file in kl's own
cache, which kl writes after it has added or checked that copy.
"""

import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import platformdirs

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.reporter import Reporter
from pyengine.client.roots.running.packages import (
    is_runnable,
    list_packages,
    put_copy,
    put_link,
)
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.provider.cli_config import find_plugin_cache
from pyengine.provider.discovery import user_cache
from pyengine.provider.lockfile import (
    LockedProvider,
    package_hash,
    package_stamp,
    read_lock_file,
    write_cache_file,
)
from pyengine.provider.platforms import choose_platform
from pyengine.provider.turns import taking_turns

_MOST_STAMPS: Final = 1000


@dataclass(frozen=True)
class CachedPackage:
    """A provider in the shared cache."""

    source: str
    version: str
    platform: str
    path: Path
    # In the lock file's format.
    hash: str

    @property
    def name(self) -> Path:
        """Return the package's relative path."""
        return Path(self.source, self.version, self.platform)


@dataclass(frozen=True)
class PrivateCache:
    """The cache of one `init`."""

    # The environment variables that make `init` use it.
    variables: dict[str, str]
    # The packages whose version and hash are in the root's lock file.
    verified: list[CachedPackage]


@contextmanager
def plugin_cache(
    reporter: Reporter, checkout: Checkout, binary: TerraformBinary
) -> Iterator[PrivateCache]:
    """Yield the cache for an `init` that runs inside the `with` block.

    Afterwards its downloads are shared. A failed `init` must raise, because they may be incomplete.
    """
    needed = checkout.providers.installable
    locked = read_lock_file(checkout.directory)
    configured = find_plugin_cache(os.environ, str(Path.home()), tofu=binary.is_tofu)
    shared = checkout.directory / (configured or _kl_cache() / "plugins")
    private = private_cache_of(binary)
    shutil.rmtree(private, ignore_errors=True)
    private.mkdir(parents=True)

    with ExitStack() as lock:
        lock.enter_context(taking_turns(shared, mode=0o777))  # other users may share the cache
        cached = list_packages(shared)
        platform = choose_platform((name.name for name in cached), checkout.directory)
        runnable = {name for name in cached if name.name == platform and is_runnable(shared, name)}
        pins = {Path(source, pin.version, platform): pin for source, pin in (locked or {}).items()}
        verified = _verify(shared, {name: pins[name] for name in runnable & pins.keys()})
        if locked is None:
            linked = {name for name in runnable if _has_stamp(shared / name)}
        else:
            linked = {package.name for package in verified}
        for name in linked:
            (private / name).parent.mkdir(parents=True)
            (private / name).symlink_to(shared / name)

        # Other roots wait for the lock only if this one may download a package that they could use.
        has_all_packages = pins.keys() <= linked and len(pins) >= len(needed)
        modules_may_need_more = not pins and bool(checkout.remote)
        if has_all_packages and not modules_may_need_more:
            lock.close()

        variables = {
            "TF_PLUGIN_CACHE_DIR": str(private),
            "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1",
        }
        yield PrivateCache(variables, verified)
        for name in list_packages(private) - linked:
            with suppress(OSError):  # the root keeps its own copy
                _share(reporter, private, shared, name)


def private_cache_of(binary: TerraformBinary) -> Path:
    """Return the directory of the cache that a root's `init` gets."""
    return binary.data / "kl/plugins"


def _verify(shared: Path, pins: Mapping[Path, LockedProvider]) -> list[CachedPackage]:
    """Return those of some cached packages that have a hash from their entry in the lock file."""
    verified = []
    for name, pin in pins.items():
        digest = _hash_of(shared / name) if pin.hashes else None
        if digest and digest in pin.hashes:
            source = name.parents[1].as_posix()
            verified.append(CachedPackage(source, pin.version, name.name, shared / name, digest))
            _write_stamp(shared / name)
    return verified


def _share(reporter: Reporter, private: Path, shared: Path, name: Path) -> None:
    """Add a package that `init` has just installed to the shared cache, or check the copy there."""
    installed, cached = private / name, shared / name
    if not is_runnable(private, name):
        return

    if not os.path.lexists(cached):
        _put(installed, shared, name)
    elif not _is_same_package(private, shared, name):
        if is_runnable(shared, name) and _has_stamp(cached):
            # This is another build of the same version, and other roots may be running it.
            reporter.notice(f"not using {cached}, which differs from what init has installed")
            return
        try:
            _put(installed, shared, name)
        except OSError as exc:
            reporter.notice(f"cannot replace the corrupt {cached}: {exc}; remove it")
            return
        reporter.notice(f"replaced the corrupt {cached}")

    _write_stamp(cached)
    # The cache may be on a file system that runs no programs.
    if not installed.is_symlink() and is_runnable(shared, name):
        put_link(cached, private, name)


def _is_same_package(private: Path, shared: Path, name: Path) -> bool:
    if not is_runnable(shared, name):
        return False
    return _hash_of(shared / name) == package_hash(private / name, user_cache())


def _put(installed: Path, shared: Path, name: Path) -> None:
    if installed.is_symlink():  # to an unpacked mirror
        put_link(installed.resolve(), shared, name)
    else:
        put_copy(installed, shared, name)


def _hash_of(package: Path) -> str | None:
    """Return None for a package with a file that cannot be read."""
    try:
        return package_hash(package, user_cache())
    except OSError:
        return None


def _has_stamp(package: Path) -> bool:
    return os.access(_stamp_file(package), os.F_OK)


def _write_stamp(package: Path) -> None:
    if not _has_stamp(package):
        write_cache_file(_stamp_file(package), b"", _MOST_STAMPS)


def _stamp_file(package: Path) -> Path:
    return _kl_cache() / "intact" / package_stamp(package)


def _kl_cache() -> Path:
    return platformdirs.user_cache_path("kilolock", appauthor=False)
