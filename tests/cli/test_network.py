"""`kl` behind what stands in front of a server: TLS gateways, redirects, proxies, outages."""

import asyncio
import base64
import json
import os
import ssl
import subprocess
import sys
from contextlib import ExitStack, aclosing
from pathlib import Path

import httpx
import pytest

from cli.terminal import Terminal
from pyengine.client.connections import http_client
from pyengine.client.connections.known_servers import KnownServers
from pyengine.errors import KilolockError
from pyengine.network.http_options import proxy_for
from pyengine.settings import load
from tests.support.modules.terraform import Terraform, programs
from tests.support.network.certificates import self_signed
from tests.support.network.gateway import running_gateway
from tests.support.network.proxy import losing_answers
from tests.support.servers.service import serving
from tests.support.states.documents import encoded, resource, state


@pytest.fixture
def gateway(service, monkeypatch):
    for name in list(os.environ):
        if name.upper().endswith("_PROXY") or name.startswith("SSL_CERT_"):
            monkeypatch.delenv(name)
    with ExitStack() as stack:
        yield lambda tls=None: stack.enter_context(running_gateway(service.url, tls))


@pytest.fixture
def waits(monkeypatch):
    """The seconds that `kl` would have waited."""
    seconds = []

    async def note(wait):
        seconds.append(wait)

    monkeypatch.setattr(http_client, "sleep", note)
    return seconds


@pytest.fixture
def tls(tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*self_signed(tmp_path).values())
    return context


def _backend(address, **arguments):
    lines = (f"{k} = {json.dumps(v)}\n" for k, v in {"address": address, **arguments}.items())
    Path("main.tf").write_text(f'terraform {{\nbackend "http" {{\n{"".join(lines)}}}\n}}\n')


def _error(code, **details):
    body = json.dumps({"error": code, "message": "no", "details": details}).encode()
    return 503, {"Content-Type": "application/json"}, body


@pytest.mark.slow
def test_retries_honour_retry_after_and_repeat_the_body(kl, gateway, backend, waits):
    front, document = gateway(), state(1, resource("a"))
    Path("s.json").write_bytes(encoded(document))
    front.script = [
        (503, {"Retry-After": "7"}, b"<html>"),
        (429, {"Retry-After": "Wed, 21 Oct 2015 07:28:00 GMT"}, b""),
        (503, {"Retry-After": "soon"}, b""),
        _error("database_unavailable", may_have_committed=True),
    ]
    assert kl("state", "push", "s.json", "-state-url", front.url + backend.path).exit_code == 0
    front.script = [_error("database_unavailable")]
    assert json.loads(kl("state", "pull", "-state-url", front.url + backend.path).out) == document
    assert waits == [7, 0, 4, 8, 1]


@pytest.mark.parametrize(
    ("response", "retry_max", "retries"),
    [
        (_error("database_unavailable"), "", 4),
        (_error("database_unavailable"), "0", 0),
        (_error("database_unavailable", may_have_committed=True), "", 4),
        (_error("query_door_closed"), "", 0),
        ((503, {"Retry-After": "86400"}, b""), "", 0),
        ((502, {}, b"<html>"), "", 4),
        ((504, {}, b""), "2", 2),
        ((500, {}, b""), "", 0),
    ],
)
def test_retries_end(kl, gateway, waits, monkeypatch, response, retry_max, retries):
    monkeypatch.setenv("TF_HTTP_RETRY_MAX", retry_max)
    front = gateway()
    front.script = [response] * 9
    assert kl("list", "-state-url", front.url).exit_code == 1
    assert (len(waits), len(front.requests)) == (retries, retries + 1)


def test_reads_uploads_and_previews_outlive_gateway_errors(kl, gateway, backend, waits):
    front = gateway()
    Path("s.json").write_bytes(encoded(state(1, resource("a"))))
    for words in (
        ("state", "push", "s.json"),
        ("state", "pull"),
        ("history",),
        ("query", "select 1"),
        ("state", "rm", "-dry-run", "terraform_data.a"),
    ):
        front.script = [(502, {}, b"<html>"), (504, {}, b"")]
        assert kl(*words, "-state-url", front.url + backend.path).exit_code == 0
    assert (waits, backend.versions()) == ([1, 2] * 5, 1)


