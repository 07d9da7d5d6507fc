"""Hash the bytes of a root module's files.

The digest tells whether a root was edited since its last empty plan (inputs.py), or since
its review (reviewing/digests.py). Paths are relative, so checkouts in different places agree.

It leaves out the lock file, downloaded modules, and the files that functions such as `templatefile`
read. inputs.py accounts for those separately.
"""

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.declarations import TABLE_VARIABLES
from pyengine.client.configuration.files.tree import configuration_directories
from pyengine.client.configuration.files.unknown_files import find_unknown_files
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.hcl.module_directory import configuration_files

# The name and the digest of each variable file, in Terraform's order.
VariableFiles = list[tuple[bytes, bytes]]


def files_digest(checkout: Checkout, variables: VariableFiles | None = None) -> bytes:
    """Hash the configuration, the local modules and the variable files. Lock files are left out."""
    found = _files_by_directory(checkout)
    if variables is None:
        variables = checkout.variables.file_digests
    encoded = msgspec.msgpack.encode([sorted(found.items()), variables])
    return hashlib.sha256(encoded).digest()


def short_digests(checkout: Checkout, variables: VariableFiles) -> dict[str, str]:
    """Return a digest of each file of a review, long enough to name those that differ."""
    files: list[tuple[bytes, bytes | None]] = list(variables)
    for directory, inside in _files_by_directory(checkout).items():
        files += [(os.fsencode(directory) + b"/" + name, digest) for name, digest in inside]

    digests = {}
    for path, digest in files:
        # kl generates this file from a [[root]] table, so its name would mean nothing to the user.
        if path != TABLE_VARIABLES.encode():
            shown_path = os.path.normpath(path).decode(errors="replace")
            digests[shown_path] = (digest or b"").hex()[:8]
    return digests


def _files_by_directory(checkout: Checkout) -> dict[str, list[tuple[bytes, bytes | None]]]:
    """Return the names and digests of the files of the root, its tests and its local modules.

    The files that unknown blocks may read count, too.
    """
    found = {"tests": list(_files_in(checkout.directory / "tests", {}))}
    for module in checkout.modules:
        if module not in checkout.remote:
            directory = checkout.module(module)
            parsed = {file.name: file.digest for file in directory.files}
            found[f"./{checkout.module_path(module)}"] = list(_files_in(directory.path, parsed))

    # If kl could not locate a module, any directory of the repository may be that module.
    if checkout.problem:
        top = repository_of(checkout.directory) or checkout.directory
        for path, _ in configuration_directories(top, lambda _: None):
            if files := list(_files_in(path, {})):
                found[os.path.relpath(path, checkout.directory)] = files

    for path in sorted(find_unknown_files(checkout)):
        name = os.path.relpath(path.parent, checkout.directory.resolve())
        found.setdefault(f"./{name}", []).append((os.fsencode(path.name), content_digest(path)))
    return found


def _files_in(directory: Path, parsed: dict[str, bytes]) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the name and digest of each file that Terraform or OpenTofu would read.

    Test files count, because `init` reads them. `parsed` has the digests that are already known.
    """
    if not directory.is_dir():
        return
    for path in sorted(configuration_files(directory, tests=True)):
        yield os.fsencode(path.name), parsed.get(path.name) or content_digest(path)
