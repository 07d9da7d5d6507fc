"""Who may see the page, and what it says to others. This needs no browser."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import encoded, resource, state

WEB = Path(__file__).parents[2] / "server" / "web"
COOKIE = "kilolock_token"


@pytest.fixture(scope="module")
def guarded(newest_cluster: Cluster) -> Iterator[Server]:
    """A server that asks for tokens, with two states."""
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        headers = {"Authorization": f"Bearer {_token(server, 'state:write')}"}
        for name in ("app/one", "other"):
            body = encoded(state(1, resource("a")))
            path = f"/v1/states/{name}"
            assert server.client.post(path, content=body, headers=headers).status_code == 200
        yield server


def _token(server: Server, permission: str, prefix: str | None = None) -> str:
    query = """
        select t.token
        from kl.create_token('t', array[%(permission)s], p_state_prefix => %(prefix)s) as t
    """
    return str(server.rows(query, permission=permission, prefix=prefix)[0][0])


def _sign_in(server: Server, token: str, back: str = "/ui") -> httpx.Response:
    return httpx.post(f"{server.url}/ui/sign-in", data={"token": token, "back": back})


def _get(server: Server, path: str, token: str) -> httpx.Response:
    return httpx.get(server.url + path, headers={"Cookie": f"{COOKIE}={token}"})


def test_signing_in(guarded: Server) -> None:
    asked = httpx.get(f"{guarded.url}/ui/state?name=app/one")
    assert asked.status_code == 401
    assert "WWW-Authenticate" not in asked.headers
    assert 'value="/ui/state?name=app/one"' in asked.text
    token = _token(guarded, "state:read", "app/")
    answer = _sign_in(guarded, token, "/ui/state?name=app/one")
    assert (answer.status_code, answer.headers["Location"]) == (303, "/ui/state?name=app/one")
    cookie = answer.headers["Set-Cookie"]
    assert all(part in cookie for part in ("HttpOnly", "SameSite=Strict", "Path=/ui"))
    page = _get(guarded, "/ui", token)
    assert "app/" in page.text
    assert "other" not in page.text
    assert _get(guarded, "/ui/state?name=other", token).status_code == 403
    assert _get(guarded, "/ui/ask", token).status_code == 403
    assert "expired or revoked" in _get(guarded, "/ui", "wrong").text


@pytest.mark.variant
@pytest.mark.parametrize("permission", ["outputs:read", "metrics:read", "state:write"])
def test_a_token_that_may_view_nothing_is_refused(guarded: Server, permission: str) -> None:
    token = _token(guarded, permission)
    pages = ("", "/held", "/drift", "/outputs", "/versions", "/find?q=a", "/drift?state=other")
    for page in (*pages, "/activity"):
        response = _get(guarded, f"/ui{page}", token)
        assert response.status_code == 403, page
        assert "does not have the permission state:view" in response.text
        assert "Sign out" in response.text
    assert "No state yet" in _get(guarded, "/ui", _token(guarded, "state:view", "unused/")).text


@pytest.mark.variant
def test_sorting_shows_only_the_states_of_the_token(guarded: Server) -> None:
    token = _token(guarded, "state:view", "app/")
    for column in ("name", "objects", "applied", "actor", "drift", "refreshed", "terraform"):
        page = _get(guarded, f"/ui?sort=-{column}", token).raise_for_status().text
        assert re.findall(r'href="/ui/state\?name=(.*?)"', page) == ["app%2Fone"]


def test_the_cookie_opens_only_the_page(guarded: Server) -> None:
    token = _token(guarded, "admin")
    assert _get(guarded, "/ui/ask", token).status_code == 200
    assert _get(guarded, "/v1/states/other", token).status_code == 401
    headers = {"Authorization": f"Bearer {token}"}
    assert httpx.get(f"{guarded.url}/ui", headers=headers).status_code == 401


@pytest.mark.parametrize("back", ["//evil.example/ui", "https://evil.example/ui", "/ui\r\nX: y"])
def test_signing_in_leads_to_no_other_site(guarded: Server, back: str) -> None:
    assert _sign_in(guarded, "x", back).headers["Location"] == "/ui"


def test_other_sites_get_nothing_but_may_link(service: Server) -> None:
    headers = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}
    answer = service.client.get("/ui/versions", headers=headers)
    assert answer.status_code == 403
    assert '<a class="link" href="/ui/versions">' in answer.text
    assert service.client.post("/ui/ask", headers=headers).status_code == 403


def test_errors_are_pages(service: Server) -> None:
    for path in ("/ui/nothing", "/ui/state?name=nothing", "/ui/state"):
        answer = service.client.get(path)
        assert answer.status_code in (400, 404)
        assert "<h1>" in answer.text
        assert "default-src 'none'" in answer.headers["Content-Security-Policy"]
    home = service.client.get("/", headers={"Accept": "text/html"})
    assert home.headers["Location"] == "/ui"


def test_a_refused_question_is_answered_with_the_reason(service: Server) -> None:
    answer = service.client.post("/ui/ask", data={"sql": "delete from resources"})
    assert answer.status_code == 400
    assert "DELETE is not allowed" in answer.text


@pytest.mark.variant
def test_a_new_installation_says_how_to_begin(newest_cluster: Cluster) -> None:
    with newest_cluster.clone() as database, running_server(database) as server:
        assert f"{server.url}/v1/states/prod" in server.client.get("/ui").text


def test_the_page_reads_only_what_analysts_may_read(service: Server) -> None:
    """Except for the check of the permission to ask in SQL."""
    texts = [
        node.value
        for path in WEB.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    ]
    called = set(re.findall(r"\bkl\.(\w+)\(", " ".join(texts))) - {"require_query"}
    query = """
        select p.proname
        from pg_proc as p
        where p.pronamespace = 'kl'::regnamespace
            and has_function_privilege('kl_analyst', p.oid, 'execute')
    """
    assert called
    assert called <= {name for (name,) in service.rows(query)}
