"""Hash the bytes of a root module's files, by relative path, so that any checkout agrees."""

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec

from cli.configuration.checkout import Checkout
from cli.configuration.data_files import repository_of
from cli.configuration.named_files import content_digest
from cli.configuration.tree import configuration_directories
from pyengine.module_directory import configuration_files


def files_digest(checkout: Checkout) -> bytes:
    """Hash the configuration, the local modules and the variable files. Lock files are left out."""
    found = {"tests": list(_files_in(checkout.directory / "tests", {}))}
    for module in checkout.modules:
        if module not in checkout.remote:
            directory = checkout.module(module)
            parsed = {file.name: file.digest for file in directory.files}
            found[f"./{checkout.module_path(module)}"] = list(_files_in(directory.path, parsed))
    if checkout.problem:  # any directory may be one of its modules
        top = repository_of(checkout.directory) or checkout.directory
        for path, _ in configuration_directories(top, lambda _: None):
            if files := list(_files_in(path, {})):
                found[os.path.relpath(path, checkout.directory)] = files
    encoded = msgspec.msgpack.encode([sorted(found.items()), checkout.variables.file_digests])
    return hashlib.sha256(encoded).digest()


def _files_in(directory: Path, parsed: dict[str, bytes]) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the files of either binary. `init` also reads test files, here and in `tests`."""
    for path in sorted(configuration_files(directory, tests=True)) if directory.is_dir() else ():
        yield os.fsencode(path.name), parsed.get(path.name) or content_digest(path)
