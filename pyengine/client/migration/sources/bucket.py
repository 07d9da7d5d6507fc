"""Read and write states in an S3 bucket for `kl migrate`, as Terraform's s3 backend does.

`store.Store` documents the public methods. The backend uses these locations:

- A state is the object KEY, which bucket_keys.py maps to its name.
- A lock is the object KEY.tflock, or the item BUCKET/KEY in a DynamoDB table.
- That table also has the state's MD5 *digest*, in the item BUCKET/KEY-md5. Terraform refuses a
  state that does not match it.
"""

from base64 import b64encode
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from hashlib import md5
from typing import Any, Final

import boto3
import msgspec
from botocore.exceptions import BotoCoreError, ClientError

from pyengine.client.migration.sources.aws_clients import open_client
from pyengine.client.migration.sources.bucket_encryption import encryptions_to_try
from pyengine.client.migration.sources.bucket_keys import KeyLayout
from pyengine.client.migration.sources.bucket_listing import Item, Listing
from pyengine.client.migration.sources.store import (
    FORBIDDEN_HISTORY,
    START_BYTES,
    ListedFile,
    Presence,
    Revision,
    UnusableError,
    gone,
    keys_below,
    object_entries,
)
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError

_DENIED: Final = "AccessDenied"
# InvalidRequest: the object has a customer-provided encryption key.
_UNREADABLE: Final = (
    _DENIED,
    "InvalidRequest",
    "KMS.DisabledException",
    "KMS.KMSInvalidStateException",
    "KMS.NotFoundException",
)


@contextmanager
def _as_migration_error() -> Iterator[None]:
    try:
        yield
    except ClientError as exc:
        code = _code_of(exc)
        if code == "InvalidObjectState":
            raise UnusableError("it is archived, and must be restored first") from exc
        if exc.operation_name == "GetObject" and code in _UNREADABLE:
            raise UnusableError(str(exc)) from exc
        raise KilolockError("migration_failed", str(exc)) from exc
    except (BotoCoreError, ValueError) as exc:  # ValueError: an invalid endpoint
        raise KilolockError("migration_failed", str(exc)) from exc


