"""TLS by certificate and key."""

import signal
import ssl
from pathlib import Path

import httpx
import pytest

from server.commands import main
from tests.support.network.certificates import self_signed
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import serving

pytestmark = pytest.mark.variant


def _accepts(trust: ssl.SSLContext, url: str) -> bool:
    try:
        return httpx.get(f"{url}/healthz", verify=trust).is_success
    except httpx.ConnectError:
        return False


@pytest.mark.real_executables
def test_states_are_served_over_tls_only(newest_cluster: Cluster, tmp_path: Path) -> None:
    files = self_signed(tmp_path)
    trust = ssl.create_default_context(cafile=files["KL_TLS_CERT"])
    with (
        newest_cluster.clone() as database,
        serving(KL_DATABASE_URL=database.conninfo(), **files) as (server, url),
    ):
        assert url.startswith("https://127.0.0.1:")
        assert httpx.get(f"{url}/healthz", verify=trust).status_code == 200
        with pytest.raises(httpx.ConnectError):
            httpx.get(f"{url}/healthz")
        with pytest.raises(httpx.TransportError):
            httpx.get(f"http{url.removeprefix('https')}/healthz")

        renewed = ssl.create_default_context(cafile=self_signed(tmp_path)["KL_TLS_CERT"])
        server.send_signal(signal.SIGHUP)
        wait_for(lambda: _accepts(renewed, url))


@pytest.mark.parametrize("wrong", ["KL_TLS_CERT", "KL_TLS_KEY"])
def test_files_that_cannot_be_used_are_named(
    tmp_path: Path, wrong: str, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    files = self_signed(tmp_path)
    Path(files[wrong]).write_text("rubbish", encoding="utf-8")
    for name, value in files.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(SystemExit) as stopped:
        main(["serve", "--data-dir", str(tmp_path / "data")])
    assert stopped.value.code == 2
    assert files[wrong] in capfd.readouterr().err
