"""Share the plugin cache between root modules, so that each provider is downloaded once.

For a package that the lock file does not list, Terraform either overwrites the cached copy, which
another root may be running, or trusts it, although it may be incomplete. So `init` gets a private
cache with links to the packages that are known to be intact. The shared cache only gains packages.

A package is intact if it has a hash from the lock file. Without such a hash, it needs a *stamp*: an
empty file in kl's own cache, which kl writes after it has added or checked that copy.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import platformdirs

from pyengine._workflows.configuration.checkout import Checkout
from pyengine._workflows.reporter import Reporter
from pyengine._workflows.terraform.binary import TerraformBinary
from pyengine.provider._platforms import choose_platform
from pyengine.provider._turns import taking_turns
from pyengine.provider.cli_config import find_plugin_cache
from pyengine.provider.discovery import user_cache
from pyengine.provider.lockfile import package_hash, package_stamp, read_lock_file, write_cache_file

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
    locked = read_lock_file(checkout.directory) or {}
    kl_cache = platformdirs.user_cache_path("kilolock", appauthor=False)
    configured = find_plugin_cache(os.environ, str(Path.home()), tofu=binary.is_tofu)
    shared = checkout.directory / (configured or kl_cache / "plugins")
    private = binary.data / "kl/plugins"
    shutil.rmtree(private, ignore_errors=True)
    private.mkdir(parents=True)

    with ExitStack() as lock:
        lock.enter_context(taking_turns(shared, mode=0o777))  # other users may share the cache
        linked, verified = set(), []
        cached = _packages(shared)
        platform = choose_platform((name.name for name in cached), checkout.directory)
        for name in cached:
            if name.name != platform:
                continue
            source, version = name.parents[1].as_posix(), name.parent.name
            pin = locked.get(source)
            if pin and pin.hashes and pin.version == version:
                digest = package_hash(shared / name, user_cache())
                is_intact = digest in pin.hashes
                if is_intact:
                    verified.append(CachedPackage(source, version, platform, shared / name, digest))
            else:
                is_intact = os.access(kl_cache / "intact" / package_stamp(shared / name), os.F_OK)
            if is_intact:
                (private / name).parent.mkdir(parents=True)
                (private / name).symlink_to(shared / name)
                linked.add(name)

        # Other roots wait for the lock only if this one may download a package that they could use.
        pinned = {Path(source, pin.version, platform) for source, pin in locked.items()}
        has_all_packages = pinned <= linked and len(pinned) >= len(needed)
        modules_may_need_more = not pinned and bool(checkout.remote)
        if has_all_packages and not modules_may_need_more:
            lock.close()

        variables = {
            "TF_PLUGIN_CACHE_DIR": str(private),
            "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1",
        }
        yield PrivateCache(variables, verified)
        for name in _packages(private) - linked:
            with suppress(OSError):  # the root keeps its own copy
                _share(reporter, private / name, shared / name, kl_cache)


def _packages(cache: Path) -> set[Path]:
    """Return the packages of all platforms, each as HOST/NAMESPACE/TYPE/VERSION/PLATFORM."""
    found = cache.glob("[!.]*/*/*/*/*") if os.access(cache, os.R_OK) else ()
    return {path.relative_to(cache) for path in found if path.is_dir()}


def _share(reporter: Reporter, installed: Path, cached: Path, kl_cache: Path) -> None:
    """Add a package that `init` has just installed to the shared cache, or check the copy there."""
    cached.parent.mkdir(parents=True, exist_ok=True)
    if cached.exists():
        if package_hash(cached, user_cache()) != package_hash(installed, user_cache()):
            reporter.notice(f"{cached} differs from the provider that init installed; remove it")
            return
    elif installed.is_symlink():  # to an unpacked mirror
        cached.symlink_to(installed.resolve())
    else:
        # The rename is atomic, so no other process sees half a package.
        with tempfile.TemporaryDirectory(prefix=".kl-", dir=cached.parents[4]) as staging:
            shutil.copytree(installed, Path(staging, "package")).rename(cached)

    write_cache_file(kl_cache / "intact" / package_stamp(cached), b"", _MOST_STAMPS)
    if not installed.is_symlink():
        shutil.rmtree(installed)
        installed.symlink_to(cached)
