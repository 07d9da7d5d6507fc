"""kl asks a server for its release once, and sends nothing else to one of an earlier release."""

import asyncio
import json
import tomllib
from contextlib import aclosing
from importlib.metadata import version
from pathlib import Path

import click
import pytest

from cli.calls import rows_or_warn
from cli.terminal import Terminal
from pyengine.client.connections.http_client import HttpClient
from pyengine.client.connections.known_servers import MINOR_RELEASE, KnownServers
from pyengine.errors import KilolockError
from pyengine.settings import load
from tests.support.network.gateway import running_gateway
from tests.support.processes.client import ROOT
from tests.support.states.documents import encoded, state

JSON = {"Content-Type": "application/json"}
UNKNOWN_URL = (400, JSON, b'{"error": "invalid_request", "message": "unknown URL"}')
MAJOR, MINOR = MINOR_RELEASE


@pytest.fixture
def front(service):
    with running_gateway(service.url) as gateway:
        yield gateway


def release(number):
    return 200, JSON, json.dumps({"version": number}).encode()


def test_the_check_knows_the_release_of_kl():
    number = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    assert number.startswith(f"{MAJOR}.{MINOR}."), "set MINOR_RELEASE in known_servers.py"


def test_a_command_asks_once_below_v1_and_with_its_credentials(kl, front, backend, monkeypatch):
    backend.post(state(1))
    monkeypatch.setenv("KL_TOKEN", "t")
    assert kl("drift", "-state-url", f"{front.url}{backend.path}?tenant=a").exit_code == 0
    assert len(front.requests) > 1
    asked = [(path, headers["Authorization"]) for path, headers in front.release_requests]
    assert asked == [("/v1/version?tenant=a", "Bearer t")]


def test_the_request_keeps_the_path_prefix(kl, front):
    front.release_script = [UNKNOWN_URL, release("0.16.1")]
    assert kl("list", "-state-url", f"{front.url}/kilolock/").code == "server_too_old"
    asked = [path for path, _ in front.release_requests]
    assert asked == ["/kilolock/v1/version", "/kilolock/versionz"]


@pytest.mark.parametrize(
    "number", [f"{MAJOR}.{MINOR}.0.dev1", f"{MAJOR}.{MINOR}rc1", f"{MAJOR}.100.0", "10.0.0+build"]
)
def test_the_same_or_a_later_minor_release_is_accepted(kl, front, number):
    front.release_script = [release(number)]
    assert kl("list", "-state-url", front.url).exit_code == 0


@pytest.mark.parametrize("number", ["0.9.4", "0.16.99.dev1"])
def test_no_write_reaches_an_earlier_release(kl, front, backend, number):
    front.release_script = [release(number)]
    Path("s.json").write_bytes(encoded(state(1)))
    done = kl("state", "push", "s.json", "-state-url", front.url + backend.path)
    assert done.err == (
        f"kl: server_too_old: the server has release {number}, and kl has {version('kilolock')};"
        f" upgrade kld, or use kl {number}\n"
    )
    assert (done.exit_code, front.requests) == (1, [])


@pytest.mark.parametrize("response", [(404, {}, b"<html>"), release("7.1.0")])
def test_a_proxy_that_hides_the_number_of_an_earlier_release(kl, front, response):
    front.release_script = [UNKNOWN_URL, response]
    assert "the server has an earlier release" in kl("list", "-state-url", front.url).err
    assert front.requests == []


@pytest.mark.parametrize(
    "response", [(200, {}, b"<html>"), (200, JSON, b"[]"), release("latest"), release(17)]
)
def test_another_application_is_no_server(kl, front, response):
    front.release_script = [response]
    assert "which is not a Kilolock response" in kl("list", "-state-url", front.url).err
    assert front.requests == []


def test_no_concurrent_or_later_request_passes_the_check(front, tmp_path):
    async def run():
        settings = load({"state_url": front.url}, env={}, cwd=tmp_path)
        async with aclosing(HttpClient(settings, KnownServers(), Terminal())) as client:
            errors = []
            for size in (1, 3, 1):
                calls = [client.call("list_states", {}) for _ in range(size)]
                errors += await asyncio.gather(*calls, return_exceptions=True)
            return [error.code for error in errors]

    front.release_script = [(500, {}, b""), *[release("0.16.1")] * 3]
    assert asyncio.run(run()) == ["unexpected_answer", *["server_too_old"] * 4]
    assert front.requests == []


def test_a_refusal_fails_a_command_that_tolerates_errors(front):
    def command():
        rows_or_warn(click.get_current_context(), "list the states", "list_states")

    front.release_script = [release("0.16.1")]
    with pytest.raises(KilolockError, match="upgrade kld"):
        click.command(command).main([], obj={"state_url": front.url}, standalone_mode=False)
