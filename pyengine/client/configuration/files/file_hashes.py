"""Hash the files among the inputs of fingerprints, and remember which items read them."""

import os
from collections.abc import Iterable
from functools import cache
from hashlib import blake2b, file_digest
from pathlib import Path

from pyengine.client.configuration.files.file_reads import COMPUTED_PATH, File, Unknown
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.directory import stamp
from pyengine.client.configuration.syntax.expressions import (
    FILE_CALL,
    IMPURE_CALL,
    LOCATION,
    template_code,
)
from pyengine.client.configuration.values.file_sets import Listing
from pyengine.client.configuration.values.named_files import content_digest


class FileHashes:
    """The files that the fingerprints of one configuration have covered so far."""

    def __init__(self, root: Path) -> None:
        self._root, self._digest_of = root, cache(content_digest)
        # For each hashed file, its `stamp` at that time and the items that read it.
        self._files: dict[Path, tuple[object, set[Node]]] = {}
        self.read_by_function: set[Path] = set()
        # The items whose hashes lack a file for another reason than a function's computed path.
        self.with_other_gaps: set[Node] = set()
        # The hashed results of each item's calls of `fileset`.
        self._listings: dict[Node, list[Listing]] = {}

    def add(
        self, node: Node, reads: Iterable[File | Listing | Unknown], inputs: list[object]
    ) -> str | None:
        """Append the hashes of an item's files to `inputs`. Return why they may lack a file."""
        listings, gaps = [], []
        for read in reads:
            if isinstance(read, Unknown):
                gaps.append(f"{show(node)} {read.reason}")
                if read.reason != COMPUTED_PATH or not read.has_pattern:
                    self.with_other_gaps.add(node)
            elif isinstance(read, Listing):
                listings.append(read)
                paths = read.paths
                for path in paths:
                    self._watch(path, node)
                inputs.append((read.names, [self._digest_of(path) for path in paths]))
            elif read.function is None:  # only a provider may read it
                self._watch(read.path, node)
                name = os.path.relpath(read.path, self._root)
                inputs.append((os.fsencode(name), self._digest_of(read.path)))
            elif gap := self._add_content(node, read, inputs):
                gaps.append(gap)
                self.with_other_gaps.add(node)
        if listings:
            self._listings[node] = listings
        return next(iter(gaps), None)

    @property
    def paths(self) -> set[Path]:
        """Return the files that were read, or looked for."""
        return set(self._files)

    @property
    def patterns(self) -> set[Path]:
        """Return the absolute patterns of `fileset` that were searched."""
        listings = (listing for of_item in self._listings.values() for listing in of_item)
        return {listing.file_set.absolute_pattern for listing in listings}

    def read_by(self, nodes: set[Node]) -> set[Path]:
        """Return the files that some items read."""
        return {path for path, (_, users) in self._files.items() if not users.isdisjoint(nodes)}

    def users_of_written_files(self) -> set[Node]:
        """Return the items that read a file which was written or added since they were hashed."""
        users: set[Node] = set()
        for path, (stamp_when_hashed, nodes) in self._files.items():
            if stamp(path) != stamp_when_hashed:
                users.update(nodes)
        for node, listings in self._listings.items():
            if any(listing.is_outdated() for listing in listings):
                users.add(node)
        return users

    def _watch(self, path: Path, user: Node) -> None:
        _, users = self._files.setdefault(path, (stamp(path), set()))
        users.add(user)

    def _add_content(self, node: Node, file: File, inputs: list[object]) -> str | None:
        """Add a file that a function reads."""
        path = file.path
        try:
            self._watch(path, node)
            if not path.exists():
                inputs.append(None)
                return None
            if not path.is_file():
                return f"{show(node)} reads something that is not a regular file"
            digest, code = _read(file)
        except OSError:  # in `try(file(var.key), var.key)`, the error would quote a secret
            return f"{show(node)} reads a path that kl cannot open"
        inputs.append(digest)
        if file.function != "fileexists":
            self.read_by_function.add(path)
        if any(call.search(code) for call in (FILE_CALL, IMPURE_CALL, LOCATION)):
            return f"the template of {show(node)} reads files or the clock"
        return None


def _read(file: File) -> tuple[bytes, bytes]:
    """Return a file's hash, and its code if it is a template. Other files may exceed the memory."""
    if file.function == "fileexists":
        return blake2b().digest(), b""
    if file.function == "templatefile":
        content = file.path.read_bytes()
        return blake2b(content).digest(), template_code(content)
    with file.path.open("rb") as stream:
        return file_digest(stream, blake2b).digest(), b""
