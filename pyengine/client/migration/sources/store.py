"""The interface to another backend's files, and the mapping of those files to state names.

kl can import from any `StateSource`, and export to a `Store`. A *key* is a file's path in the
store, and a *location* is its full URL or absolute path.

Each Terraform workspace is a separate state in Kilolock, with the name ROOT@WORKSPACE.
"""

import posixpath
import re
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import Final, Protocol

import msgspec

from pyengine.client.terraform.backend import STATE_FILE
from pyengine.errors import KilolockError
from pyengine.settings.state_url import state_path
from pyengine.statefile import is_backend_record
from pyengine.text.textfile import decode_leniently

_LOCAL_WORKSPACE: Final = re.compile(r"(.*/|)terraform\.tfstate\.d/([^/]+)/terraform\.tfstate")
# A state name with a workspace, such as app@prod.
_WORKSPACE: Final = re.compile(r"(.*[^/])@(?!\.\.?\Z|default\Z)([^/@]+)")
_AZURE_WORKSPACE: Final = re.compile(r"(.*\.tfstate)env:([^/]+)")
_BACKUP: Final = re.compile(r"(.+?)(?:\.\d+)?\.backup")
# A suffix that people give to a backup, perhaps with a date or a number on either side.
_MANUAL_BACKUP: Final = re.compile(
    r"(?i)(.+?)(?:~|(?:[._-]\d[\dTZ:._-]*)?[._-](?:bak|bkp|backup|old|orig|save)[\dTZ:._-]*)"
)
# A date, or such a word with any remark after it. This counts only beside the original.
_REMARKED_BACKUP: Final = re.compile(
    r"(?i)(.+\.tfstate)[._-](?:bak|bkp|backup|old|orig|save|20\d\d(?:[._-]?\d\d){2}(?:T[\d:]+Z?)?)"
    r"(?:[._-][^/]*)?(?<!\.tflock)"
)
# The directories in which a .tfstate file is usually no root module's state.
CACHES: Final = frozenset({".terraform", ".terragrunt-cache", ".git"})
START_BYTES: Final = 65536  # of a file, to recognize a state
# The values of `Revision.hidden_history`.
FORBIDDEN_HISTORY: Final = "the credentials may not list earlier versions"
NO_HISTORY: Final = "the source does not list earlier versions"


class UnusableError(KilolockError):
    """A file or a revision cannot be imported, and another attempt would not change that."""

    def __init__(self, message: str) -> None:
        super().__init__("migration_failed", message)


class Presence(Enum):
    """What the listing of a store says about a file."""

    PRESENT = auto()
    DELETED = auto()  # the listing says so, as with a delete marker in S3
    UNLISTED = auto()  # only an earlier import knows it
    REFUSED = auto()  # the key is a prefix that the credentials may not list


@dataclass(frozen=True, slots=True)
class ListedFile:
    """A file in a store, and the name that its state would have without -prefix."""

    key: str
    name: str
    # The file counts as a state because of its name or an earlier import, whatever its content.
    is_known_state: bool = False
    # Why the file is ignored: "backup", "cache", "link", "unused" or "other". Empty if it is not.
    ignored_as: str = ""
    # Why it cannot be imported, if it is a state.
    problem: str = ""
    presence: Presence = Presence.PRESENT
    # The file has a lock that may be either Terraform's or a person's.
    may_be_locked: bool = False


@dataclass(frozen=True, slots=True)
class Revision:
    """One version of a file. `id` changes whenever the content does."""

    id: str
    written_at: datetime
    # Why the revisions before this one are not listed. Empty if they are.
    hidden_history: str = ""
    # In bytes, if the source lists it.
    size: int | None = None


class StateSource(Protocol):
    """A bucket, a service or a directory. Methods block, and raise KilolockError or OSError."""

    # Its own location, with any prefix, and without credentials.
    url: str

    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        """Yield every file, and an entry for each of the `origins` here whose file is gone."""
        ...

    def read_start(self, key: str) -> bytes:
        """Return the first `START_BYTES` of a file."""
        ...

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        """Return whether a file of `find` has this revision, without a download."""
        ...

    def listed_lock(self, key: str) -> str | None:
        """Return `lock`, from the listing of `find` if that shows it."""
        ...

    def listed_revisions(self, key: str) -> list[Revision]:
        """Return `revisions`, from the listing of `find` if that shows them."""
        ...

    def location(self, key: str) -> str:
        """Return the URL or absolute path of a key."""
        ...

    def lock(self, key: str) -> str | None:
        """Return the location or a description of Terraform's lock, if the key is locked."""
        ...

    def locked_at(self, key: str) -> datetime | None:
        """Return when Terraform took its lock, if the key is locked."""
        ...

    def is_current(self, key: str, revision_id: str) -> bool:
        """Return whether a file now has the content of this revision. Raises if it is gone."""
        ...

    def revisions(self, key: str) -> list[Revision]:
        """Return the versions of a key, oldest first; none if it is absent or deleted."""
        ...

    def read(self, key: str, revision: Revision) -> bytes:
        """Return the content of exactly this version."""
        ...


class Store(StateSource, Protocol):
    """A source that kl can also write to."""

    def keys_for(
        self, name: str, siblings: Sequence[ListedFile], origins: Mapping[str, str]
    ) -> list[str]:
        """Return the key for a state that has no file yet; several if it is ambiguous.

        `siblings` are the files of its other Terraform workspaces. `origins` has the location
        that each of its workspaces was imported from, with "" for the default workspace.
        """
        ...

    def write(self, key: str, document: bytes, replaces: Revision | None) -> None:
        """Write a file atomically. Fails if its current version is not `replaces`."""
        ...

    def repair(self, key: str, revision: Revision, *, dry_run: bool) -> bool:
        """Fix metadata for which Terraform would reject a file. Return whether any was wrong."""
        ...