class Bucket:
    """A `Store` at s3://BUCKET/PREFIX. A revision's ID is its S3 version ID and its ETag."""

    @_as_migration_error()
    def __init__(
        self,
        url: str,
        endpoint: str | None,
        workspace_prefixes: Sequence[str],
        tables: Sequence[str],
        reporter: Reporter,
        *,
        is_mirror: bool = False,
    ) -> None:
        """Open the bucket. A mirror lists only current objects, and only what it may list."""
        self._is_mirror = is_mirror
        self._bucket, _, prefix = url.removeprefix("s3://").partition("/")
        self._layout = KeyLayout(prefix, workspace_prefixes)
        self._lock_tables = tables
        self.url = self.location(self._layout.prefix).rstrip("/")
        # The revisions of each present object, as `find` has listed them.
        self._listed: dict[str, list[Revision]] = {}

        session = boto3.Session()
        self._s3 = open_client(session, "s3", endpoint_url=endpoint)
        self._listing = Listing(self._s3, self._bucket, reporter)
        self._dynamodb: Any = None
        if tables:
            # The backend has one region for the bucket and the table. S3 redirects a request from
            # any other, but DynamoDB would answer from another table of the same name.
            self._dynamodb = open_client(
                session, "dynamodb", endpoint_url=endpoint, region_name=self._region()
            )

    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        sizes: dict[str, int | None] = {}
        refused = []
        # Terraform puts the workspace before the whole key, so it is outside our prefix.
        listed: list[str] = []
        for prefix in sorted({self._layout.prefix, *self._layout.workspace_prefixes}):
            if prefix.startswith(tuple(listed)):
                continue
            found = self._list_prefix(prefix)
            if found is None:
                refused.append(prefix)
            else:
                sizes |= found
                listed.append(prefix)

        problem = "the credentials may not list this prefix of Terraform workspaces"
        for prefix in refused:
            yield ListedFile(prefix, "*@*", problem=problem, presence=Presence.REFUSED)
        imported = keys_below(self.location(""), "", origins)
        for entry in object_entries(
            dict(self._layout.names(sizes.keys() | imported)), sizes, imported
        ):
            if entry.key.startswith(tuple(listed)):
                yield entry
            else:  # it must not count as missing
                yield replace(entry, problem=problem, presence=Presence.PRESENT)
        if self._is_mirror and not imported:  # only a first mirror pays for a list of all versions
            deleted = dict.fromkeys(self._deleted_keys(listed) - sizes.keys())
            names = dict(self._layout.names(sizes.keys() | deleted.keys()))
            yield from object_entries(
                {key: names[key] for key in names.keys() & deleted}, deleted, ()
            )

    @_as_migration_error()
    def read_start(self, key: str) -> bytes:
        found = self._s3.get_object(
            Bucket=self._bucket, Key=key, Range=f"bytes=0-{START_BYTES - 1}"
        )
        return bytes(found["Body"].read())

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        if key not in self._listed:
            return False
        listed = self._listed[key][-1].id
        if self._is_mirror:  # a listing of objects has only their ETags
            return listed.rpartition(" ")[2] == revision_id.rpartition(" ")[2]
        return listed == revision_id

    def listed_lock(self, key: str) -> str | None:
        file = f"{key}.tflock"
        return self.location(file) if file in self._listed else self._lock_in_table(key)

    def listed_revisions(self, key: str) -> list[Revision]:
        return self.revisions(key) if self._is_mirror else self._listed[key]

    def keys_for(
        self, name: str, siblings: Sequence[ListedFile], origins: Mapping[str, str]
    ) -> list[str]:
        return self._layout.keys_for(name, siblings, origins)

    def location(self, key: str) -> str:
        return f"s3://{self._bucket}/{key}"

    @_as_migration_error()
    def lock(self, key: str) -> str | None:
        file = f"{key}.tflock"
        return self.location(file) if self._look_up(file) else self._lock_in_table(key)

    @_as_migration_error()
    def locked_at(self, key: str) -> datetime | None:
        file = self._look_up(f"{key}.tflock")
        times = [file["LastModified"]] if file else []
        items = [self._item(table, key) for table in self._lock_tables]
        times += [_created_at(item) for item in items if item]
        return max(times, default=None)

    @_as_migration_error()
    def is_current(self, key: str, revision_id: str) -> bool:
        found = self._look_up(key)
        if found is None:
            raise gone(self.location(key))
        return bool(found["ETag"] == revision_id.rpartition(" ")[2])  # as a mirror compares

    @_as_migration_error()
    def revisions(self, key: str) -> list[Revision]:
        try:
            return _revisions(self._listing.versions(key, only_key=True).get(key, []))
        except ClientError as exc:
            if not self._is_mirror or _code_of(exc) != _DENIED:
                raise
        listed = self._listed.get(key, [])
        return [replace(current, hidden_history=FORBIDDEN_HISTORY) for current in listed]

    @_as_migration_error()
    def read(self, key: str, revision: Revision) -> bytes:
        version, etag = revision.id.rsplit(" ", 1)
        is_versioned = self._listing.has_versions and not revision.hidden_history
        options = {"VersionId": version} if is_versioned else {}
        try:
            found = self._s3.get_object(Bucket=self._bucket, Key=key, IfMatch=etag, **options)
        except ClientError as exc:
            is_current = self._is_mirror and self.is_listed_as(key, revision.id)
            if _code_of(exc) != _DENIED or not (is_versioned and is_current):
                raise
            # Terraform's own role needs no GetObjectVersion.
            found = self._s3.get_object(Bucket=self._bucket, Key=key, IfMatch=etag)
        return bytes(found["Body"].read())

    @_as_migration_error()
    def write(self, key: str, document: bytes, replaces: Revision | None) -> None:
        # Terraform refuses a state that contradicts its digest in the table, but accepts one
        # without a digest. So an interruption between these steps does no harm.
        for table in self._lock_tables:
            self._dynamodb.delete_item(TableName=table, Key=self._item_key(f"{key}-md5"))
        self._upload(key, document, replaces)
        item = self._item_key(f"{key}-md5") | {"Digest": _digest(document)}
        for table in self._lock_tables:
            self._dynamodb.put_item(TableName=table, Item=item)

    @_as_migration_error()
    def repair(self, key: str, revision: Revision, *, dry_run: bool) -> bool:
        was_outdated = False
        for table in self._lock_tables:
            item = self._item(table, f"{key}-md5")
            if item is None:
                continue
            digest = _digest(self.read(key, revision))
            if item["Digest"] == digest:
                continue

            was_outdated = True
            # Terraform writes the object and then the digest. If it does so right now, either this
            # check or the condition of the update fails.
            if self.revisions(key)[-1:] != [revision]:
                raise KilolockError("migration_failed", "the object has just changed; try again")
            if not dry_run:
                self._dynamodb.put_item(
                    TableName=table,
                    Item=item | {"Digest": digest},
                    ConditionExpression="Digest = :old",
                    ExpressionAttributeValues={":old": item["Digest"]},
                )
        return was_outdated

    def _upload(self, key: str, document: bytes, replaces: Revision | None) -> None:
        options = {"IfMatch": replaces.id.rsplit(" ", 1)[1]} if replaces else {"IfNoneMatch": "*"}
        options["ContentMD5"] = b64encode(md5(document, usedforsecurity=False).digest()).decode()
        options["ContentType"] = "application/json"
        denials = []
        for encryption in encryptions_to_try(
            self._s3, self._bucket, key, self._listed, exists=replaces is not None
        ):
            try:
                self._s3.put_object(
                    Bucket=self._bucket, Key=key, Body=document, **options, **encryption
                )
            except ClientError as exc:
                if _code_of(exc) != _DENIED:
                    raise
                denials.append(exc)
            else:
                return
        raise denials[0]

    def _look_up(self, key: str) -> Item | None:
        """Return a current object's entry in the listing, which needs no right to read it."""
        listed = self._s3.list_objects_v2(Bucket=self._bucket, Prefix=key)
        return next((item for item in listed.get("Contents", ()) if item["Key"] == key), None)

    @_as_migration_error()
    def _lock_in_table(self, key: str) -> str | None:
        for table in self._lock_tables:
            if self._item(table, key) is not None:
                return f"DynamoDB table {table}"
        return None

    def _region(self) -> str | None:
        """Return the bucket's region, or None if an S3-compatible server names none."""
        try:
            response = self._s3.head_bucket(Bucket=self._bucket)
        except ClientError as exc:
            response = exc.response  # S3 names the region in a refusal, too
        headers: dict[str, str] = response["ResponseMetadata"].get("HTTPHeaders", {})
        return headers.get("x-amz-bucket-region") or None

    def _item_key(self, key: str) -> dict[str, dict[str, str]]:
        return {"LockID": {"S": f"{self._bucket}/{key}"}}

    def _item(self, table: str, key: str) -> dict[str, Any] | None:
        try:
            found = self._dynamodb.get_item(
                TableName=table, Key=self._item_key(key), ConsistentRead=True
            )
        except ClientError as exc:
            message = f"DynamoDB table {table} in {self._dynamodb.meta.region_name}: {exc}"
            raise KilolockError("migration_failed", message) from exc
        item: dict[str, Any] | None = found.get("Item")
        return item

    @_as_migration_error()
    def _list_prefix(self, prefix: str) -> dict[str, int | None] | None:
        """Add to `_listed`, and return each key's size. None if a mirror may not list them."""
        listing = self._listing
        try:
            items = listing.objects(prefix) if self._is_mirror else listing.versions(prefix)
        except ClientError as exc:
            if _code_of(exc) != _DENIED or prefix == self._layout.prefix:
                raise
            if self._is_mirror:
                return None
            raise KilolockError(
                "migration_failed",
                f"the credentials may not list {self.location(prefix)}, where Terraform keeps"
                " workspaces. Allow that, or, if you use no workspaces, add"
                f" -workspace-key-prefix '{self._layout.prefix}'",
            ) from exc
        sizes = {}
        for key, versions in items.items():
            if revisions := _revisions(versions):
                self._listed[key] = revisions
            sizes[key] = versions[0]["Size"] if revisions else None
        return sizes

    @_as_migration_error()
    def _deleted_keys(self, prefixes: Sequence[str]) -> set[str]:
        """Return the keys that end with a delete marker, as far as the credentials may see them."""
        deleted: set[str] = set()
        for prefix in prefixes:
            try:
                items = self._listing.versions(prefix)
            except ClientError as exc:
                if _code_of(exc) != _DENIED:
                    raise
            else:
                deleted.update(key for key, versions in items.items() if not _revisions(versions))
        return deleted


def _revisions(versions: list[Item]) -> list[Revision]:
    """Return the revisions of one key, oldest first, or none if it is deleted."""
    # S3 lists the newest first. Dates cannot give the order: they are whole seconds.
    if not versions or not versions[0]["IsLatest"]:
        return []
    return [
        Revision(f"{item['VersionId']} {item['ETag']}", item["LastModified"], size=item["Size"])
        for item in reversed(versions)
    ]


def _created_at(lock: Item) -> datetime:
    """Return the time in a lock of a DynamoDB table."""
    try:
        info = msgspec.json.decode(lock["Info"]["S"])
        return datetime.fromisoformat(info["Created"]).astimezone()
    except (KeyError, TypeError, ValueError, msgspec.DecodeError) as exc:
        raise KilolockError("migration_failed", "its lock in DynamoDB has no date") from exc


def _code_of(error: ClientError) -> str:
    return str(error.response.get("Error", {}).get("Code"))


def _digest(document: bytes) -> dict[str, str]:
    """Return a document's MD5 as a DynamoDB string value."""
    return {"S": md5(document, usedforsecurity=False).hexdigest()}
