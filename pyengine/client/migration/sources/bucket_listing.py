"""List the objects or the object versions of an S3 bucket. Methods raise botocore's errors."""

from typing import Any, Final

from botocore.exceptions import ClientError

from pyengine.client.reporter import Reporter

PAGE_SIZE: Final = 1000
# The many versions of KEY.tflock follow those of KEY, so the listing of one key starts small.
_FIRST_PAGE_SIZE: Final = 50
_UNSUPPORTED: Final = (405, 501)  # HTTP statuses

# An object version, as ListObjectVersions describes it.
Item = dict[str, Any]


class Listing:
    """The listings of one bucket. Each maps a key to its versions, newest first."""

    def __init__(self, client: Any, bucket: str, reporter: Reporter) -> None:  # noqa: ANN401
        self._client, self._bucket, self._reporter = client, bucket, reporter
        # False once the server has shown that it lacks ListObjectVersions.
        self.has_versions = True

    def objects(self, prefix: str) -> dict[str, list[Item]]:
        """Return the current objects, as if the bucket had no versioning."""
        pages = self._client.get_paginator("list_objects_v2").paginate(
            Bucket=self._bucket, Prefix=prefix, PaginationConfig={"PageSize": PAGE_SIZE}
        )
        found = {}
        for page in pages:
            for item in page.get("Contents", ()):
                found[item["Key"]] = [item | {"VersionId": "null", "IsLatest": True}]
        return found

    def versions(self, prefix: str, *, only_key: bool = False) -> dict[str, list[Item]]:
        """Return the versions, also of deleted keys. `only_key` stops after the key `prefix`."""
        if self.has_versions:
            try:
                return self._read_versions(prefix, only_key=only_key)
            except ClientError as exc:
                status = exc.response["ResponseMetadata"]["HTTPStatusCode"]
                if status not in _UNSUPPORTED and exc.response["Error"]["Code"] != "NotImplemented":
                    raise
            self.has_versions = False
            self._reporter.notice(
                "the S3 server does not list object versions, so states have no history"
            )
        return self.objects(prefix)

    def _read_versions(self, prefix: str, *, only_key: bool) -> dict[str, list[Item]]:
        found: dict[str, list[Item]] = {}
        size = _FIRST_PAGE_SIZE if only_key else PAGE_SIZE
        markers: dict[str, str] = {}
        while True:
            page = self._client.list_object_versions(
                Bucket=self._bucket, Prefix=prefix, MaxKeys=min(size, PAGE_SIZE), **markers
            )
            for marker in page.get("DeleteMarkers", ()):
                found.setdefault(marker["Key"], [])
            for item in page.get("Versions", ()):
                versions = found.setdefault(item["Key"], [])
                if item["IsLatest"] or not item["Key"].endswith(".tflock"):
                    versions.append(item)
            has_passed_key = only_key and found.keys() - {prefix}
            if has_passed_key or not page.get("IsTruncated"):
                return found
            markers = {"KeyMarker": page["NextKeyMarker"]}
            if version := page.get("NextVersionIdMarker"):
                markers["VersionIdMarker"] = version
            size = min(2 * size, PAGE_SIZE)
