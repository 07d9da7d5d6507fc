"""Read the states that Terraform's azurerm backend keeps in an Azure Storage container.

`store.Source` documents the public methods. The default workspace is the blob KEY, and any other is
KEYenv:WORKSPACE. A lock is a lease on that blob.

Terraform also writes each lock into the blob's metadata, so every plan gives the blob a new ETag,
and two more versions. A revision is therefore identified by the MD5 of its content, and consecutive
versions or snapshots with the same content are one revision.
"""

import logging
import os
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby, pairwise
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from azure.core import MatchConditions
from azure.core.exceptions import AzureError, HttpResponseError
from azure.identity import ClientSecretCredential, DefaultAzureCredential
from azure.storage.blob import BlobProperties, ContainerClient

from pyengine.client.migration.sources.store import (
    START_BYTES,
    ListedFile,
    Revision,
    UnusableError,
    gone,
    keys_below,
    object_entries,
    state_name,
)
from pyengine.errors import KilolockError
from pyengine.settings.values import invalid

# Credentials go only to Azure's own hosts, and to an emulator on this machine.
_AZURE_HOST: Final = re.compile(
    r"(\w+)\.(\w+\.)?blob\."
    r"(core\.(windows\.net|usgovcloudapi\.net|chinacloudapi\.cn)|storage\.azure\.net)"
)
# The SDK's default is its newest service version, which reaches some accounts only months later.
_SERVICE_VERSION: Final = "2021-12-02"
_LOOPBACK: Final = ("127.0.0.1", "localhost", "::1")
_WORKSPACE: Final = re.compile(r"(.*[^/])env:([^/]+)")
_UNREADABLE: Final = (
    "AuthorizationPermissionMismatch",
    "BlobArchived",
    "BlobBeingRehydrated",
    "BlobUsesCustomerSpecifiedEncryption",
)
# How the detail of AuthenticationFailed says that the dates of a SAS token do not include now.
_OUTSIDE_VALIDITY: Final = re.compile(r"time frame|expiry", re.IGNORECASE)
# The listings of history. An account with a hierarchical namespace may refuse either kind.
_HISTORY_KINDS: Final = (["versions", "snapshots", "metadata"], ["snapshots", "metadata"])


@contextmanager
def _as_migration_error() -> Iterator[None]:
    try:
        yield
    except (AzureError, ValueError) as exc:
        # Later lines may quote the signature of a SAS token, and so may the query of a URL.
        message = re.sub(r"\?\S+", "", str(exc).partition("\n")[0])
        if remedy := _remedy(exc):
            message = f"{message.rstrip('.')}. {remedy}"
        if getattr(exc, "error_code", None) in _UNREADABLE:
            raise UnusableError(message) from None
        raise KilolockError("migration_failed", f"Azure Storage: {message}") from None


def _remedy(error: Exception) -> str | None:
    """Return the cause of a usual refusal, and what to do about it."""
    code = getattr(error, "error_code", None)
    if code in ("AuthorizationPermissionMismatch", "AuthorizationResourceTypeMismatch"):
        return (
            "Assign the role Storage Blob Data Reader, which Contributor and Owner do not include,"
            " or use a SAS token that may read and list the container"
        )
    if code == "AuthenticationFailed" and _OUTSIDE_VALIDITY.search(str(error)):
        return (
            "The SAS token has expired, or is not valid yet. Replace it in the URL, ARM_SAS_TOKEN,"
            " AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING"
        )
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class _BlobRevision(Revision):
    """A revision, with the blob, version or snapshot to download for it."""

    etag: str
    version_id: str | None
    snapshot: str | None