def gone(location: str) -> KilolockError:
    """Return the error for a file that its source does not have."""
    return KilolockError("migration_failed", f"{location} does not exist")


def keys_below(root: str, prefix: str, origins: Collection[str]) -> set[str]:
    """Return the keys of the origins that are in the bucket at `root`, and have a prefix."""
    return {origin.removeprefix(root) for origin in origins if origin.startswith(root + prefix)}


def object_entries(
    names: Mapping[str, str], sizes: Mapping[str, int | None], imported: Container[str]
) -> Iterator[ListedFile]:
    """Yield the entries of a bucket.

    `names` has the state name of each listed or imported key. `sizes` has the listed keys, with
    None for a delete marker.
    """
    # Only these can have backups. Any other key that ends with .backup may be a backend's key.
    state_keys = {key for key, size in sizes.items() if size and key.endswith(".tfstate")}
    for key, name in sorted(names.items()):
        size = sizes.get(key)
        has_suffix = key.endswith(".tfstate") or _AZURE_WORKSPACE.fullmatch(key)
        if key in imported or (has_suffix and CACHES.isdisjoint(key.split("/"))):
            presence = Presence.PRESENT
            if size is None:
                presence = Presence.DELETED if key in sizes else Presence.UNLISTED
            yield ListedFile(key, name, is_known_state=True, presence=presence)
        elif size is None:
            continue
        elif is_backup(key, state_keys):
            yield ListedFile(key, name, ignored_as="backup")
        elif size == 0 or key.endswith(".tflock"):
            yield ListedFile(key, name, ignored_as="other")
        else:
            yield ListedFile(key, name)


def has_state_content(start: bytes) -> bool:
    """Return whether a file that begins like this is a state, even a truncated or obsolete one."""
    text = decode_leniently(start).lstrip().encode()
    if not text.startswith(b"{"):
        return False
    try:
        fields = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except (msgspec.DecodeError, ValueError, RecursionError):
        # The start of a large state is not valid JSON.
        return bool(re.search(rb'"(lineage|serial|encrypted_data|check_results)"\s*:', text))
    if is_backend_record(fields):
        return False
    return "encrypted_data" in fields or (
        "version" in fields and bool(fields.keys() & {"lineage", "serial"})
    )


def is_backup(key: str, keys: Container[str]) -> bool:
    """Return whether a key is the local backend's backup of one of `keys`."""
    match = _BACKUP.fullmatch(key)
    return match is not None and match[1] in keys


def has_backup_suffix(key: str, keys: Container[str]) -> bool:
    """Return whether a key looks like a backup that a person has made, such as app.tfstate.bak."""
    if (remarked := _REMARKED_BACKUP.fullmatch(key)) and remarked[1] in keys:
        return True
    match = _MANUAL_BACKUP.fullmatch(key)
    if match is None:
        return False
    # Without .tfstate, the suffix may be part of a name, as in the workspace prod-old.
    is_beside_original = match[1] in keys and key.endswith((".bak", ".orig", "~"))
    return match[1].endswith(".tfstate") or is_beside_original


def state_name(path: str, workspace: str = "") -> str:
    """Return `app` for app.tfstate and app/terraform.tfstate, or `app@prod` for a workspace."""
    if not workspace and (match := _LOCAL_WORKSPACE.fullmatch(path)):
        path = match[1] + STATE_FILE
        workspace = match[2]
    elif not workspace and (match := _AZURE_WORKSPACE.fullmatch(path)):
        path = match[1]
        workspace = match[2]
    directory, _, file = path.rpartition("/")
    stem = directory if file == STATE_FILE else path.removesuffix(".tfstate")
    # A key may have parts that a URL cannot.
    name = "/".join(part for part in stem.split("/") if part not in ("", ".", "..")) or "default"
    name = re.sub(r"[\x00-\x1f\x7f]", "_", name)
    return f"{name}@{workspace}" if workspace else name


def gcs_state_name(path: str) -> str:
    """Return `app` for app/default.tfstate, and `app@prod` for app/prod.tfstate."""
    directory, file = posixpath.split(path)
    workspace = file.removesuffix(".tfstate")
    return state_name(f"{directory}/{STATE_FILE}", "" if workspace == "default" else workspace)


def state_url(server: str, name: str) -> str:
    """Return the address of a state for the http backend."""
    return server + state_path(name)


def workspace_key(prefix: str, workspace: str, key: str) -> str:
    """Return the key at which the s3 backend keeps a workspace other than the default one."""
    return posixpath.normpath(f"{prefix}/{workspace}/{key}".lstrip("/"))


def split_name(name: str) -> tuple[str, str]:
    """Return the directory of a state, empty or with a final slash, and its workspace."""
    match = _WORKSPACE.fullmatch(name)
    directory, workspace = (match[1], match[2]) if match else (name, "")
    return "" if directory == "default" else f"{directory}/", workspace


def family_of(name: str) -> str:
    """Return the directory that the states of a root module's workspaces have in common.

    This undoes the underscore that `batch.full_name` adds: net/lock_ belongs with net/lock@prod.
    """
    return re.sub(r"\block_/\Z", "lock/", split_name(name)[0])
