"""Identify the release of each downloaded module, for a review file.

A commit pins the scripts and templates of a local module, but nothing pins those of a download. A
*package* is all that one source has downloaded, of which the module may be a subdirectory. A plan
can write into it, so its release is taken from what a plan does not change:

1. For a module from a registry, its version.
2. For a git clone, the tree of its commit. Equal files are the same release, whatever the history.
3. For any other package, such as an archive, the files that were not written after `init`.
"""

import hashlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

from pyengine.client import git
from pyengine.client.configuration.files.checkout import LOCAL_SOURCE
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.installed import MANIFEST, InstalledModule
from pyengine.client.roots.reviewing.digests import called_modules, keyed_hash
from pyengine.client.roots.skipping.pins import clones_of


def release_digests(configuration: Configuration, key: bytes) -> dict[str, str]:
    """Return a digest of the release of each downloaded module or library, by its address."""
    digests = {}
    libraries = [each.key for each in configuration.libraries()]
    for name in filter(None, [*called_modules(configuration), *libraries]):
        module = configuration.installed[name]
        # Terraform links to a module with an absolute path, which is as good as a local one.
        is_link = (configuration.data / "modules" / name).is_symlink()
        if not LOCAL_SOURCE.match(module.source) and not is_link:
            address = show(Node(name))
            release = _release_of(configuration, module)
            digests[address] = keyed_hash(key, "release", address, *release)[:32]
    return digests


def _release_of(configuration: Configuration, module: InstalledModule) -> list[str]:
    if module.version:
        return [module.version]
    for clone in clones_of(configuration, module.source):
        if tree := git.tree_in(clone):
            return [tree]
    installed_at = (configuration.data / MANIFEST).stat().st_mtime
    return sorted(_installed_files(configuration.data / "modules" / module.key, installed_at))


def _installed_files(package: Path, installed_at: float) -> Iterator[str]:
    """Yield the digest and the name of each file. An archive may date its files in the future."""
    now = time.time()
    for directory, subdirectories, names in os.walk(package):
        subdirectories[:] = set(subdirectories) - {".git", ".hg"}
        for path in (Path(directory, name) for name in names):
            if path.is_file() and not installed_at < path.stat().st_mtime <= now:
                with path.open("rb") as file:
                    digest = hashlib.file_digest(file, "sha256").hexdigest()
                yield f"{digest} {os.fsencode(path.relative_to(package)).hex()}"
