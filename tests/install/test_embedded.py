import asyncio
import contextlib
import stat
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import psycopg
import pytest

from pyengine import install
from pyengine.embedded import EmbeddedServer, embedded, exists
from pyengine.errors import KilolockError
from tests.support.servers.clusters import VERSIONS, short_folder

pytestmark = pytest.mark.slow

SETTINGS = {"fsync": "off", "shared_buffers": "16MB"}
USER = """
import asyncio, sys
from pathlib import Path
from pyengine.embedded import embedded
async def main():
    async with embedded(Path(sys.argv[1]), settings={"fsync": "off", "shared_buffers": "16MB"}):
        print("ready", flush=True)
        await asyncio.to_thread(sys.stdin.read)
asyncio.run(main())
"""


@pytest.fixture
def data_dir() -> Iterator[Path]:
    with short_folder() as folder:
        yield folder / "data"


def _server(data_dir: Path) -> psutil.Process | None:
    """Return the main process of PostgreSQL, if it runs."""
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if process.name() == "postgres" and str(data_dir / "pgdata") in process.cmdline():
                return process
    return None


def _use(data_dir: Path, query: str = "select 1") -> object:
    async def use() -> object:
        async with embedded(data_dir, settings=SETTINGS) as server:
            with psycopg.connect(server.conninfo("postgres"), autocommit=True) as conn:
                cursor = conn.execute(query.encode())
                row = cursor.fetchone() if cursor.description else None
                return row and row[0]

    return asyncio.run(use())


@contextlib.contextmanager
def _other_process(data_dir: Path) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-c", USER, str(data_dir)]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
        yield process


@pytest.mark.parametrize("version", VERSIONS)
def test_a_server_is_private_and_ends_with_its_use(data_dir: Path, version: int) -> None:
    async def use() -> None:
        assert not exists(data_dir)
        async with embedded(data_dir, version=version, settings=SETTINGS) as server:
            with psycopg.connect(server.conninfo()) as conn:
                row = conn.execute(
                    "select current_user, current_database(), current_setting('listen_addresses')"
                ).fetchone()
                assert row == ("kl_server", "kilolock", "")
                with pytest.raises(psycopg.Error):
                    conn.execute("select 'hunter2'::integer")
            for private in (data_dir / "socket", data_dir / "pgdata"):
                assert stat.S_IMODE(private.stat().st_mode) == 0o700
            postgres = _server(data_dir)
            assert postgres is not None
            assert postgres.uids().effective != 0

    asyncio.run(use())
    assert exists(data_dir)
    assert _server(data_dir) is None
    assert "hunter2" not in (data_dir / "server.log").read_text()
    # PostgreSQL may have to pass through the folders as another user. Nobody else may.
    for private in (data_dir, data_dir.parent):
        assert not private.stat().st_mode & (stat.S_IRWXO | stat.S_IRGRP | stat.S_IWGRP)


@pytest.mark.costly
@pytest.mark.parametrize("version", VERSIONS)
def test_a_folder_keeps_its_version_and_analysts_disturb_nobody(
    data_dir: Path, version: int
) -> None:
    async def use() -> None:
        async with embedded(data_dir, version=version, settings=SETTINGS):
            pass
        async with install.installed(data_dir) as server:
            with psycopg.connect(server.conninfo("kl_query"), autocommit=True) as conn:
                assert conn.info.server_version // 10000 == version
                for call in ("lo_create(0)", "pg_logical_emit_message(false, 'a', 'b')"):
                    with pytest.raises(psycopg.errors.InsufficientPrivilege):
                        conn.execute(f"select {call}".encode())

    asyncio.run(use())


