"""Run `init` without the providers of which kl has a verified copy, and link those instead.

`init` hashes a provider several times, even if it is in the plugin cache. That takes longer than a
plan of a large provider's resources. But `init` skips a provider that TF_REATTACH_PROVIDERS names,
and keeps its entry in the lock file. So kl names each cached package whose hash the root's lock
file has, and then creates the link that `init` would have created. root_packages.py may turn that
into a copy.

For such a provider, `init` checks nothing, so this file checks the version constraints. It can do
that only after `init` has downloaded the modules. If they do not certainly allow the version, or if
`init` has changed the lock file, kl discards that attempt, and runs the usual `init`.

Every later command of Terraform still verifies the package, unless the relay serves it.

KL_LOG=info shows the linked providers, and why an attempt was discarded.
"""

import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.reporter import Reporter
from pyengine.client.roots.running.packages import put_link
from pyengine.client.roots.running.plugin_cache import CachedPackage, plugin_cache
from pyengine.client.roots.running.root_packages import providers_of, remove_broken_packages
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.client.terraform.relay.plugins import allows_version
from pyengine.client.terraform.releases import has_known_init
from pyengine.errors import KilolockError
from pyengine.provider.discovery import user_cache
from pyengine.provider.lockfile import LOCK_FILE, package_hash, read_lock_file

# Runs `init` with more environment variables. Raises KilolockError if it fails.
Init = Callable[[Mapping[str, str]], None]

_LOG: Final = logging.getLogger("kilolock.init")
# These flags have no effect on which package `init` selects, unlike -upgrade and -plugin-dir.
_HARMLESS_FLAGS: Final = (
    *("-backend-config", "-reconfigure", "-lock", "-lock-timeout", "-lockfile", "-get"),
    *("-input", "-no-color", "-compact-warnings", "-var", "-var-file"),
)
# `init` starts no provider, so it never connects to this address.
_NOWHERE: Final = {"Protocol": "grpc", "Addr": {"Network": "unix", "String": os.devnull}}


class _UncertainError(Exception):
    """The usual `init` might have another result than the one with links."""


def install_providers(
    reporter: Reporter,
    checkout: Checkout,
    binary: TerraformBinary,
    init: Init,
    user_flags: Sequence[str],
    *,
    explain: bool = False,
) -> None:
    """Run `init` in the binary's directory, which has the checkout's lock file or a copy of it.

    `user_flags` has the flags that `init` takes from the environment. With `explain`, a notice
    says if the binary's release prevents the links.
    """
    remove_broken_packages(binary)
    try:
        with plugin_cache(reporter, checkout, binary) as cache:
            if explain and cache.verified and not has_known_init(binary.release):
                reporter.notice(
                    f"{binary.release} is an untested release, so init verifies the cached"
                    " providers again, which is slower"
                )
            packages = _choose_packages(cache.verified, checkout, binary, user_flags)
            if packages:
                _init_with_links(packages, checkout, binary, init, cache.variables)
            else:
                init(cache.variables)
    except _UncertainError as exc:
        _LOG.info("running init again without links: %s", exc)
        # The first attempt's downloads are discarded. For a cached package, `init` would not add
        # the registry's checksums to the lock file.
        with plugin_cache(reporter, checkout, binary) as cache:
            init(cache.variables)


def _choose_packages(
    verified: Sequence[CachedPackage],
    checkout: Checkout,
    binary: TerraformBinary,
    user_flags: Sequence[str],
) -> list[CachedPackage]:
    """Return the packages to link, as far as that can be known before `init`."""
    if not verified or not has_known_init(binary.release):
        return []
    if terraform_flags.without(user_flags, *_HARMLESS_FLAGS):
        return []
    locked = set(map(without_default_host, read_lock_file(checkout.directory) or ()))
    if not checkout.providers.installable <= locked:  # init will change the lock file
        return []
    with suppress(KilolockError, OSError):  # init reports the problem itself
        if not (binary.has_development_providers or _may_have_test_modules(checkout.directory)):
            return [package for package in verified if _can_link(package, checkout, binary)]
    return []


def _may_have_test_modules(directory: Path) -> bool:
    """An attempt with links would be discarded for these, and download other providers twice."""
    files = [*directory.glob("*.t*test.*"), *directory.glob("tests/*.t*test.*")]
    return any(re.search(rb'\bmodule"?\s*[:{]', path.read_bytes()) for path in files)


def _can_link(package: CachedPackage, checkout: Checkout, binary: TerraformBinary) -> bool:
    """Return whether `init` would accept the package, and any copy that the root already has."""
    installed = providers_of(binary) / package.name
    return (
        package.platform == binary.platform
        and allows_version(checkout, package.source, package.version)
        and (not installed.exists() or package_hash(installed, user_cache()) == package.hash)
    )


def _init_with_links(
    packages: Sequence[CachedPackage],
    checkout: Checkout,
    binary: TerraformBinary,
    init: Init,
    variables: Mapping[str, str],
) -> None:
    """Raise _UncertainError if the usual `init` must run. The lock file is then as before."""
    attached = msgspec.json.encode({package.source: _NOWHERE for package in packages})
    with _keeping(binary.directory / LOCK_FILE):
        init({**variables, "TF_REATTACH_PROVIDERS": attached.decode()})
    try:
        _check_constraints(packages, checkout.directory, binary)
        for package in packages:
            if not (providers_of(binary) / package.name).exists():
                put_link(package.path, providers_of(binary), package.name)
    except (KilolockError, OSError) as exc:
        raise _UncertainError(exc) from exc
    _LOG.info("linked %s", ", ".join(package.source for package in packages))


@contextmanager
def _keeping(lock_file: Path) -> Iterator[None]:
    """Undo a change of the lock file, and raise _UncertainError after one.

    The changed file may lack the current `constraints` of the providers that `init` has skipped.
    """
    before = lock_file.read_bytes()
    try:
        yield
    finally:
        was_changed = lock_file.read_bytes() != before
        if was_changed:
            lock_file.write_bytes(before)
    if was_changed:
        raise _UncertainError(f"init changes {LOCK_FILE}")


def _check_constraints(
    packages: Sequence[CachedPackage], directory: Path, binary: TerraformBinary
) -> None:
    """Raise _UncertainError unless all modules, also the downloaded ones, allow the packages."""
    configuration = Configuration(directory, binary.data, tofu=binary.is_tofu)
    unread = configuration.installed.keys() - configuration.modules
    if any(key.startswith("test.") for key in unread):
        raise _UncertainError("kl does not read the modules of test files")
    for package in packages:
        if not allows_version(configuration, package.source, package.version):
            raise _UncertainError(f"a module may not allow {package.source} {package.version}")
