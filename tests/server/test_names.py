"""Names of states in addresses."""

import http.client
from urllib.parse import quote, urlsplit

import pytest

from tests.support.servers.service import Server
from tests.support.states.documents import Json, encoded, lock_info, resource, state

NAMES = [
    "d/ot.s",
    "été/環境/😀 naïve",
    "100%",
    "a%2Fb",
    "q?x=1&y#z",
    "a+b=c;d,e@f:g",
    "..a/.b./...",
    "ws_a/b/c",
    "n" * 512,
]
INVALID = [
    "",
    "/",
    "a//b",
    "a/",
    "%2Fa",
    ".",
    "a/../b",
    "..%2F..%2Fetc",
    "a%00b",
    "a%0Ab",
    "a%7Fb",
    "%FF",
]


def _document(lineage: str) -> Json:
    return state(1, resource("a"), lineage=lineage)


def _send(server: Server, method: str, target: str, body: bytes = b"") -> int:
    """Send a request whose target reaches the server as it is written."""
    connection = http.client.HTTPConnection(urlsplit(server.url).netloc)
    connection.putrequest(method, target, skip_accept_encoding=True)
    connection.putheader("Content-Length", str(len(body)))
    connection.endheaders(body)
    answer = connection.getresponse()
    answer.read()
    connection.close()
    return answer.status


@pytest.mark.parametrize("name", NAMES)
def test_a_name_means_one_state(service: Server, name: str) -> None:
    backend = service.backend(name)
    assert backend.lock(lock_info("x")).status_code == 200
    assert backend.post(_document(name[:9]), "x").status_code == 200
    assert backend.unlock(lock_info("x")).status_code == 200
    assert backend.get().json()["lineage"] == name[:9]
    assert [s["name"] for s in service.call("list_states")].count(name) == 1
    assert backend.delete().status_code == 200


@pytest.mark.variant
def test_names_that_look_alike_are_different(service: Server) -> None:
    names = ["Case", "case", "\u00e9", "e\u0301", "trail", "trail "]
    for name in names:
        assert service.backend(name).post(_document(name)).status_code == 200
    for name in names:
        assert service.backend(name).get().json()["lineage"] == name


@pytest.mark.variant
def test_an_escaped_slash_is_a_slash(service: Server) -> None:
    assert _send(service, "POST", "/v1/states/one%2Ftwo", encoded(_document("slash"))) == 200
    assert service.backend("one/two").get().json()["lineage"] == "slash"


@pytest.mark.parametrize("method", ["GET", "POST", "LOCK", "UNLOCK", "DELETE"])
def test_invalid_names_are_refused(service: Server, method: str) -> None:
    body = {"POST": encoded(_document("x")), "LOCK": b'{"ID":"x"}'}.get(method, b"")
    for target in (*INVALID, "n" * 513, quote("é" * 513)):
        assert _send(service, method, f"/v1/states/{target}", body) in (400, 405), target


def test_an_environment_keeps_its_states_apart(service: Server) -> None:
    service.call("create_workspace", name="two")
    prefix = service.call("create_environment", workspace="two", name="two")
    other, plain = service.backend(f"{prefix}/shared"), service.backend("shared")
    assert other.post(_document("two")).status_code == 200
    assert plain.get().status_code == 404
    assert plain.post(_document("default")).status_code == 200
    assert other.get().json()["lineage"] == "two"
    [long_name] = [s["name"] for s in service.call("list_states") if s["name"].endswith("shared")][
        1:
    ]
    assert long_name == f"{prefix}/shared"
