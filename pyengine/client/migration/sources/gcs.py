"""Read the states that Terraform's gcs backend keeps in a Google Cloud Storage bucket.

`store.Source` documents the public methods. Each workspace is the object PREFIX/WORKSPACE.tfstate,
and its lock is the object PREFIX/WORKSPACE.tflock.
"""

import json
import os
import posixpath
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import google.auth
from google.api_core.exceptions import BadRequest, Forbidden, GoogleAPIError, Unauthorized
from google.auth.credentials import AnonymousCredentials
from google.auth.exceptions import GoogleAuthError, RefreshError
from google.cloud.storage import Client
from google.cloud.storage.exceptions import DataCorruption
from google.oauth2.credentials import Credentials

from pyengine.client.migration.sources.store import (
    START_BYTES,
    ListedFile,
    Revision,
    UnusableError,
    gcs_state_name,
    gone,
    keys_below,
    object_entries,
    state_name,
)
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.errors import KilolockError

_DEFAULT_FILE: Final = "default.tfstate"
_TOKEN_VARIABLE: Final = "GOOGLE_OAUTH_ACCESS_TOKEN"  # noqa: S105 - only its name


@contextmanager
def _as_migration_error() -> Iterator[None]:
    try:
        yield
    except (Forbidden, BadRequest) as exc:  # BadRequest: a customer-supplied encryption key
        raise UnusableError(str(exc)) from exc
    except (RefreshError, Unauthorized) as exc:
        raise KilolockError("migration_failed", _describe_rejection(exc)) from exc
    except (GoogleAPIError, GoogleAuthError, DataCorruption, OSError, ValueError) as exc:
        raise KilolockError("migration_failed", str(exc)) from exc


def _describe_rejection(error: Exception) -> str:
    """Explain rejected credentials. For an access token, the SDK only says that it cannot renew."""
    if os.environ.get(_TOKEN_VARIABLE):
        return (
            f"Google Cloud Storage: the token in {_TOKEN_VARIABLE} has expired or is invalid."
            " Get a new one with: gcloud auth print-access-token"
        )
    return (
        f"Google Cloud Storage: the credentials were not accepted: {error}. Replace the key,"
        " or run: gcloud auth application-default login"
    )


class GcsBucket:
    """A `StateSource` at gs://BUCKET/PREFIX. A revision's ID is its generation."""

    @_as_migration_error()
    def __init__(self, url: str, endpoint: str | None) -> None:
        name, _, prefix = url.removeprefix("gs://").partition("/")
        self._prefix = f"{prefix.strip('/')}/".lstrip("/")
        # Reading a bucket needs no project. With None, the client does not look for one.
        client = Client(None, _credentials(), client_options={"api_endpoint": endpoint})
        self._bucket = client.bucket(name)
        self.url = self.location(self._prefix).rstrip("/")
        # The current generation of each object, as `find` has listed it.
        self._listed: dict[str, str] = {}

    @_as_migration_error()
    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        sizes = {}
        for blob in self._bucket.list_blobs(prefix=self._prefix):
            self._listed[blob.name] = str(blob.generation)
            sizes[blob.name] = blob.size
        imported = keys_below(self.location(""), self._prefix, origins)
        names = {key: self._name(key) for key in sizes.keys() | imported}
        return object_entries(names, sizes, imported)

    @_as_migration_error()
    def read_start(self, key: str) -> bytes:
        blob = self._bucket.blob(key)
        return bytes(blob.download_as_bytes(start=0, end=START_BYTES - 1, checksum=None))

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        return self._listed.get(key) == revision_id

    def listed_lock(self, key: str) -> str | None:
        return self.location(_lock_key(key)) if _lock_key(key) in self._listed else None

    def listed_revisions(self, key: str) -> list[Revision]:
        return self.revisions(key)

    def location(self, key: str) -> str:
        return f"gs://{self._bucket.name}/{key}"

    @_as_migration_error()
    def lock(self, key: str) -> str | None:
        return self.location(_lock_key(key)) if self._bucket.blob(_lock_key(key)).exists() else None

    @_as_migration_error()
    def locked_at(self, key: str) -> datetime | None:
        lock = self._bucket.get_blob(_lock_key(key))
        return lock.time_created if lock else None

    @_as_migration_error()
    def is_current(self, key: str, revision_id: str) -> bool:
        blob = self._bucket.get_blob(key)
        if blob is None:
            raise gone(self.location(key))
        return str(blob.generation) == revision_id

    @_as_migration_error()
    def revisions(self, key: str) -> list[Revision]:
        # The client would spell a boolean as "True", which not every server accepts.
        listed = self._bucket.list_blobs(prefix=key, versions="true")
        blobs = [blob for blob in listed if blob.name == key]
        # Google does not promise that generations rise. Only the live one has no time of deletion.
        blobs.sort(key=lambda blob: (not blob.time_deleted, blob.time_created, blob.generation))
        if not blobs or blobs[-1].time_deleted:
            return []
        return [Revision(str(blob.generation), blob.time_created, size=blob.size) for blob in blobs]

    @_as_migration_error()
    def read(self, key: str, revision: Revision) -> bytes:
        return bytes(self._bucket.blob(key, generation=int(revision.id)).download_as_bytes())

    def _name(self, key: str) -> str:
        """Name an object as a workspace, unless the backend is unlikely to have written it."""
        path = key.removeprefix(self._prefix)
        directory, file = posixpath.split(path)
        has_default = key.removesuffix(file) + _DEFAULT_FILE in self._listed
        is_loose_file = not has_default and (not directory or file == STATE_FILE)
        if is_loose_file or not file.endswith(".tfstate"):
            return state_name(path)
        return gcs_state_name(path)


def _lock_key(key: str) -> str:
    return f"{key.removesuffix('.tfstate')}.tflock"


def _credentials() -> Any:  # noqa: ANN401 - the SDK has no types
    """Return the credentials in the backend's variables, or None for Google's default ones."""
    if token := os.environ.get(_TOKEN_VARIABLE):
        return Credentials(token)
    for name in ("GOOGLE_BACKEND_CREDENTIALS", "GOOGLE_CREDENTIALS"):
        if given := os.environ.get(name, "").strip():
            try:
                text = given if given.startswith("{") else Path(given).expanduser().read_bytes()
                return google.auth.load_credentials_from_dict(json.loads(text, parse_float=str))[0]
            except (OSError, ValueError, GoogleAuthError):  # their messages may quote the key
                message = f"{name} is neither a valid key in JSON nor the path of one"
                raise KilolockError("invalid_configuration", message) from None
    return AnonymousCredentials() if os.environ.get("STORAGE_EMULATOR_HOST") else None
