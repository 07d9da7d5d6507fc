"""Credentials over HTTP. What a token may do is decided in SQL: tests/sql/test_access.py."""

import base64
import http.client
import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster
from tests.support.servers.guarded import Guarded
from tests.support.servers.routes import routes
from tests.support.servers.service import Backend, Server, running_server
from tests.support.states.documents import (
    ENCRYPTED,
    encoded,
    instance,
    lock_info,
    resource,
    state,
)

STATIC: Final = "pä:s/s@w#o%r?d \"'\\ 😀=&+"
CHALLENGE: Final = 'Basic realm="kilolock"'
OUTPUTS: Final = {"o": {"value": "x", "type": "string", "sensitive": True}}
LIST: Final = "/v1/call/list_states"
PUBLIC: Final = ("/healthz", "/readyz", "/versionz", "/v1/version", "/v1/openapi.json")


@pytest.fixture(scope="module")
def guarded(newest_cluster: Cluster) -> Iterator[Guarded]:
    """A server with --auth database, and two states."""
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        token = made.token("state:write")
        body = encoded(state(1, resource("a"), outputs=OUTPUTS))
        for name in ("app/one", "other"):
            assert (
                made.request(token, "POST", f"/v1/states/{name}", content=body).status_code == 200
            )
        yield made


@pytest.fixture(scope="module")
def static(newest_cluster: Cluster) -> Iterator[Server]:
    """A server with one token."""
    settings = {"KL_AUTH": "static", "KL_STATIC_TOKEN": STATIC}
    with newest_cluster.clone() as database, running_server(database, **settings) as server:
        yield server


def _routes() -> list[tuple[str, str]]:
    """Return a method and a path for every route of the server, but those to sign in."""
    return [
        (method, path.replace("{function}", "list_states").replace("{name}", "app/one"))
        for method, path in routes()
        if not re.match("/$|/v1/token$|/ui/(files|sign-in)", path)
    ]


def test_every_route_but_three_asks_for_a_token(guarded: Guarded, static: Server) -> None:
    routes = _routes()
    assert len(routes) > 15
    for server, headers in (
        (guarded.server, {}),
        (static, {}),
        (static, {"Authorization": "Bearer wrong"}),
    ):
        for method, path in routes:
            content = None if method in ("GET", "HEAD", "DELETE") else b"{}"
            answer = server.client.request(method, path, headers=headers, content=content)
            if path in PUBLIC:
                assert answer.status_code == 200
            else:
                assert answer.status_code == 401, (method, path, answer.text)
                # A browser would add a password to every request, so the page has a form.
                challenge = None if path.startswith("/ui") else CHALLENGE
                assert answer.headers.get("WWW-Authenticate") == challenge


def test_no_route_reads_a_body_without_a_valid_token(guarded: Guarded) -> None:
    headers = {"Authorization": "Bearer wrong", "Content-Length": str(300 << 20)}
    for method, path in _routes():
        connection = http.client.HTTPConnection(urlsplit(guarded.server.url).netloc, timeout=60)
        connection.request(method, path, headers=headers)  # the body does not come
        status = connection.getresponse().status
        assert status == (200 if path in PUBLIC else 401), (method, path)
        connection.close()


@pytest.mark.slow
def test_guessing_tokens_becomes_slow(newest_cluster: Cluster) -> None:
    settings = {"KL_AUTH": "static", "KL_STATIC_TOKEN": STATIC}
    with newest_cluster.clone() as database, running_server(database, **settings) as server:

        def seconds_for_a_guess() -> float:
            answer = server.client.post(LIST, headers={"Authorization": "Bearer guess"})
            assert answer.status_code == 401
            return answer.elapsed.total_seconds()

        wait_for(lambda: seconds_for_a_guess() > 0.5)
        right = server.client.post(LIST, headers={b"Authorization": f"Bearer {STATIC}".encode()})
        assert right.status_code == 200


def test_a_token_can_be_any_text_and_come_in_two_ways(static: Server) -> None:
    basic = base64.b64encode(f"a b%@/ü:{STATIC}".encode()).decode()
    for header in (f"Basic {basic}", f"bearer   {STATIC}", f"BEARER {STATIC}"):
        answer = static.client.post(LIST, headers={b"Authorization": header.encode()})
        assert answer.status_code == 200, header


@pytest.mark.parametrize(
    "header",
    [
        b"Bearer",
        b"Bearer \xff\xfe",
        b"Basic !!!",
        b"Basic " + base64.b64encode(b"no colon"),
        b"Basic " + base64.b64encode(b"u:\xff"),
        b"Basic " + base64.b64encode(b"u:a\0b"),
        b"Basic " + base64.b64encode(b"u:\xed\xa0\x80"),
        b"Basic " + base64.b64encode(b"u:"),
        b"Digest username=u",
        STATIC.encode(),
        b"Bearer " + STATIC.encode() + b"x",
        b"Bearer " + STATIC.upper().encode(),
    ],
)
def test_anything_else_is_unauthenticated(static: Server, guarded: Guarded, header: bytes) -> None:
    for server in (static, guarded.server):
        answer = server.client.post(LIST, headers={b"Authorization": header})
        assert (answer.status_code, answer.json()["error"]) == (401, "unauthenticated")


