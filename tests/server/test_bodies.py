"""Bodies as clients and proxies send them: codings, digests, limits, compressed answers."""

import base64
import gzip
import hashlib
import http.client
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest

from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Backend, Server, running_server
from tests.support.states.documents import encoded, instance, lock_info, resource, state
from tests.support.states.equality import canonical

FIRST = encoded(state(1, resource("a")))
SECOND = encoded(state(2, resource("a", instance({"id": "b"}))))
LIMIT = 4096


@pytest.fixture(scope="module")
def limited(newest_cluster: Cluster) -> Iterator[Server]:
    """A server that takes no more than LIMIT bytes."""
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_MAX_BODY=str(LIMIT)) as server,
    ):
        yield server


def _md5(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()


@pytest.mark.parametrize("method", ["POST", "PUT", "LOCK"])
def test_a_compressed_body_is_refused(backend: Backend, method: str) -> None:
    headers = {"Content-Encoding": "gzip"}
    answer = backend.request(method, content=gzip.compress(FIRST), headers=headers)
    assert (answer.status_code, answer.json()["error"]) == (415, "unsupported_media_type")
    assert backend.request(
        "POST", content=FIRST, headers={"Content-Encoding": "Identity"}
    ).is_success


@pytest.mark.parametrize("body", [b"{", b"[]", b'{"state": "\xff"}'])
@pytest.mark.parametrize("function", ["list_states", "commit_refresh"])
def test_arguments_must_be_a_json_object(service: Server, body: bytes, function: str) -> None:
    answer = service.client.post(f"/v1/call/{function}", content=body)
    assert (answer.status_code, answer.json()["error"]) == (400, "invalid_request")


def test_content_md5_is_checked(backend: Backend) -> None:
    assert backend.request("POST", content=FIRST, headers={"Content-MD5": _md5(FIRST)}).is_success
    for digest in (_md5(FIRST), "x", _md5(SECOND)[:-2]):
        answer = backend.request("POST", content=SECOND, headers={"Content-MD5": digest})
        assert answer.status_code == 400
        assert "Content-MD5" in answer.json()["message"]
    assert backend.versions() == 1


def test_force_unlock_as_terraform_sends_it(backend: Backend) -> None:
    assert backend.lock(lock_info("x")).status_code == 200
    assert backend.lock(lock_info("y")).status_code == 423
    connection = http.client.HTTPConnection(urlsplit(backend.server.url).netloc)
    connection.putrequest("UNLOCK", backend.path)
    connection.putheader("Transfer-Encoding", "chunked")
    connection.putheader("Content-MD5", _md5(b""))
    connection.endheaders(b"0\r\n\r\n")
    assert connection.getresponse().status == 200
    connection.close()
    assert backend.lock(lock_info("y")).status_code == 200


def test_a_document_can_come_in_chunks(backend: Backend) -> None:
    pieces = (FIRST[start : start + 7] for start in range(0, len(FIRST), 7))
    assert backend.request("POST", content=pieces).status_code == 200
    assert canonical(backend.get().content) == canonical(FIRST)


@pytest.mark.parametrize(
    ("accepted", "coding"),
    [
        ("gzip", "gzip"),
        ("br;q=1, GZIP;q=0.5", "gzip"),
        ("identity", None),
        ("gzip;q=0", None),
        ("br", None),
    ],
)
def test_an_answer_is_compressed_if_asked_for(
    backend: Backend, accepted: str, coding: str | None
) -> None:
    backend.post(FIRST)
    answer = backend.request("GET", headers={"Accept-Encoding": accepted})
    assert answer.headers.get("content-encoding") == coding
    assert canonical(answer.content) == canonical(FIRST)


def test_answers_are_json_and_never_redirect(backend: Backend) -> None:
    answers = [
        backend.get(),
        backend.post(FIRST),
        backend.lock(lock_info("x")),
        backend.lock(lock_info("y")),
        backend.unlock(None),
        backend.post(b"x"),
        backend.request("PATCH", content=b"{}"),
        backend.request("POST", f"{backend.path}/", content=SECOND),
        backend.delete(),
    ]
    assert [answer.status_code for answer in answers] == [
        404,
        200,
        200,
        423,
        200,
        400,
        405,
        400,
        200,
    ]
    assert all(answer.headers["content-type"].startswith("application/json") for answer in answers)


@pytest.mark.parametrize("chunked", [False, True])
def test_a_body_over_the_limit_is_refused_and_nothing_is_stored(
    limited: Server, *, chunked: bool
) -> None:
    backend = limited.backend()
    body = FIRST + b" " * (LIMIT - len(FIRST))
    assert backend.lock(lock_info("x")).status_code == 200
    assert backend.post(body, "x").status_code == 200
    larger = SECOND + b" " * (LIMIT - len(SECOND) + 1)
    answer = backend.request(
        "POST", params={"ID": "x"}, content=iter([larger]) if chunked else larger
    )
    assert (answer.status_code, answer.json()["error"]) == (413, "payload_too_large")
    assert answer.json()["details"] == {"limit": LIMIT}
    assert backend.versions() == 1
    assert backend.unlock(lock_info("x")).status_code == 200


def test_a_lock_info_of_megabytes_is_refused(backend: Backend) -> None:
    assert backend.lock(lock_info("x", Info="x" * (1 << 20))).status_code == 413
