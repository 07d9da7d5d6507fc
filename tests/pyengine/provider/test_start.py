"""Providers start, speak, and end. Nothing of them remains, whatever happens."""

import asyncio
import logging
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from pyengine.provider import process
from pyengine.provider.client import Provider
from pyengine.provider.errors import ProviderError
from tests.provider_stub.install import install_program
from tests.pyengine.provider.conftest import Stub
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for


async def first_call(program: Path) -> int:
    """Start a provider and call it; return its protocol."""
    async with await Provider.start(program) as provider:
        await provider.get_schema()
        return provider.protocol


def failure(program: Path) -> str:
    with pytest.raises(ProviderError) as caught:
        asyncio.run(first_call(program))
    assert caught.value.code == "provider_start_failed"
    return caught.value.message


@pytest.mark.variant
@pytest.mark.parametrize(
    "handshake",
    [
        {"line": "1|5|unix|SOCK|grpc"},
        {"line": "1|5|unix|SOCK|grpc||true"},
        {"line": "1|5|unix|SOCK|grpc|CERT"},
        {"line": "1|5|unix|SOCK|grpc|CERT==|true"},
        {"line": "1|5|unix|SOCK|grpc|", "then": "noise after", "stderr": "noise before"},
        {"line": "1|5|tcp|127.0.0.1:PORT|grpc|CERT"},
        {"line": "\n1|5|unix|SOCK|grpc|\n\n"},
    ],
)
def test_valid_handshakes(stub: Stub, handshake: dict[str, str]) -> None:
    assert asyncio.run(first_call(stub(handshake=handshake))) == 5


@pytest.mark.parametrize(
    ("output", "message"),
    [
        ("Starting widget provider...", "handshake: 'Starting widget provider...'"),
        ("1|5|unix|/x", "netrpc"),
        ("2|5|unix|/x|grpc|", "core protocol 2"),
        ("1|4|unix|/x|grpc|", "plugin protocol 4, grpc; supported are .* protocols 5 and 6"),
        ("1|7|unix|/x|grpc|", "plugin protocol 7"),
        ("1|5|unix|/x|grpc|" + "!" * 60, "base64"),
        ("1|5|unix|/" + "x" * 110 + "|grpc|", "too long"),
        ("1|5|tcp|8.8.8.8:1|grpc|", "8.8.8.8:1 is not a local address"),
        ("1|5|tcp|host:1|grpc|", "'host' does not appear to be"),
        ("", "exited without a handshake .exit code 0"),
    ],
)
def test_other_output_is_quoted_in_the_error(tmp_path: Path, output: str, message: str) -> None:
    error = failure(install_program(tmp_path, ["/bin/echo", output], source="acme/widget"))
    assert re.search(message, error), error


def test_program_that_fails(tmp_path: Path) -> None:
    script = ["/bin/sh", "-c", "echo usage: this is a plugin >&2; exit 3"]
    program = install_program(tmp_path, script, source="acme/widget")
    assert failure(program).endswith("(exit code 3); its output: usage: this is a plugin")
    program.chmod(0o644)
    assert "denied" in failure(program)
    program.unlink()
    assert "not found" in failure(program)


def test_silent_program_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "HANDSHAKE_TIMEOUT", 0.5)
    program = install_program(tmp_path, ["/bin/sleep", "100"], source="acme/widget")
    assert "no handshake within 0.5 s" in failure(program)


def test_program_gets_no_settings_of_ours(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = install_program(tmp_path, ["/usr/bin/env"], source="acme/my-cloud")
    monkeypatch.setenv("KL_DATABASE_URL", "secret")
    monkeypatch.setenv("PLUGIN_CLIENT_CERT", "of another client")
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    output = failure(program).splitlines()
    assert not [line for line in output if "KL_" in line or "PLUGIN_CLIENT_CERT" in line]
    expected = {
        "AWS_REGION=eu-west-1",
        f"TF_PLUGIN_MAGIC_COOKIE={process.MAGIC_COOKIE}",
        "PLUGIN_PROTOCOL_VERSIONS=5,6",
        "TF_LOG_SDK=off",
        "TF_LOG_PROVIDER_MY_CLOUD=warn",
    }
    assert expected <= set(output)


def test_output_is_read_all_the_time_and_logged(
    stub: Stub, caplog: pytest.LogCaptureFixture
) -> None:
    async def call_often() -> None:
        async with await Provider.start(stub(noise_bytes=300_000)) as provider:
            for _ in range(5):
                await provider.get_schema()

    with caplog.at_level(logging.DEBUG, logger="kilolock.provider"):
        asyncio.run(call_often())
    assert any("x" * 300_000 in record.getMessage() for record in caplog.records)


def test_program_runs_in_the_terraform_folder(tmp_path: Path) -> None:
    program = install_program(tmp_path, ["/bin/pwd"], source="acme/widget")

    async def start() -> None:
        async with await Provider.start(program, tmp_path) as provider:
            await provider.get_schema()

    with pytest.raises(ProviderError, match=re.escape(f"handshake: '{tmp_path}'")):
        asyncio.run(start())


@pytest.mark.variant
def test_works_outside_the_main_thread(stub: Stub) -> None:
    with ThreadPoolExecutor() as threads:
        assert threads.submit(asyncio.run, first_call(stub(protocol=6))).result() == 6


@pytest.mark.costly
def test_program_that_ignores_signals_is_killed_with_its_children(tmp_path: Path) -> None:
    script = "trap : TERM INT; sleep 100 & echo 1\\|5\\|unix\\|/x\\|grpc\\|; while :; do wait; done"
    program = install_program(tmp_path, ["/bin/sh", "-c", script], source="acme/widget")

    async def start_and_close() -> float:
        async with await Provider.start(program) as provider:
            with pytest.raises(ProviderError, match="UNAVAILABLE"):
                await provider.get_schema()
            begun = time.monotonic()
        return time.monotonic() - begun

    assert asyncio.run(start_and_close()) < 10


def test_cancelled_call_leaves_nothing(tmp_path: Path) -> None:
    program = install_program(tmp_path, ["/bin/sleep", "100"], source="acme/widget")

    async def cancel() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(first_call(program), 0.3)

    asyncio.run(cancel())


CLIENT = """
import asyncio, sys
from pathlib import Path
from pyengine.provider.client import Provider

async def main():
    provider = await Provider.start(Path(sys.argv[1]))
    await provider.get_schema()
    print("ready", flush=True)
    await asyncio.sleep(100)

asyncio.run(main())
"""


def test_provider_ends_when_its_client_is_killed(stub: Stub) -> None:
    environment = {**os.environ, "TMPDIR": tempfile.gettempdir()}
    client = subprocess.Popen(
        [sys.executable, "-c", CLIENT, str(stub())], stdout=subprocess.PIPE, env=environment
    )
    assert client.stdout is not None
    assert client.stdout.readline() == b"ready\n"
    [provider] = [p for p in psutil.Process(client.pid).children() if "python" in p.name()]
    assert list(Path(tempfile.gettempdir()).iterdir())
    client.kill()
    client.communicate()
    wait_for(lambda: not is_alive(provider))
