"""Keep a root's .terraform/providers in a condition in which plain Terraform can use it.

kl's `init` links each provider to a cache. Since 1.15.4, Terraform refuses to unpack a provider
over a link, so a later `init` without that cache would fail. Each link therefore becomes a copy,
except in two cases:

- Terraform would make the same link, to the user's own plugin cache or to an unpacked mirror.
- This is a CI job. No person uses a job's directory afterwards, and its disk is small.
"""

import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from pyengine.client.invocation import is_ci_job
from pyengine.client.reporter import Reporter
from pyengine.client.roots.running.packages import (
    is_runnable,
    list_packages,
    put_copy,
    put_link,
)
from pyengine.client.roots.running.plugin_cache import private_cache_of
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.provider.cli_config import read_cli_config
from pyengine.provider.lockfile import LockedProvider, read_lock_file
from pyengine.provider.platforms import choose_platform


def providers_of(binary: TerraformBinary) -> Path:
    """Return the directory in which `init` installs the root's providers."""
    return binary.data / "providers"


def runnable_packages(binary: TerraformBinary) -> list[Path]:
    """Return the names of the root's packages that can run."""
    providers = providers_of(binary)
    return sorted(name for name in list_packages(providers) if is_runnable(providers, name))


def remove_broken_packages(binary: TerraformBinary) -> None:
    """Remove the packages that cannot run. `init` would keep those whose checksum matches."""
    providers = providers_of(binary)
    if providers.is_symlink():  # the packages are someone else's
        return
    names = list_packages(providers)
    platform = choose_platform((name.name for name in names), binary.directory)
    for name in names:
        if name.name != platform or is_runnable(providers, name):
            continue
        if (providers / name).is_symlink():
            (providers / name).unlink()
        else:
            shutil.rmtree(providers / name, ignore_errors=True)


def links_to_copy(binary: TerraformBinary) -> list[Path]:
    """Return the names of the root's packages that are links, and must become copies."""
    providers = providers_of(binary)
    links = [name for name in runnable_packages(binary) if (providers / name).is_symlink()]
    if not links or is_ci_job(os.environ):
        return []
    sources = _linked_by_terraform(binary)
    return [
        name
        for name in links
        if (providers / name).resolve() not in [(source / name).resolve() for source in sources]
    ]


def settle_links(reporter: Reporter, binary: TerraformBinary) -> None:
    """After an `init`, copy the packages that need it, and let no link use the private cache."""
    providers, private = providers_of(binary), private_cache_of(binary).resolve()
    to_copy = links_to_copy(binary)
    locked = read_lock_file(binary.directory) or {}
    for name in runnable_packages(binary):
        link = providers / name
        if not link.is_symlink():
            continue
        target = link.resolve()
        try:
            if target.is_relative_to(private):  # the shared cache has not taken this download
                put_copy(target, providers, name)
                shutil.rmtree(target)
            elif name in to_copy and _is_superseded(name, locked):
                link.unlink()
            elif name in to_copy:
                put_copy(target, providers, name)
            elif link.readlink() != target:
                put_link(target, providers, name)
        except OSError as exc:  # the link still works for a plan
            reporter.notice(
                f"cannot copy the provider {name.parents[1]}: {exc}; if {binary.name} init fails"
                f" here, remove {providers}"
            )


def _is_superseded(name: Path, locked: Mapping[str, LockedProvider]) -> bool:
    """Return whether the lock file pins another version of a package's provider."""
    pin = locked.get(name.parents[1].as_posix())
    return pin is not None and pin.version != name.parent.name


def _linked_by_terraform(binary: TerraformBinary) -> list[Path]:
    """Return the plugin caches and the filesystem mirrors that are configured or implied."""
    try:
        configured = read_cli_config(os.environ, str(Path.home())).directories
    except KilolockError:  # a copy is always right
        configured = ()
    implied = ("terraform.d/plugins", str(Path.home() / ".terraform.d/plugins"))
    directories = (os.environ.get("TF_PLUGIN_CACHE_DIR"), *configured, *implied)
    return [binary.directory / directory for directory in directories if directory]