@pytest.mark.parametrize(
    "response",
    [(502, {}, b""), (504, {}, b""), _error("database_unavailable", may_have_committed=True)],
)
def test_a_change_that_may_be_applied_is_not_repeated(kl, gateway, backend, waits, response):
    front = gateway()
    front.script = [_error("database_unavailable"), response]
    done = kl("rollback", "-to", "@1", "-state-url", front.url + backend.path)
    assert (done.exit_code, waits, len(front.requests)) == (1, [1], 2)
    assert ("may have been applied" in done.err) == (response[0] != 503)


def test_a_forced_upload_is_not_repeated(kl, gateway, backend, waits):
    front = gateway()
    front.script = [(502, {}, b"")]
    Path("s.json").write_bytes(encoded(state(1)))
    done = kl("state", "push", "-force", "s.json", "-state-url", front.url + backend.path)
    assert (done.code, waits) == ("unexpected_answer", [])


def test_a_lost_response_is_requested_again_if_that_is_safe(service, backend, waits, tmp_path):
    async def run(proxy):
        settings = load({"state_url": proxy.url}, env={}, cwd=tmp_path)
        async with aclosing(http_client.HttpClient(settings, KnownServers(), Terminal())) as client:
            await client.call("check_health", {})
            proxy.lose += ["POST"]
            await client.call("state_history", {"state": backend.name})
            proxy.lose += ["POST"]
            await client.call("rollback_state", {"state": backend.name, "to": "@1", "apply": True})

    backend.post(state(1, resource("a")))
    backend.post(state(2))
    with losing_answers(service.url) as proxy, pytest.raises(KilolockError, match="broke"):
        asyncio.run(run(proxy))
    assert (waits, backend.versions()) == ([1], 3)


@pytest.mark.parametrize("status", [307, 308])
def test_a_redirect_keeps_the_body_but_credentials_stay(kl, gateway, backend, status):
    backend.post(state(1))
    front, other, path = gateway(), gateway(), "/v1/call/state_history"
    _backend(front.url + backend.path, password="hunter2", headers={"X-Key": "hunter2"})
    away = (status, {"Location": other.url + path}, b"")
    front.script = [(status, {"Location": path}, b""), away]
    assert len(kl("history", "-json").json) == 1
    sent = [str(headers).count("hunter2") for _, headers in front.requests + other.requests]
    assert sent == [2, 2, 0]
    front.script, other.script = [away], [(401, {}, b"")]
    assert f"{other.url}{path}, which was not sent your token" in kl("history").err
    front.script = [(status, {"Location": path}, b"")] * 20
    assert "in a loop" in kl("history").err


