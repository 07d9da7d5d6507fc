"""The sample company as a file, and its replay against a server.

The file has the documents that Terraform wrote in the past, and the requests that kl sent today.
It has no rows and no findings: the server derives those, as it does for any other client.
"""

import gzip
import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final
from urllib.parse import quote

import httpx
import msgspec

from pyengine.store.origin import Origin

FILE: Final = Path(__file__).with_name("recording.json.gz")
ACTOR: Final = "ci@sample"
# This origin identifies the sample, also in remove.sh. S3 accepts no such name for a bucket.
BUCKET: Final = "s3://kilolock_sample"
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class Version(msgspec.Struct, frozen=True):
    """The document of one `terraform apply`."""

    state: str
    # Relative to the replay, so that the history always ends today.
    days_ago: int
    document: str


class Request(msgspec.Struct, frozen=True):
    """One successful request to the server."""

    method: str
    target: str
    body: str
    # The UUIDs in the response, such as a run's. Another database chooses others.
    returned_ids: list[str]


class Recording(msgspec.Struct, frozen=True):
    """The whole sample, oldest first."""

    versions: list[Version]
    requests: list[Request]


def replay(url: str) -> None:
    """Send the sample to a server that has none of its states."""
    recording = msgspec.json.decode(gzip.decompress(FILE.read_bytes()), type=Recording)
    headers = {"Kilolock-Actor": quote(ACTOR), "Content-Type": "application/json"}
    with httpx.Client(base_url=url, headers=headers, timeout=60, trust_env=False) as client:
        import_versions(client, recording.versions)
        _repeat_requests(client, recording.requests)


def import_versions(client: httpx.Client, versions: Sequence[Version]) -> None:
    """Import the documents with their dates, as `kl migrate from` does."""
    latest = {version.state: version for version in versions}
    revisions: dict[str, str] = {}
    for number, version in enumerate(versions, start=1):
        origin = Origin(
            location=f"{BUCKET}/{version.state}.tfstate",
            revision=str(number),
            written_at=datetime.now(UTC) - timedelta(days=version.days_ago),
            after=revisions.get(version.state),
            is_latest=version is latest[version.state],
        )
        client.post(
            f"/v1/states/{version.state}",
            params={"source": "import", "migrated_from": msgspec.json.encode(origin).decode()},
            content=version.document,
        ).raise_for_status()
        revisions[version.state] = origin.revision


def find_ids(text: str) -> list[str]:
    """Return the UUIDs in a text."""
    return _UUID.findall(text)


def _repeat_requests(client: httpx.Client, requests: Sequence[Request]) -> None:
    new_ids: dict[str, str] = {}

    def with_new_ids(text: str) -> str:
        return _UUID.sub(lambda found: new_ids.get(found[0], found[0]), text)

    for request in requests:
        response = client.request(
            request.method, with_new_ids(request.target), content=with_new_ids(request.body)
        ).raise_for_status()
        new_ids.update(zip(request.returned_ids, find_ids(response.text), strict=False))
