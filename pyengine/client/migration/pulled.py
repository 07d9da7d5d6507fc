"""Recognize the two ways in which the output of `terraform state pull` differs from the state.

- If the backend returns 404, the pull succeeds, and prints a *placeholder*.
- The pull writes its own release into the file. The server trusts the marks of 1.8 and later, so
  the secrets of a state that an older release wrote may then show. Nothing in the file proves that.
"""

import re
from pathlib import Path
from typing import Final

import msgspec

from pyengine.hcl.module_directory import configuration_files
from pyengine.settings.backend_block import read_backend

PLACEHOLDER: Final = (
    "it has no lineage and no resources, as terraform state pull prints it when the backend has no"
    " such state or hides it; check the address and the token, and pull again"
)
_LARGEST_PLACEHOLDER: Final = 4096  # bytes
_FIRST_WITH_MARKS: Final = (1, 8)
_RELEASE: Final = re.compile(rb'"terraform_version"\s*:\s*"(\d{1,4})\.(\d{1,4})')
# The built-in provider has no sensitive attributes.
_REAL_PROVIDER: Final = re.compile(rb'provider\[\\"(?!terraform\.io/builtin/)')


def is_placeholder(document: bytes) -> bool:
    """Return whether a document stands for no state. A destroyed state has a lineage."""
    if len(document) > _LARGEST_PLACEHOLDER:
        return False
    try:
        fields = msgspec.json.decode(document, type=dict[str, object])
    except (msgspec.DecodeError, RecursionError):
        return False
    contents = ("serial", "lineage", "resources", "outputs", "encrypted_data")
    return not any(map(fields.get, contents))


def may_be_restamped(origin: str, document: bytes) -> bool:
    """Return whether a file that is no local state may name a newer release than its writer."""
    if not origin.startswith("/"):
        return False
    release = _RELEASE.search(document)
    if not release or (int(release[1]), int(release[2])) < _FIRST_WITH_MARKS:
        return False
    return bool(_REAL_PROVIDER.search(document)) and not _is_local_state(Path(origin))


def _is_local_state(path: Path) -> bool:
    """Return whether a file is where the local backend of a root module keeps a workspace."""
    directory = path.parent
    if directory.parent.name == "terraform.tfstate.d":
        directory = directory.parent.parent
    try:
        sources = {file.name: file.read_bytes() for file in configuration_files(directory)}
    except OSError:
        return False
    kind, _ = read_backend(sources) or ("local", None)
    return path.name == "terraform.tfstate" and bool(sources) and kind == "local"
