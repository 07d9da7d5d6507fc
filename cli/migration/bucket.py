"""State files in a bucket, as Terraform's s3 backend writes them."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import md5
from typing import Any, Final

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from cli.migration.store import IGNORED, STATE_FILE, Revision, split_name, state_name
from pyengine.errors import KilolockError

PAGE_SIZE: Final = 1000
_STATE_FIELD: Final = re.compile(rb'\s*\{.*"(lineage|serial|encrypted_data)"\s*:', re.DOTALL)
_ENCRYPTION: Final = ("ServerSideEncryption", "SSEKMSKeyId", "BucketKeyEnabled")


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except (BotoCoreError, ClientError, ValueError) as exc:  # ValueError: an invalid endpoint
        raise KilolockError("migration_failed", str(exc)) from exc


class Bucket:
    """A `Store` at s3://BUCKET/PREFIX. A revision's ID is its S3 version ID and its ETag."""

    @_translated()
    def __init__(
        self, url: str, endpoint: str | None, workspace_prefix: str, table: str | None
    ) -> None:
        self._bucket, _, prefix = url.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix.rstrip('/')}/" if prefix else ""
        self._workspaces = f"{workspace_prefix.strip('/')}/"
        self._table = table
        session = boto3.Session()
        options = {"endpoint_url": endpoint, "config": Config(retries={"mode": "standard"})}
        self._s3 = session.client("s3", **options)
        self._dynamodb: Any = session.client("dynamodb", **options) if table else None

    def find(self) -> Iterator[tuple[str, str]]:
        # Terraform puts the workspace before the whole key, so it is outside our prefix.
        prefixes = [self._prefix]
        if not self._workspaces.startswith(self._prefix):
            prefixes.append(self._workspaces)
        sizes: dict[str, int] = {}  # 0 for a deleted key
        for prefix in prefixes:
            for item in self._list(prefix):
                if item["IsLatest"]:
                    sizes[item["Key"]] = item.get("Size", 0)
        for key, size in sizes.items():
            name = self._name(key)
            if name and (key.endswith(".tfstate") or (size and self._may_be_state(key))):
                yield name, key

    def key_for(self, name: str) -> str:
        directory, workspace = split_name(name)
        key = f"{self._prefix}{directory}{STATE_FILE}"
        return f"{self._workspaces}{workspace}/{key}" if workspace else key

    def location(self, key: str) -> str:
        return f"s3://{self._bucket}/{key}"

    @_translated()
    def lock(self, key: str) -> str | None:
        file = f"{key}.tflock"
        listed = self._s3.list_objects_v2(Bucket=self._bucket, Prefix=file)
        if any(item["Key"] == file for item in listed.get("Contents", ())):
            return self.location(file)
        if self._table and "Item" in self._dynamodb.get_item(
            TableName=self._table,
            Key={"LockID": {"S": f"{self._bucket}/{key}"}},
            ConsistentRead=True,
        ):
            return f"DynamoDB table {self._table}"
        return None

    def revisions(self, key: str) -> list[Revision]:
        # S3 lists the newest first. Dates cannot give the order: they are whole seconds.
        items = [item for item in self._list(key) if item["Key"] == key and "ETag" in item]
        if not items or not items[0]["IsLatest"]:
            return []
        return [
            Revision(f"{item['VersionId']} {item['ETag']}", item["LastModified"])
            for item in reversed(items)
        ]

    @_translated()
    def read(self, key: str, revision: Revision) -> bytes:
        version, etag = revision.id.rsplit(" ", 1)
        found = self._s3.get_object(Bucket=self._bucket, Key=key, VersionId=version, IfMatch=etag)
        return bytes(found["Body"].read())

    @_translated()
    def write(self, key: str, document: bytes, replaces: Revision | None) -> None:
        options = {"IfNoneMatch": "*"}
        if replaces:
            old = self._s3.head_object(Bucket=self._bucket, Key=key)
            options = {name: old[name] for name in _ENCRYPTION if name in old}
            options["IfMatch"] = replaces.id.rsplit(" ", 1)[1]
        # Terraform refuses a state that contradicts its digest in the table, but accepts one
        # without a digest. So an interruption between these steps does no harm.
        item = {"LockID": {"S": f"{self._bucket}/{key}-md5"}}
        if self._table:
            self._dynamodb.delete_item(TableName=self._table, Key=item)
        self._s3.put_object(
            Bucket=self._bucket, Key=key, Body=document, ContentType="application/json", **options
        )
        if self._table:
            item["Digest"] = {"S": md5(document, usedforsecurity=False).hexdigest()}
            self._dynamodb.put_item(TableName=self._table, Item=item)

    def _list(self, prefix: str) -> Iterator[dict[str, Any]]:
        with _translated():
            for page in self._s3.get_paginator("list_object_versions").paginate(
                Bucket=self._bucket, Prefix=prefix, PaginationConfig={"PageSize": PAGE_SIZE}
            ):
                yield from page.get("Versions", ())
                yield from page.get("DeleteMarkers", ())

    def _name(self, key: str) -> str | None:
        if key.endswith((".tflock", ".backup")) or IGNORED.intersection(key.split("/")):
            return None
        workspace, _, rest = key.removeprefix(self._workspaces).partition("/")
        if key.startswith(self._workspaces) and rest and rest.startswith(self._prefix):
            return state_name(rest.removeprefix(self._prefix), workspace)
        return state_name(key.removeprefix(self._prefix)) if key.startswith(self._prefix) else None

    @_translated()
    def _may_be_state(self, key: str) -> bool:
        """Look at the first bytes: the backend's key need not end with .tfstate."""
        try:
            start = self._s3.get_object(Bucket=self._bucket, Key=key, Range="bytes=0-1023")
        except ClientError:
            return True  # the import then names it as unreadable
        return _STATE_FIELD.match(start["Body"].read()) is not None