def test_a_token_for_outputs_opens_no_other_door(guarded: Guarded) -> None:
    token, path = guarded.token("outputs:read"), "/v1/states/app/one"
    document = guarded.request(token, "GET", path).json()
    assert (document["outputs"], document["resources"]) == (OUTPUTS, [])
    body, lock = encoded(state(9, resource("b"))), encoded(lock_info("x"))
    for method, url, content in (
        ("POST", path, body),
        ("PUT", path, body),
        ("DELETE", path, None),
        ("LOCK", path, lock),
        ("UNLOCK", path, lock),
        ("UNLOCK", path, b""),
        ("POST", "/v1/state-unlock/app/one", lock),
        ("POST", "/v1/call/state_history", b'{"state": "app/one"}'),
        ("POST", "/v1/call/force_unlock", b'{"state": "app/one"}'),
        ("POST", "/v1/call/create_token", b'{"name": "x", "permissions": ["admin"]}'),
        ("POST", "/v1/query", b'{"sql": "select 1"}'),
    ):
        answer = guarded.request(token, method, url, content=content)
        assert answer.status_code == 403, (method, url, answer.text)
        assert answer.json()["error"] == "forbidden"
        assert "WWW-Authenticate" not in answer.headers


def test_outputs_alone_cannot_be_read_from_an_encrypted_state(guarded: Guarded) -> None:
    path = "/v1/states/sealed"
    written = guarded.request(guarded.token("state:write"), "POST", path, content=ENCRYPTED)
    assert written.status_code == 200
    answer = guarded.request(guarded.token("outputs:read"), "GET", path)
    assert answer.status_code == 403
    assert "OpenTofu has encrypted the document" in answer.json()["message"]
    assert guarded.request(guarded.token("state:read"), "GET", path).content == ENCRYPTED


def test_a_prefix_hides_all_other_names(guarded: Guarded) -> None:
    token = guarded.token("state:read", state_prefix="app/")
    assert [s["name"] for s in guarded.request(token, "POST", LIST).json()] == ["app/one"]
    answers = [guarded.request(token, "GET", f"/v1/states/{name}") for name in ("other", "nothing")]
    assert [answer.status_code for answer in answers] == [403, 403]


@pytest.mark.slow
def test_a_refresh_needs_the_permission_to_write(guarded: Guarded) -> None:
    """Also with a body that is no larger than a state may be, and larger than other arguments."""
    run = {"state": "other", "run_id": None, "gone": [], "upgraded": [], "checked": 1}
    run["resources"] = [resource("a", instance({"id": "b", "text": "x" * (17 << 20)}))]
    for permission, status in (("state:write", 200), ("state:read", 403)):
        token = guarded.token(permission)
        begun = guarded.request(token, "POST", "/v1/call/begin_refresh", json={"state": "other"})
        run["run_id"] = run["run_id"] or begun.json()["run_id"]
        done = guarded.request(token, "POST", "/v1/call/commit_refresh", json=run)
        assert (begun.status_code, done.status_code) == (status, status), done.text
    [[found]] = guarded.server.rows(
        "select length(kl.reveal('other', 'terraform_data.a') ->> 'text')"
    )
    assert found == 17 << 20


def test_only_an_administrator_can_import_an_apply(guarded: Guarded) -> None:
    path, body = "/v1/states/app/applied?source=apply", encoded(state(1, resource("a")))
    for permission, status in (("state:write", 403), ("admin", 200)):
        answer = guarded.request(guarded.token(permission), "POST", path, content=body)
        assert answer.status_code == status


def test_the_use_of_a_token_is_noted_once_a_minute(guarded: Guarded) -> None:
    token = guarded.token("outputs:read")
    query = "select last_used_at from kl.list_tokens() order by created_at desc limit 1"
    assert guarded.server.rows(query) == [(None,)]
    assert guarded.request(token, "GET", "/v1/states/other").status_code == 200
    first = guarded.server.rows(query)
    assert guarded.request(token, "GET", "/v1/states/other").status_code == 200
    assert guarded.server.rows(query) == first != [(None,)]


def test_the_actor_header_gives_a_name_and_no_permission(guarded: Guarded) -> None:
    headers = {"Kilolock-Actor": "kl_owner%00%C3%A9"}
    body, token = encoded(state(1, resource("a"))), guarded.token("state:write")
    answer = guarded.request(token, "POST", "/v1/states/acted", content=body, headers=headers)
    assert answer.status_code == 200
    assert guarded.server.rows(
        "select v.actor, starts_with(v.principal, 'token:') from kl.state_versions as v"
        " where v.state_name = 'acted'"
    ) == [("kl_owner\ufffdé", True)]


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "https://evil.example"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Site": "same-site"},
        {"Host": "evil.example:8080"},
    ],
)
def test_an_open_server_ignores_other_web_pages(backend: Backend, headers: dict[str, str]) -> None:
    assert backend.post(state(1)).status_code == 200
    for method in ("GET", "POST", "LOCK", "UNLOCK", "DELETE"):
        answer = backend.request(method, headers=headers, content=b"{}")
        assert (answer.status_code, answer.json()["error"]) == (403, "forbidden")
    own = {"Origin": backend.server.url, "Sec-Fetch-Site": "same-origin"}
    assert backend.request("GET", headers=own).status_code == 200
