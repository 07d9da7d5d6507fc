"""The embedded database downloads PostgreSQL on a machine that has none."""

import os
import shutil
import signal
import socket
import ssl
import sys

import pytest

from pyengine.embedded import programs
from pyengine.errors import KilolockError
from tests.support.network.certificates import self_signed
from tests.support.network.conda_channel import running_channel
from tests.support.processes import prerequisites
from tests.support.processes.new_machine import PUSH, new_machine
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import NEWEST

pytestmark = pytest.mark.slow


@pytest.fixture
def channel():
    with running_channel() as running:
        running.package = running.publish(f"{NEWEST}.1")
        yield running


@pytest.fixture
def machine(channel):
    with new_machine() as new:
        new.variables |= {"KL_CONDA_CHANNEL": channel.url, "KL_DOWNLOADS": ""}
        new.patch = (
            'programs.installed = lambda program="postgres": {}\n'
            f"programs.SUPPORTED = range(15, {NEWEST + 1})"  # the package runs this version
        )
        yield new


@pytest.fixture
def downloads(channel, monkeypatch, tmp_path):
    """Hide PostgreSQL from this process, and return the directory of its downloads."""
    for release in ("16.3", "18.1"):
        channel.publish(release)
    monkeypatch.setattr(programs, "installed", lambda _="postgres": {})
    monkeypatch.setattr("pyengine.settings.default_data_dir", lambda: tmp_path / "kilolock")
    monkeypatch.setenv("KL_CONDA_CHANNEL", channel.url)
    monkeypatch.delenv("KL_DOWNLOADS", raising=False)
    return tmp_path / "kilolock-postgresql"


def failure(downloads):
    """Return the message of a download that must fail, and leave nothing but its lock."""
    with pytest.raises(KilolockError, match="15 or later is not installed") as caught:
        programs.get_server()
    assert {path.name for path in downloads.glob("*")} <= {"18.lock"}
    return caught.value.message


def test_the_first_command_downloads_postgresql_and_later_ones_use_it(machine, channel):
    printed = machine.kl(*PUSH, "app")
    assert f"conda-forge at 127.0.0.1 into {machine.downloads / str(NEWEST)}\n" in printed
    assert f"Installed postgresql {NEWEST}.1\n" in printed
    channel.requests.clear()
    query = "select 'has ' || min(state_name) from kl.inventory"
    assert "has app" in machine.kl("psql", "-c", query, module="server.commands")
    assert channel.requests == []


@pytest.mark.costly
def test_concurrent_first_starts_download_once_however_long_it_takes(machine, channel):
    channel.is_open.clear()
    # For these processes, the download takes an hour.
    slow = (
        "import time; now = time.monotonic; get = programs.get_server; from unittest import mock\n"
        "from pyengine.embedded import server\n"
        "server.time = mock.Mock(monotonic=now, sleep=time.sleep)\n"
        "def get_server(version, **options):\n"
        "    server.time.monotonic = lambda: now() + 3600\n"
        "    return get(version, **options)\n"
        "programs.get_server = get_server"
    )
    starts = [machine.start(*PUSH, name, patch=slow) for name in "abc"]
    wait_for(lambda: sum("Waiting for another" in start.output for start in starts) == 2)
    channel.is_open.set()
    for start in starts:
        start.finish()
    assert channel.downloads == [channel.package]


@pytest.mark.costly
@pytest.mark.parametrize("with_children", [True, pytest.param(False, marks=pytest.mark.costly)])
def test_a_killed_download_is_repeated(machine, channel, with_children):
    channel.is_open.clear()
    first = machine.start(*PUSH, "app")
    wait_for(lambda: channel.downloads)
    if with_children:
        first.signal_all()
    else:
        first.process.kill()
    first.finish(-signal.SIGKILL)
    assert not (machine.downloads / str(NEWEST)).exists()
    second = machine.start(*PUSH, "app")
    if not with_children:
        wait_for(lambda: "Waiting for another" in second.output)
    channel.is_open.set()
    second.finish()
    assert {path.name for path in machine.downloads.iterdir()} == {f"{NEWEST}", f"{NEWEST}.lock"}


def test_ctrl_c_stops_a_download(machine, channel):
    channel.is_open.clear()
    start = machine.start(*PUSH, "app")
    wait_for(lambda: channel.downloads)
    start.signal_all(signal.SIGINT)
    start.finish(130)
    assert [path.name for path in machine.downloads.iterdir()] == [f"{NEWEST}.lock"]


@pytest.mark.costly
def test_a_directory_keeps_its_major_version_and_can_get_a_newer_minor_one(machine, channel):
    machine.kl(*PUSH, "app")
    newer = channel.publish(f"{NEWEST}.2")
    channel.publish(f"{NEWEST + 1}.0")
    shutil.rmtree(machine.downloads)
    later_release = f"programs.SUPPORTED = range(15, {NEWEST + 2})"
    assert "\napp " in machine.kl("list", patch=later_release)
    assert channel.downloads == [channel.package, newer]


def test_a_database_url_causes_no_download(machine, channel, newest_cluster):
    with newest_cluster.clone() as database:
        machine.kl(*PUSH, "app", KL_DATABASE_URL=database.conninfo())
        url = database.conninfo("postgres")
        printed = machine.kl("psql", module="server.commands", code=2, KL_DATABASE_URL=url)
    assert "psql was not found" in printed
    assert channel.requests == []