def test_a_redirect_may_add_tls_but_not_remove_it(kl, gateway, tls, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", "cert.pem")
    monkeypatch.setenv("KL_TOKEN", "t")
    plain, secure, path = gateway(), gateway(tls), "/v1/call/list_states"
    secure.script = [(307, {"Location": plain.url + path}, b"")]
    assert "does not use https" in kl("list", "-state-url", secure.url).err
    assert plain.requests == []
    plain.script = [(308, {"Location": secure.url + path}, b"")]
    assert kl("list", "-state-url", plain.url).exit_code == 0
    assert secure.requests[-1][1]["Authorization"] == "Bearer t"


def test_tls_settings_of_the_backend_hold_for_its_server_only(kl, gateway, tls, monkeypatch):
    front, other, ca = gateway(tls), gateway(tls), Path("cert.pem").read_text()
    assert "CERTIFICATE_VERIFY_FAILED" in kl("list", "-state-url", front.url).err
    for arguments in ({"skip_cert_verification": True}, {"client_ca_certificate_pem": ca}):
        _backend(f"{front.url}/v1/states/s", **arguments)
        assert kl("list").exit_code == kl("list", "-state-url", front.url).exit_code == 0
        assert "CERTIFICATE_VERIFY_FAILED" in kl("list", "-state-url", other.url).err
    monkeypatch.setenv("KL_STATE_URL", other.url)
    monkeypatch.setenv("TF_HTTP_CLIENT_CA_CERTIFICATE_PEM", ca)
    assert kl("list").exit_code == 0
    monkeypatch.setenv("TF_HTTP_CLIENT_CA_CERTIFICATE_PEM", "cert.pem")
    assert "must contain a PEM certificate" in kl("list").err


def test_ssl_cert_dir_takes_plain_pem_files(kl, gateway, tls, monkeypatch):
    front, directory = gateway(tls), Path("trusted")
    (directory / "subdirectory").mkdir(parents=True)
    (directory / "dangling").symlink_to("nothing")
    (directory / "binary").write_bytes(b"\xff\0")
    monkeypatch.setenv("SSL_CERT_DIR", f"missing{os.pathsep}{directory}")
    assert "CERTIFICATE_VERIFY_FAILED" in kl("list", "-state-url", front.url).err
    broken = "# Zürich\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    (directory / "company").write_text(broken + Path("cert.pem").read_text(), newline="\r\n")
    assert kl("list", "-state-url", front.url).exit_code == 0


def test_a_gateway_sees_from_kl_what_it_sees_from_terraform(kl, gateway, tls, backend, tmp_path):
    backend.post(state(1))
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations("cert.pem")
    front = gateway(tls)
    address = f"{front.url}{backend.path}?tenant=a"
    arguments = {"skip_cert_verification": True, "username": "ann", "password": "pä"}
    _backend(address, **arguments)
    assert kl("list").code == "server_unavailable"
    arguments["client_certificate_pem"] = Path("cert.pem").read_text()
    _backend(address, **arguments)
    assert "its unencrypted key" in kl("list").err
    _backend(address, **arguments, client_private_key_pem=Path("key.pem").read_text())
    Terraform(tmp_path, next(iter(programs().values())))("init")
    assert kl("state", "pull").json["serial"] == 1
    login = f"Basic {base64.b64encode('ann:pä'.encode()).decode()}"
    seen = {("tenant=a" in path, headers["Authorization"]) for path, headers in front.requests}
    assert seen == {(True, login)}


def test_a_proxy_is_used_except_for_loopback(kl, gateway, service, monkeypatch):
    proxy = gateway()
    monkeypatch.setenv("HTTP_PROXY", proxy.url.removeprefix("http://"))
    assert kl("list", "-state-url", service.url).exit_code == 0
    assert proxy.requests == []
    monkeypatch.setattr("pyengine.network.http_options.is_loopback", lambda _: False)
    assert kl("list", "-state-url", service.url).exit_code == 0
    assert [path for path, _ in proxy.requests] == [f"{service.url}/v1/call/list_states"]
    monkeypatch.setenv("HTTP_PROXY", proxy.url.replace("http://", "ftp://ann:hunter2@"))
    refused = kl("list", "-state-url", service.url).err
    assert "invalid HTTP_PROXY" in refused
    assert "hunter2" not in refused


@pytest.mark.parametrize(
    ("no_proxy", "direct", "proxied"),
    [
        ("", "localhost 127.0.0.2 [::1]", "a.example"),
        ("*", "a.example 192.0.2.1", ""),
        ("x, A.example,", "a.example b.a.example", "ba.example"),
        (".a.example", "b.a.example", "a.example"),
        ("*.a.example", "b.a.example", "a.example"),
        ("a.example:443", "a.example", "a.example:8443"),
        ("192.0.2.1/25,2001:db8::/64", "192.0.2.9 [2001:db8::1]", "192.0.2.200 a.example"),
        ("[2001:db8::1]:1,2001:db8::2", "[2001:db8::1]:1 [2001:db8::2]", "[2001:db8::1]"),
    ],
)
def test_no_proxy(no_proxy, direct, proxied):
    env = {"HTTPS_PROXY": "p:1", "https_proxy": "no", "no_proxy": no_proxy}
    for hosts, expected in ((direct, None), (proxied, "http://p:1")):
        for host in hosts.split():
            assert proxy_for(httpx.URL(f"https://{host}"), env) == expected
            assert proxy_for(httpx.URL(f"http://{host}"), env) is None


def test_a_token_is_stripped_and_never_printed(kl, gateway, monkeypatch):
    front = gateway()
    for token in ("hunter2\n", " hunter2\r\n", "\ufeffhunter2"):
        monkeypatch.setenv("KL_TOKEN", token)
        assert kl("list", "-state-url", front.url).exit_code == 0
        assert front.requests[-1][1]["Authorization"] == "Bearer hunter2"
    _backend(f"{front.url}/v1/states/s", headers={"X-Key": "hunter2\nx"})
    refused = [kl("list")]
    monkeypatch.setenv("KL_TOKEN", "hunter2\nx")
    refused.append(kl("list", "-state-url", front.url))
    assert [(done.exit_code, "hunter2" in done.err) for done in refused] == [(2, False)] * 2


@pytest.mark.slow
def test_a_command_outlives_a_restart_of_the_server(service, tmp_path, monkeypatch):
    token = "hunter2\n"  # the server and Terraform get the same CI secret
    env = {
        "KL_DATABASE_URL": service.database.conninfo(),
        "KL_AUTH": "static",
        "KL_STATIC_TOKEN": token,
    }
    with ExitStack() as stack:
        _, url = stack.enter_context(serving(**env))
        assert httpx.post(f"{url}/v1/call/list_states", auth=("ci", token)).status_code == 200

        async def restart(_):
            stack.enter_context(serving("--listen", url.removeprefix("http://"), **env))

        async def run():
            settings = load({"state_url": url}, env={"KL_TOKEN": token}, cwd=tmp_path)
            async with aclosing(
                http_client.HttpClient(settings, KnownServers(), Terminal())
            ) as client:
                await client.call("check_health", {})
                stack.close()
                assert isinstance(json.loads(await client.call("list_states", {})), list)

        monkeypatch.setattr(http_client, "sleep", restart)
        asyncio.run(run())


@pytest.mark.parametrize("name", ["ALL_PROXY", "all_proxy"])
def test_all_proxy_is_the_fallback(name):
    env = {name: "socks5://all:1", "https_proxy": "p:1", "NO_PROXY": "b.test"}
    found = [
        proxy_for(httpx.URL(u), env) for u in ("http://a.test", "https://a.test", "http://b.test")
    ]
    assert found == ["socks5://all:1", "http://p:1", None]


_FORKING = """
import os, sys
from pyengine.client.invocation import Invocation
from cli.terminal import Terminal
from pyengine.errors import KilolockError
from pyengine.settings import load

with Invocation(Terminal()) as invocation:
    call_server = invocation.connections.call_server
    call_server(load({"state_url": sys.argv[1] + "/v1/states/a"}), "list_states")
    print("reached", flush=True)
    input()
    if os.fork() == 0:
        try:
            call_server(load({"state_url": sys.argv[1] + "/v1/states/b"}), "list_states")
        except KilolockError:
            os._exit(0)
    os.wait()
"""


@pytest.mark.slow
def test_a_forked_process_knows_that_the_server_has_responded(service, tmp_path):
    with running_gateway(service.url) as front:
        process = subprocess.Popen(
            [sys.executable, "-c", _FORKING, front.url],
            env=os.environ | {"TF_HTTP_RETRY_MAX": "1"},
            cwd=tmp_path,
            text=True,
            **dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE),
        )
        assert process.stdout.readline() == "reached\n"
    assert process.communicate("\n")[1] == "kl: the server is unavailable; retrying in 1 s\n"


@pytest.mark.parametrize("place", ["TF_HTTP_ADDRESS", ".kl.toml", "backend"])
def test_a_space_after_the_address_selects_no_state(kl, backend, monkeypatch, place):
    address = f"{backend.address} "
    if place == "backend":
        _backend(address)
    elif place == ".kl.toml":
        Path(place).write_text(f'state_url = "{address}"')
    else:
        _backend("")
        monkeypatch.setenv(place, address)
    Path("s.json").write_bytes(encoded(state(1)))
    done = kl("state", "push", "s.json")
    assert done.exit_code == 2, done.err
    assert "white space" in done.err
