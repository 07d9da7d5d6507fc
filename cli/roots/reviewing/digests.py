"""Hash the inputs of a root module for a review file.

The inputs are its configuration, local modules, variable files and [[root]] table. A job often
writes a variable file itself, so not every assignment in one is hashed:

- Ephemeral variables may differ between plan and apply, and undeclared ones have no effect.
- With -values, a digest would confirm a guessed secret, because the review shows the other
  variables. So only the name of a secret counts, and whether it is empty. An apply that has lost
  the secret still stops.
"""

import hashlib
import os
import re
from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec import Struct

from cli.configuration.addresses import Node
from cli.configuration.checkout import Checkout
from cli.roots.files import VariableFiles, files_digest, short_digests
from cli.roots.root import DiscoveredRoot

# Many configurations do not mark such a variable, because the provider marks its argument.
_SECRET_NAME: Final = re.compile(
    r"(?i)(password|passwd|passphrase|(\b|_)(pass|pwd?)|secret|token|credential|connection_string"
    r"|(api|access|private|secret)_?key)s?$"
)
_EMPTY: Final = re.compile(rb'(json |[\w-]+\s*=)\s*(""|null|\{\s*\}|\[\s*\])\s*')


class RootDigest(Struct, frozen=True):
    """The digests of a root's inputs."""

    # The digest of all inputs, which decides whether the root differs from the reviewed one.
    whole: str
    # A short digest of each file, only to name the files that differ.
    files: dict[str, str]


def digest_of(root: DiscoveredRoot, *, hide_secrets: bool) -> RootDigest:
    """Return the digests for a new review."""
    if root.checkout is None:
        return RootDigest("", {})
    files = _hash_assignments(root.checkout, hide_secrets=hide_secrets)
    return _hash_inputs(root, root.checkout, files)


def possible_digests(root: DiscoveredRoot, checkout: Checkout | None) -> Iterator[RootDigest]:
    """Yield what a review of this checkout would have: with -values, without, or by an older kl."""
    if checkout is None:
        yield RootDigest("", {})
        return
    yield _hash_inputs(root, checkout, _hash_assignments(checkout, hide_secrets=True))
    yield _hash_inputs(root, checkout, _hash_assignments(checkout, hide_secrets=False))
    yield _hash_inputs(root, checkout, _whole_bound_files(checkout))  # release 0.9.2
    yield _hash_inputs(root, checkout, checkout.variables.file_digests)  # earlier releases


def _hash_inputs(root: DiscoveredRoot, checkout: Checkout, files: VariableFiles) -> RootDigest:
    variables = [flag for flag in root.flags if flag.startswith("-var=")]
    after = [os.path.relpath(path, root.directory) for path in root.after]
    table = b"\0".join(map(os.fsencode, [*variables, "", *after]))
    whole = hashlib.sha256(files_digest(checkout, files) + table).hexdigest()
    return RootDigest(whole, short_digests(checkout, files))


def _hash_assignments(checkout: Checkout, *, hide_secrets: bool) -> VariableFiles:
    """Hash the bound assignments of each variable file that has any."""
    files = []
    for label, digest in checkout.variables.file_digests:
        assignments = checkout.variables.assignments.get(digest)
        if assignments is None:  # kl cannot parse it
            files.append((label, digest))
            continue

        bound = []
        for name, text in assignments:
            if _is_bound(checkout, name):
                is_hidden = hide_secrets and _is_secret(checkout, name, text)
                bound.append((name, None if is_hidden else text))
        if bound:
            files.append((label, hashlib.sha256(msgspec.msgpack.encode(bound)).digest()))
    return files


def _whole_bound_files(checkout: Checkout) -> VariableFiles:
    """Return the digests of whole files, except those that set only unbound variables."""
    files = []
    for label, digest in checkout.variables.file_digests:
        names = [name for name, _ in checkout.variables.assignments.get(digest, ())]
        if not names or any(_is_bound(checkout, name) for name in names):
            files.append((label, digest))
    return files


def _is_bound(checkout: Checkout, name: str) -> bool:
    if checkout.unreadable:  # that file may declare or override the variable
        return True
    variable = Node("", f"var.{name}")
    return variable in checkout and checkout.fact(variable, "ephemeral") != "true"


def _is_secret(checkout: Checkout, name: str, text: bytes) -> bool:
    if _EMPTY.fullmatch(text):
        return False
    variable = Node("", f"var.{name}")
    if variable in checkout and checkout.fact(variable, "sensitive") == "true":
        return True
    # A switch such as `manage_master_password = true` is no secret.
    return bool(_SECRET_NAME.search(name)) and (b'"' in text or b"<<" in text)