@pytest.mark.quick
def test_an_installed_postgresql_comes_first(downloads, channel, monkeypatch, tmp_path):
    assert programs.get_server() == (18, downloads / "18/bin/postgres")
    channel.requests.clear()
    monkeypatch.setattr(programs, "installed", lambda program="postgres": {15: tmp_path / program})
    assert programs.get_server() == (15, tmp_path / "postgres")
    assert programs.get_server(18) == (18, downloads / "18/bin/postgres")
    assert programs.find_client("psql") == downloads / "18/bin/psql"  # it must read both
    assert channel.requests == []
    assert programs.get_server(16) == (16, downloads / "16/bin/postgres")


@pytest.mark.quick
@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("KL_DOWNLOADS", "never", "KL_DOWNLOADS is never"),
        ("KL_DOWNLOADS", "no", "invalid KL_DOWNLOADS 'no'"),
        ("KL_CONDA_CHANNEL", "/srv/channel", "invalid KL_CONDA_CHANNEL"),
    ],
)
def test_settings_that_prevent_a_download(downloads, channel, monkeypatch, name, value, reason):
    monkeypatch.setenv(name, value)
    assert reason in failure(downloads)
    assert channel.requests == []


def test_a_missing_extra_is_named(downloads, monkeypatch):
    monkeypatch.setitem(sys.modules, "rattler", None)
    assert "install 'py-rattler" in failure(downloads)


@pytest.mark.quick
def test_a_package_must_match_its_checksum(downloads, channel):
    channel.archives["postgresql-18.1-0.tar.bz2"] = channel.archives["postgresql-16.3-0.tar.bz2"]
    assert "hash mismatch" in failure(downloads)


@pytest.mark.quick
def test_a_package_must_have_a_checksum(downloads, channel):
    del channel.records["postgresql-18.1-0.tar.bz2"]["sha256"]
    assert "no SHA-256 checksum" in failure(downloads)


@pytest.mark.costly
def test_without_a_network_the_message_has_the_systems_command(downloads, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda name: name == "dnf")
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        monkeypatch.setenv("KL_CONDA_CHANNEL", f"http://127.0.0.1:{unused.getsockname()[1]}/c")
        assert failure(downloads).endswith("run: sudo dnf install postgresql-server")


def test_a_mirrors_password_reaches_only_the_mirror(downloads, channel, monkeypatch, capfd):
    monkeypatch.setenv("KL_CONDA_CHANNEL", channel.url.replace("//", "//ann:hunter2@"))
    del channel.archives["postgresql-18.1-0.tar.bz2"]
    assert "hunter2" not in failure(downloads)
    programs.get_server(16)
    assert {login for _, login in channel.requests} == {"Basic YW5uOmh1bnRlcjI="}
    assert "hunter2" not in capfd.readouterr().err
    [record] = downloads.glob("16/conda-meta/*.json")
    assert "hunter2" not in record.read_text()


def test_a_partly_removed_download_is_named(downloads):
    (downloads / "18/lib").mkdir(parents=True)
    with pytest.raises(KilolockError, match="18 is incomplete; remove it"):
        programs.get_server()


@pytest.mark.parametrize("fault", ["status 503", "broken body"])
def test_a_failed_request_is_repeated(downloads, channel, fault):
    channel.faults.append(fault)
    assert programs.get_server() == (18, downloads / "18/bin/postgres")
    assert channel.faults == []


def test_a_mirrors_url_is_trimmed_and_loopback_gets_no_proxy(downloads, channel, monkeypatch):
    monkeypatch.setenv("KL_CONDA_CHANNEL", f"\ufeff{channel.url} \n")
    with running_channel() as proxy:
        for name in ("NO_PROXY", "no_proxy"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("HTTP_PROXY", proxy.url)
        assert programs.get_server() == (18, downloads / "18/bin/postgres")
        assert proxy.requests == []


def test_an_unknown_ca_names_its_variable(downloads, monkeypatch, tmp_path):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*self_signed(tmp_path).values())
    with running_channel(tls) as private:
        monkeypatch.setenv("KL_CONDA_CHANNEL", private.url)
        assert "set SSL_CERT_FILE" in failure(downloads)


def test_missing_cas_name_their_variable(downloads, monkeypatch, tmp_path):
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(name, str(tmp_path / "missing"))
    assert "set SSL_CERT_FILE" in failure(downloads)


@pytest.mark.costly
def test_with_a_read_only_home_the_download_is_in_the_data_directory(machine, channel):
    (machine.home / "share").touch()  # not even root can create a directory below a file
    data = machine.home / "data"
    machine.kl(*PUSH, "app", KL_DATA_DIR=str(data))
    assert (data / f"kilolock-postgresql/{NEWEST}/bin/postgres").exists()
    query = "select 'has ' || min(state_name) from kl.inventory"
    printed = machine.kl("psql", f"--data-dir={data}", "-c", query, module="server.commands")
    assert "has app" in printed
    assert channel.downloads == [channel.package]


def test_a_download_in_another_users_data_directory_is_not_run(downloads, monkeypatch, tmp_path):
    planted = tmp_path / "data/kilolock-postgresql/18/bin/psql"
    planted.parent.mkdir(parents=True)
    planted.touch()
    assert programs.find_client("psql", data_dir=tmp_path / "data") == planted
    if os.geteuid() == 0:
        os.chown(tmp_path / "data", 1, 1)
    else:
        monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(KilolockError, match="psql was not found"):
        programs.find_client("psql", data_dir=tmp_path / "data")
    assert not downloads.exists()


def test_make_setup_names_the_licence_of_terraform(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(prerequisites, "TERRAFORM", tmp_path / "terraform")
    monkeypatch.setattr(prerequisites.conda_forge, "install", lambda *_: None)
    prerequisites.get_terraform()
    assert "Business Source License" in capsys.readouterr().err
