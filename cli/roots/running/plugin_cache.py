"""One plugin cache for all root modules, so that each provider is downloaded once.

Terraform's cache allows one writer at a time. Terraform uses a cached package only if the lock file
has its `h1:` checksum, and otherwise downloads it over the copy that another root may be running.
"""

import fcntl
import hashlib
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import platformdirs

from cli.configuration.checkout import Checkout
from pyengine.provider.discovery import os_arch
from pyengine.provider.lockfile import (
    LOCK_FILE,
    LockedProvider,
    package_hash,
    read_lock_file,
    write_cache_file,
)

_MOST_ADDITIONS: Final = 1000


@contextmanager
def plugin_cache(checkout: Checkout, data: Path) -> Iterator[dict[str, str]]:
    """Yield the variables for `init`, which runs inside the block."""
    directory = checkout.directory
    needed = checkout.providers.installable
    if not (needed or checkout.remote or (directory / LOCK_FILE).exists()):
        yield {}
        return
    own = platformdirs.user_cache_path("kilolock", appauthor=False)
    cache = Path(os.environ.get("TF_PLUGIN_CACHE_DIR") or own / "plugins")
    for each in (own, cache):
        each.mkdir(parents=True, exist_ok=True)
    with (own / "plugins.lock").open("wb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        locked = _complete_lock_file(directory, own)
        packages = {cache / source / pin.version / os_arch(): pin for source, pin in locked.items()}
        cached = {path: pin.hashes for path, pin in packages.items() if path.is_dir()}
        if any(hashes and package_hash(path, own) not in hashes for path, hashes in cached.items()):
            cache = data / "kl" / "plugins"
            cache.mkdir(parents=True, exist_ok=True)
        elif len(cached) == len(packages) >= max(len(needed), 1):
            fcntl.flock(file, fcntl.LOCK_SH)
        # Without the second variable, a root that has no lock file downloads its providers again.
        yield {
            "TF_PLUGIN_CACHE_DIR": str(cache),
            "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1",
        }
        for source, pin in (read_lock_file(directory) or {}).items():
            before = locked.get(source, pin)
            if before.version == pin.version and before.hashes and before.hashes < pin.hashes:
                added = " ".join(pin.hashes - before.hashes).encode()
                write_cache_file(_additions(own, source, before), added, _MOST_ADDITIONS)


def _complete_lock_file(directory: Path, own: Path) -> dict[str, LockedProvider]:
    """Add the checksums that `init` has added to the same entry in another root.

    A lock file from another platform lacks this platform's checksum. Terraform has verified that
    download against the entry, and would make the same edit here after downloading it again.
    """
    path = directory / LOCK_FILE
    for source, pin in (read_lock_file(directory) or {}).items():
        known = _additions(own, source, pin)
        if known.is_file() and "-lockfile" not in os.environ.get("TF_CLI_ARGS_init", ""):  # noqa: SIM112
            hashes = sorted(pin.hashes.union(known.read_text("ascii").split()))
            lines = "".join(f'    "{each}",\n' for each in hashes)
            entry = rf'(?m)^(provider "{re.escape(source)}" \{{[^}}]*?hashes = \[\n)[^]]*(?=  \])'
            path.write_text(re.sub(entry, rf"\g<1>{lines}", path.read_text("utf-8")), "utf-8")
    return read_lock_file(directory) or {}


def _additions(own: Path, source: str, pin: LockedProvider) -> Path:
    key = repr((source, pin.version, sorted(pin.hashes), os_arch()))
    return own / "checksums" / hashlib.sha256(key.encode()).hexdigest()
