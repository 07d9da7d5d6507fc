"""The webhook, identity providers and S3 are reached by the same rules as the server."""

import asyncio
import os
import ssl
from contextlib import ExitStack

import boto3
import httpx
import pytest

from pyengine.client.connections import identity, webhook
from pyengine.client.invocation import find_job_url
from pyengine.client.migration.sources.aws_clients import open_client
from pyengine.errors import KilolockError
from pyengine.network.http_options import proxy_variables
from pyengine.settings import load
from server import oidc
from tests.support.network.certificates import issued_by_intermediate, self_signed
from tests.support.network.gateway import running_gateway

OK = (200, {}, b'{"value": "token"}')
PADDED = "\ufeff%s \r\n"


def post_to_webhook(url):
    webhook.post(url, "text", "")


def request_job_token(url):
    variables = {"ACTIONS_ID_TOKEN_REQUEST_URL": url, "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "runner\n"}
    assert identity.find_id_token("kilolock", None, os.environ | variables) == "token"


def fetch_from_issuer(url):
    asyncio.run(oidc._request("GET", url))


CLIENTS = (post_to_webhook, request_job_token, fetch_from_issuer)


@pytest.fixture
def start(monkeypatch):
    """A function that starts a server with some responses. No variable names a proxy or a CA."""
    for name in list(os.environ):
        if name.upper().endswith("_PROXY") or name.startswith("SSL_CERT_"):
            monkeypatch.delenv(name)
    monkeypatch.setattr(webhook, "PAUSES", (0, 0))
    monkeypatch.setattr(identity, "_PAUSES", (0,))

    with ExitStack() as stack:

        def start_server(*responses, tls=None):
            server = stack.enter_context(running_gateway("", tls))
            server.script += responses
            return server

        yield start_server


@pytest.fixture
def no_loopback(monkeypatch):
    """Let the proxy rules treat this machine like any other."""
    monkeypatch.setattr("pyengine.network.http_options.is_loopback", lambda _: False)


@pytest.mark.usefixtures("no_loopback")
@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_uses_the_proxy_except_for_a_network_in_no_proxy(start, client, monkeypatch):
    server, proxy = start(OK), start(OK)
    monkeypatch.setenv("HTTP_PROXY", PADDED % proxy.url)
    monkeypatch.setenv("NO_PROXY", "fd00::/8")
    client(server.url)
    assert (len(server.requests), len(proxy.requests)) == (0, 1)
    monkeypatch.setenv("NO_PROXY", "fd00::/8,127.0.0.0/8")
    client(server.url)
    assert (len(server.requests), len(proxy.requests)) == (1, 1)


@pytest.mark.usefixtures("no_loopback")
@pytest.mark.parametrize("client", CLIENTS)
def test_an_invalid_proxy_is_named_without_its_password(start, client, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", "ftp://ann:hunter2@127.0.0.1")
    with pytest.raises(KilolockError, match="invalid HTTP_PROXY") as caught:
        client(start().url)
    assert "hunter2" not in caught.value.message


@pytest.mark.parametrize("client", CLIENTS)
def test_an_unknown_ca_names_its_variable(start, client, monkeypatch, tmp_path):
    certificate, key = self_signed(tmp_path).values()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server = start(OK, tls=tls)
    with pytest.raises(KilolockError, match="set SSL_CERT_FILE"):
        client(server.url)
    monkeypatch.setenv("SSL_CERT_FILE", certificate)
    client(server.url)


@pytest.mark.parametrize("client", CLIENTS)
def test_an_intermediate_ca_is_enough(start, client, monkeypatch, tmp_path):
    chain, issuer = issued_by_intermediate(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(chain)
    server = start(OK, tls=tls)
    monkeypatch.setenv("SSL_CERT_FILE", str(issuer))
    client(server.url)
    assert len(server.requests) == 1


@pytest.mark.parametrize("client", [post_to_webhook, request_job_token])
def test_a_url_is_trimmed_and_status_503_is_retried(start, client):
    server = start((503, {}, b""), OK)
    client(PADDED % f"{server.url}/path")
    assert [path.partition("?")[0] for path, _ in server.requests] == ["/path"] * 2


def test_a_loopback_s3_endpoint_gets_no_proxy(start, monkeypatch):
    server, proxy = start((200, {}, b"")), start((200, {}, b""))
    monkeypatch.setenv("HTTP_PROXY", proxy.url)
    session = boto3.Session("test", "test", region_name="us-east-1")
    open_client(session, "s3", endpoint_url=server.url).get_object(Bucket="b", Key="k")
    assert (len(server.requests), len(proxy.requests)) == (1, 0)


def test_a_library_gets_variables_with_the_same_effect():
    env = {"https_proxy": "p:1\n", "NO_PROXY": ".a.example"}
    proxied = proxy_variables(httpx.URL("https://a.example"), env)
    assert proxied["HTTPS_PROXY"] == "http://p:1"
    assert "a.example" not in proxied["NO_PROXY"]
    direct = proxy_variables(httpx.URL("https://b.a.example"), env)
    assert direct["NO_PROXY"] == "b.a.example,.a.example"


@pytest.mark.parametrize(
    ("setting", "url"),
    [
        ("state_url", "https://a.example/v1/states/app"),
        ("public_url", "https://a.example"),
        ("database_url", "postgresql:///app"),
        ("read_url", "postgresql:///app"),
        ("query_url", "postgresql:///app"),
    ],
)
def test_a_url_setting_is_trimmed(setting, url, tmp_path):
    variable = f"KL_{setting.upper()}"
    assert getattr(load(env={variable: PADDED % url}, cwd=tmp_path), setting) == url
    assert getattr(load(env={variable: "\n"}, cwd=tmp_path), setting) is None


def test_the_url_of_a_job_is_trimmed():
    assert find_job_url({"BUILD_URL": PADDED % "https://ci.example/7"}) == "https://ci.example/7"