def test_the_user_of_postgres_cannot_trick_root(
    data_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KL_STATIC_TOKEN", "hunter2")
    _use(data_dir)
    victim = data_dir.parent / "victim"
    victim.write_text("untouched")
    for name in ("server.log", "kilolock.conf", "postmaster.pid"):
        (data_dir / "pgdata" / name).unlink(missing_ok=True)
        (data_dir / "pgdata" / name).symlink_to(victim)
    with _other_process(data_dir):
        postgres = _server(data_dir)
        assert postgres is not None
        assert "hunter2" not in str(postgres.environ())
    assert victim.read_text() == "untouched"


def test_processes_share_a_server_and_the_last_one_stops_it(data_dir: Path) -> None:
    with _other_process(data_dir) as first, _other_process(data_dir) as second:
        server = _server(data_dir)
        first.communicate()
        assert _server(data_dir) == server is not None
        second.communicate()
        assert _server(data_dir) is None


def test_many_start_at_once_on_an_empty_folder(data_dir: Path) -> None:
    async def one() -> object:
        async with embedded(data_dir, settings=SETTINGS) as server:
            with psycopg.connect(server.conninfo()) as conn:
                row = conn.execute("select pg_postmaster_start_time()").fetchone()
            await everybody.wait()
            return row

    async def all_of_them() -> set[object]:
        return set(await asyncio.gather(*(one() for _ in range(6))))

    everybody = asyncio.Barrier(6)
    assert len(asyncio.run(all_of_them())) == 1
    assert _server(data_dir) is None


@pytest.mark.costly
def test_a_killed_process_leaves_no_server(data_dir: Path) -> None:
    with _other_process(data_dir) as process:
        server = _server(data_dir)
        assert server is not None
        guard = server.parent()
        assert guard is not None
        process.kill()
    _, alive = psutil.wait_procs([server, guard], timeout=60)
    assert alive == []


def test_a_temporary_folder_disappears_with_its_server(data_dir: Path) -> None:
    server = EmbeddedServer(data_dir, settings=SETTINGS, temporary=True)
    asyncio.run(server.start())
    asyncio.run(server.stop())
    deadline = time.monotonic() + 60
    while data_dir.exists():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_crashed_server_recovers_its_data(data_dir: Path) -> None:
    async def crash() -> None:
        async with embedded(data_dir, settings=SETTINGS) as server:
            with psycopg.connect(server.conninfo("postgres")) as conn:
                conn.execute("create table kept as select 1 as one")
            postgres = _server(data_dir)
            assert postgres is not None
            for process in [postgres, *postgres.children()]:
                process.kill()

    asyncio.run(crash())
    # The number of the dead server may belong to another program of its user by now.
    owner = (data_dir / "pgdata").stat().st_uid
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, user=owner) as other:
        for name in ("pgdata/postmaster.pid", "socket/.s.PGSQL.5432.lock"):
            lines = (data_dir / name).read_text().splitlines()
            (data_dir / name).write_text("\n".join([str(other.pid), *lines[1:]]))
        assert _use(data_dir, "select one from kept") == 1
        other.communicate()


def test_an_unfinished_cluster_is_made_again(data_dir: Path) -> None:
    leftover = data_dir / "pgdata.new" / "base"
    leftover.mkdir(parents=True)
    _use(data_dir)
    assert not leftover.exists()


def test_a_long_path_gets_a_private_socket_elsewhere(data_dir: Path) -> None:
    folder = _use(data_dir / ("d" * 120), "show unix_socket_directories")
    assert isinstance(folder, str)
    socket_dir = Path(folder)
    assert not socket_dir.is_relative_to(data_dir)
    assert stat.S_IMODE(socket_dir.stat().st_mode) == 0o700
    socket_dir.rmdir()
    socket_dir.symlink_to(data_dir)
    with pytest.raises(KilolockError, match="belongs to another user"):
        _use(data_dir / ("d" * 120))
    socket_dir.unlink()


def test_folders_that_cannot_be_used_are_named(data_dir: Path) -> None:
    _use(data_dir)
    (data_dir / "pgdata" / "PG_VERSION").write_text("14\n")
    with pytest.raises(KilolockError, match="PostgreSQL 14 is not installed"):
        _use(data_dir)
    with pytest.raises(KilolockError, match=str(data_dir / "users.lock")):
        _use(data_dir / "users.lock" / "data")


def test_a_server_that_cannot_start_points_to_its_log(data_dir: Path) -> None:
    server = EmbeddedServer(data_dir, settings={"shared_buffers": "none"})
    with pytest.raises(KilolockError, match=r"server\.log"):
        asyncio.run(server.start())
