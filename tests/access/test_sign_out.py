"""Signing out revokes the token of that sign-in, and no other."""

import threading
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest

from pyengine.client.connections import sign_in_expiry
from pyengine.settings import trust
from tests.support.servers.daemons import free_ports
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state


@pytest.fixture
def sign_in(guarded, issuer):
    """Return the token of a person's new sign-in, or that of a job."""
    rule = uuid.uuid4().hex
    settings = {"issuer": issuer.url, "audience": "kl", "claims": {"team": "a"}}
    guarded.server.call("create_rule", name=rule, permissions=["admin"], **settings)

    def run(**claims):
        id_token = issuer.sign("kl", team="a", **claims or {"upn": "ann"})
        response = guarded.server.client.post(
            "/v1/token", json={"rule": rule, "id_token": id_token}
        )
        return response.raise_for_status().json()["token"]

    return run


def sign_out(server, token):
    return server.client.post("/ui/sign-in", headers={"Cookie": f"kilolock_token={token}"})


def is_valid(guarded, token):
    return guarded.request(token, "POST", "/v1/call/list_states").is_success


def save(url, token):
    trust.approve(url)
    trust.save_token(url, token)
    sign_in_expiry.remember(url, token, "2100-01-01T00:00:00+00:00")


def test_the_web_ui_revokes_only_its_own_sign_in(guarded, sign_in):
    token, others = sign_in(), [sign_in(), sign_in(run_id="1"), guarded.token("state:view")]
    assert is_valid(guarded, token)
    for each in (token, token, "unknown", *others[1:]):
        response = sign_out(guarded.server, each)
        assert response.status_code == 303
        assert "Max-Age=0" in response.headers["Set-Cookie"]
    assert not is_valid(guarded, token)
    assert [is_valid(guarded, each) for each in others] == [True, True, True]
    query = "select actor from kl.events where kind = 'revoke_token' order by event_id desc limit 1"
    assert guarded.server.rows(query) == [("ann",)]


@pytest.mark.variant
def test_another_server_that_knew_the_token_refuses_it_at_once(guarded, sign_in):
    token, backend = sign_in(), guarded.server.backend()
    backend.post(state(1, resource())).raise_for_status()
    headers = {"Authorization": f"Bearer {token}", "Cookie": f"kilolock_token={token}"}
    with running_server(guarded.server.database, KL_AUTH="database") as other:

        def statuses():
            responses = [other.client.get(p, headers=headers) for p in (backend.path, "/ui")]
            responses.append(other.client.get("/metrics", headers=headers))
            query = other.client.post("/v1/query", json={"sql": "select 1"}, headers=headers)
            return {response.status_code for response in (*responses, query)}

        assert statuses() == {200}
        sign_out(guarded.server, token)
        assert statuses() == {401}


@pytest.mark.variant
def test_a_failure_in_the_database_keeps_the_cookie(guarded, sign_in):
    token, server = sign_in(), guarded.server
    server.superuser.execute("revoke execute on function kl.sign_out from kl_server")
    try:
        response = sign_out(server, token)
    finally:
        server.superuser.execute("grant execute on function kl.sign_out to kl_server")
    assert response.is_error
    assert "You are still signed in" in response.text
    assert "Sign out</button>" in response.text
    assert "Set-Cookie" not in response.headers


def test_kl_logout(guarded, sign_in, kl, tmp_path):
    url, token = guarded.server.url, sign_in()
    trust.approve("https://other.example.com")
    save(url, token)
    done = kl("logout", f"{url}/")
    assert (done.exit_code, done.lines[0]) == (0, "signed out; your token is revoked")
    assert not is_valid(guarded, token)
    kept = [file.read_text() for file in (tmp_path / "config").rglob("*") if file.is_file()]
    assert kept == ["https://other.example.com\n"]
    again = kl("logout", url)
    assert again.exit_code == 2
    assert "you are not signed in" in again.err


@pytest.mark.variant
def test_kl_logout_revokes_an_expired_token_that_could_still_save(guarded, sign_in, kl):
    url, token = guarded.server.url, sign_in()
    expire = "update kl_internal.tokens set expires_at = now() where hint = %(hint)s returning 1"
    guarded.server.rows(expire, hint=token[:9])
    save(url, token)
    assert "your token is revoked" in kl("logout", url).lines[0]
    save(url, token)
    assert "had already ended" in kl("logout", url).lines[0]
    assert trust.saved_token(url) is None


@pytest.mark.variant
def test_kl_logout_revokes_no_long_lived_token(guarded, kl, monkeypatch):
    url, token = guarded.server.url, guarded.token("state:read")
    monkeypatch.setenv("KL_TOKEN", token)
    assert kl("login", url).exit_code == 0
    assert kl("logout", url).exit_code == 0
    save(url, token)
    assert "did not revoke" in kl("logout", url).lines[0]
    assert is_valid(guarded, token)


def assert_logout_fails(kl, url):
    save(url, "kl_saved")
    done = kl("logout", url)
    assert (done.exit_code, done.lines) == (1, [])
    assert "you are still signed in" in done.err
    assert trust.saved_token(url) == "kl_saved"


def test_kl_logout_fails_if_the_server_is_down(kl):
    assert_logout_fails(kl, f"http://127.0.0.1:{free_ports(1)[0]}")


@pytest.mark.variant
def test_kl_logout_does_not_take_a_proxy_for_the_server(kl):
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_error(httpx.codes.UNAUTHORIZED)

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        assert_logout_fails(kl, f"http://127.0.0.1:{proxy.server_port}")
        proxy.shutdown()