class AzureContainer:
    """A `StateSource` at https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX."""

    @_as_migration_error()
    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        path = unquote(parts.path).strip("/")
        service = f"{parts.scheme}://{parts.netloc.lower()}"
        account = ""
        if parts.hostname in _LOOPBACK and "@" not in parts.netloc:
            account, _, path = path.partition("/")
            service += f"/{account}"
        elif parts.scheme == "https" and (host := _AZURE_HOST.fullmatch(parts.netloc.lower())):
            account = host[1]
        container, _, prefix = path.partition("/")
        if not account or not container:
            raise invalid("an Azure URL must be https://ACCOUNT.blob.core.windows.net/CONTAINER")

        credential = parts.query or _account_credential(account)
        if not credential and parts.hostname in _LOOPBACK:
            raise invalid("an emulator needs a SAS token, or its key in AZURE_STORAGE_KEY")
        logging.getLogger("azure").addHandler(logging.NullHandler())  # warnings may quote a URL
        self._client = ContainerClient(
            service,
            container,
            credential or _identity(),
            api_version=_SERVICE_VERSION,
            initial_backoff=1,
            increment_base=2,
        )
        self._root = f"{service}/{container}/"
        self._prefix = f"{prefix}/" if prefix else ""
        self.url = self.location(prefix).rstrip("/")
        # The current revision and the lock of each blob, as `find` has listed them.
        self._listed: dict[str, str] = {}
        self._locks: dict[str, str | None] = {}

    @_as_migration_error()
    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        sizes = {}
        for blob in self._client.list_blobs(self._prefix or None):
            self._listed[blob.name] = _revision_id(blob)
            self._locks[blob.name] = _lock_of(blob)
            sizes[blob.name] = blob.size
        imported = keys_below(self._root, self._prefix, origins)
        names = {key: self._name(key) for key in sizes.keys() | imported}
        return object_entries(names, sizes, imported)

    @_as_migration_error()
    def read_start(self, key: str) -> bytes:
        return bytes(self._client.download_blob(key, 0, START_BYTES).readall())

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        return self._listed.get(key) == revision_id

    def listed_lock(self, key: str) -> str | None:
        return self._locks.get(key)

    def listed_revisions(self, key: str) -> list[Revision]:
        return self.revisions(key)

    def location(self, key: str) -> str:
        return self._root + key

    @_as_migration_error()
    def lock(self, key: str) -> str | None:
        return _lock_of(self._client.get_blob_client(key).get_blob_properties())

    @_as_migration_error()
    def locked_at(self, key: str) -> datetime | None:
        blob = self._client.get_blob_client(key).get_blob_properties()
        # Terraform has modified the blob when it wrote the lock into its metadata.
        return blob.last_modified if _lock_of(blob) else None

    @_as_migration_error()
    def is_current(self, key: str, revision_id: str) -> bool:
        blobs = self._list_key(key, None)  # only a listing has the ETag as the import saw it
        if not blobs:
            raise gone(self.location(key))
        return _revision_id(blobs[0]) == revision_id

    @_as_migration_error()
    def revisions(self, key: str) -> list[Revision]:
        blobs = self._list_history(key)
        # The IDs of snapshots and versions are times in one format.
        blobs.sort(key=lambda blob: (_is_current(blob), blob.snapshot or blob.version_id or ""))
        if not blobs or not _is_current(blobs[-1]):
            return []
        for previous, blob in pairwise(blobs):
            if _precedes_write(previous):
                blob.last_modified = datetime.fromisoformat(str(previous.snapshot))
        # The first lock creates an empty blob, which is no version of the state.
        blobs = [blob for blob in blobs if blob.size or _is_current(blob)]

        revisions: list[Revision] = []
        for revision_id, group in groupby(blobs, _revision_id):
            equal = list(group)
            newest = equal[-1]  # the least likely to be archived
            revisions.append(
                _BlobRevision(
                    revision_id,
                    equal[0].last_modified,
                    size=newest.size,
                    etag=newest.etag,
                    version_id=None if newest.snapshot else newest.version_id,
                    snapshot=newest.snapshot,
                )
            )
        return revisions

    @_as_migration_error()
    def read(self, key: str, revision: Revision) -> bytes:
        assert isinstance(revision, _BlobRevision)
        options: dict[str, Any] = {}
        if revision.version_id:
            options = {"version_id": revision.version_id}
        elif not revision.snapshot:
            options = {"etag": revision.etag, "match_condition": MatchConditions.IfNotModified}
        blob = self._client.get_blob_client(key, revision.snapshot)
        return bytes(blob.download_blob(**options).readall())

    def _list_history(self, key: str) -> list[BlobProperties]:
        for kinds in _HISTORY_KINDS:
            try:
                return self._list_key(key, kinds)
            except HttpResponseError as exc:
                if exc.status_code not in (400, 409):
                    raise
        return self._list_key(key, None)

    def _list_key(self, key: str, kinds: list[str] | None) -> list[BlobProperties]:
        return [blob for blob in self._client.list_blobs(key, include=kinds) if blob.name == key]

    def _name(self, key: str) -> str:
        path = key.removeprefix(self._prefix)
        match = _WORKSPACE.fullmatch(path)
        return state_name(match[1], match[2]) if match else state_name(path)


def _is_current(blob: BlobProperties) -> bool:
    """Return whether an item of a listing is the blob itself. Without versioning, it has no ID."""
    return not blob.snapshot and bool(blob.is_current_version or not blob.version_id)


def _precedes_write(blob: BlobProperties) -> bool:
    """Return whether this is a snapshot that Terraform took under its lock, just before a write.

    Its time is the date of the next content, whose own Last-Modified every later lock resets.
    """
    return bool(blob.snapshot) and "terraformlockid" in map(str.lower, blob.metadata or {})


def _revision_id(blob: BlobProperties) -> str:
    """Return the MD5, or the ETag of a blob that another program has uploaded in blocks."""
    digest = blob.content_settings.content_md5
    return str(digest.hex() if digest else blob.etag)


def _lock_of(blob: BlobProperties) -> str | None:
    return "a lease on the blob" if blob.lease.status == "locked" else None


def _account_credential(account: str) -> str | dict[str, str] | None:
    """Return the key or SAS token in the variables of Terraform or of the Azure CLI."""
    env = os.environ
    connection = dict(re.findall(r"(\w+)=([^;]*)", env.get("AZURE_STORAGE_CONNECTION_STRING", "")))
    if connection.get("AccountName", account) != account:
        connection = {}
    key = env.get("ARM_ACCESS_KEY") or env.get("AZURE_STORAGE_KEY") or connection.get("AccountKey")
    if key:
        return {"account_name": account, "account_key": key}
    token = env.get("ARM_SAS_TOKEN") or env.get("AZURE_STORAGE_SAS_TOKEN")
    return token or connection.get("SharedAccessSignature")


def _identity() -> ClientSecretCredential | DefaultAzureCredential:
    """Return the service principal in Terraform's variables, or else Azure's default identity."""
    names = ("ARM_TENANT_ID", "ARM_CLIENT_ID", "ARM_CLIENT_SECRET")
    principal = [os.environ.get(name, "") for name in names]
    return ClientSecretCredential(*principal) if all(principal) else DefaultAzureCredential()
