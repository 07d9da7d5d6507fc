"""kld backup and kld restore, between servers and versions, while others write."""

import os
import stat
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from uuid import uuid4

import psycopg
import pytest

from server.commands import main
from tests.support.servers.clusters import VERSIONS, Cluster, Database, shared_cluster, short_folder
from tests.support.servers.placing import move_environment
from tests.support.servers.service import Server, running_server, serving
from tests.support.servers.writing import put
from tests.support.states.documents import encoded, lock_info, resource, state

pytestmark = pytest.mark.slow

Kld = Callable[..., tuple[int, str]]


@pytest.fixture
def kld(capfd: pytest.CaptureFixture[str]) -> Kld:
    """Run kld in this process; return its exit code and what it printed."""

    def run(*words: str) -> tuple[int, str]:
        with pytest.raises(SystemExit) as stopped:
            main(words)
        return int(stopped.value.code or 0), "".join(capfd.readouterr())

    return run


@pytest.fixture
def migrated(newest_cluster: Cluster) -> Iterator[Database]:
    with newest_cluster.clone() as database:
        yield database


def _write_until(done: Event, server: Server) -> int:
    """Write versions one after the other, and return the number of the last one."""
    number = 1
    while not done.is_set():
        number += 1
        answer = server.client.post("/v1/states/busy", content=encoded(state(number)))
        assert answer.is_success
    return number


def test_a_backup_is_complete_while_others_write(
    kld: Kld, migrated: Database, cluster: Cluster, tmp_path: Path
) -> None:
    file, done = tmp_path / "all.dump", Event()
    with running_server(migrated) as server, ThreadPoolExecutor() as pool:
        document = encoded(state(1))
        for name in ("kept", "busy"):
            assert server.client.post(f"/v1/states/{name}", content=document).is_success
        kept = server.client.get("/v1/states/kept").content
        server.call("ignore_drift", state="kept", address="*", attribute="size", reason="why")
        writer = pool.submit(_write_until, done, server)
        assert kld("backup", str(file), "--database-url", migrated.conninfo("postgres"))[0] == 0
        done.set()
        assert writer.result() > 1
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert list(tmp_path.iterdir()) == [file]

    with cluster.empty_database() as target:
        url = ("--database-url", target.conninfo("postgres"))
        code, text = kld("restore", str(file), *url)
        assert code == 0, text
        assert "states restored: 2, no corruption" in text
        assert "kl unlock STATE" in text
        with running_server(target) as server:  # its login has all rights again
            assert server.client.get("/v1/states/kept").content == kept
            assert server.rows("select count(*) from kl.events where kind = 'restore'") == [(1,)]
            assert len(server.call("list_drift_rules", state="kept")) == 1
            assert server.backend("kept").post(state(2)).status_code == 423
            server.call("force_unlock", state="kept")
            assert server.backend("kept").post(state(2)).is_success
        code, text = kld("restore", str(file), *url)
        assert code == 1, text
        assert "already has Kilolock's schema" in text


@pytest.mark.variant
def test_a_restore_locks_every_state(kld, migrated, tmp_path):
    file = str(tmp_path / "all.dump")
    with running_server(migrated) as server:
        for name in ("free", "frozen", "reserved", "sliced"):
            server.backend(name).post(state(1, resource("a"))).raise_for_status()
        server.call("lock_manually", state="frozen", reason="never apply")
        wanted = [{"address_glob": "terraform_data.a", "mode": "write"}]
        server.call("acquire_reservations", state="reserved", apply_id=str(uuid4()), want=wanted)
        part = server.backend("sliced").slice("part", "terraform_data.a")
        part.lock(lock_info("old")).raise_for_status()
        server.backend("unwritten").lock(lock_info("first")).raise_for_status()
    assert kld("backup", file, "--database-url", migrated.conninfo("postgres"))[0] == 0

    with migrated.cluster.empty_database() as target:
        code, text = kld("restore", file, "--database-url", target.conninfo("postgres"))
        assert code == 0, text
        assert "kl unlock -all" in text
        with running_server(target) as server:
            reason = "restored from a backup"
            assert server.rows("select state_name, reason from kl.holders order by 1") == [
                ("free", reason),
                ("frozen", f"never apply; also {reason}"),
                ("reserved", reason),
                ("sliced", reason),
                ("unwritten", reason),
            ]
            assert reason in server.backend("free").lock(lock_info("run")).json()["ID"]
            assert server.backend("free").unlock(None).status_code == 409
            server.call("release_manual_locks")
            assert server.rows("select from kl.holders where not waits") == []


@pytest.mark.costly
def test_a_manual_lock_moves_with_its_environment(migrated):
    """The outdated copies in a restored main database are locked, and must still make way."""
    put(migrated, "kept", state(1))
    with migrated.cluster.empty_database() as away, running_server(migrated) as server:
        server.call("lock_manually", state="kept", reason="why")
        assert "states moved: 1" in move_environment(migrated, "default/default", away)
        assert "kl lock: why" in server.backend("kept").lock(lock_info("run")).json()["ID"]


@pytest.mark.costly
def test_a_backup_of_the_oldest_postgresql_opens_in_the_newest(kld, newest_cluster, tmp_path):
    """The newest pg_dump writes it, and may not know what a later minor release has added."""
    file = str(tmp_path / "all.dump")
    with shared_cluster(min(VERSIONS)).clone() as source:
        put(source, "kept", state(1))
        with source.connect("postgres") as conn:
            conn.execute("alter table kl_internal.objects alter address set (n_distinct = -1)")
        code, text = kld("backup", file, "--database-url", source.conninfo("postgres"))
        assert code == 0, text
    with newest_cluster.empty_database() as target:
        _, text = kld("restore", file, "--database-url", target.conninfo("postgres"))
    assert "states restored: 1, no corruption" in text


@pytest.mark.costly
def test_a_backup_needs_no_storage_of_its_old_server(kld, newest_cluster, tmp_path):
    file, space = str(tmp_path / "all.dump"), f"large_{uuid4().hex}"
    with newest_cluster.clone() as source:
        put(source, "kept", state(1))
        with psycopg.connect(source.conninfo("postgres"), autocommit=True) as conn:
            for statement in (
                "set allow_in_place_tablespaces = on",
                f"create tablespace {space} location ''",
                "create access method other type table handler heap_tableam_handler",
                f"alter table kl_internal.objects set tablespace {space}, set access method other",
            ):
                conn.execute(statement)
            code, text = kld("backup", file, "--database-url", source.conninfo("postgres"))
            conn.execute("alter table kl_internal.objects set tablespace pg_default")
            conn.execute(f"drop tablespace {space}")
        assert code == 0, text
    with newest_cluster.empty_database() as target:
        _, text = kld("restore", file, "--database-url", target.conninfo("postgres"))
    assert "states restored: 1, no corruption" in text


@pytest.mark.costly
def test_a_server_moves_into_a_folder(kld: Kld, migrated: Database, tmp_path: Path) -> None:
    file = tmp_path / "all.dump"
    with running_server(migrated) as server:
        assert server.client.post("/v1/states/kept", content=encoded(state(1))).is_success
    assert kld("backup", str(file), "--database-url", migrated.conninfo("postgres"))[0] == 0
    with short_folder() as folder:
        data = ("--data-dir", str(folder / "data"))
        assert kld("restore", str(file), *data)[0] == 0
        with serving(*data):
            assert kld("backup", str(file), *data)[0] == 0


@pytest.mark.costly
def test_what_cannot_be_saved_or_restored(kld: Kld, migrated: Database, tmp_path: Path) -> None:
    file = tmp_path / "all.dump"
    file.write_text("yesterday")
    code, text = kld("backup", str(file), "--database-url", migrated.conninfo("kl_server"))
    assert code == 1, text
    assert "may run kld migrate" in text
    assert text.count("\n") == 1
    assert [path.read_text() for path in tmp_path.iterdir()] == ["yesterday"]
    assert kld("backup", str(tmp_path / "no" / "folder"))[0] != 0
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    code, text = kld("backup", str(pipe), "--database-url", migrated.conninfo("postgres"))
    assert code == 1, text
    assert "is not a regular file" in text
    assert pipe.is_fifo()

    with running_server(migrated) as server:
        assert server.client.post("/v1/states/kept", content=encoded(state(1))).is_success
    with migrated.connect("postgres") as admin:
        admin.execute("update kl_internal.state_versions set object_count = 7")
    damaged = tmp_path / "damaged.dump"
    assert kld("backup", str(damaged), "--database-url", migrated.conninfo("postgres"))[0] == 0
    with migrated.cluster.empty_database() as target:
        url = ("--database-url", target.conninfo("postgres"))
        assert kld("restore", str(tmp_path / "nothing"), *url)[0] == 1
        assert "valid archive" in kld("restore", str(file), *url)[1]
        with target.connect("postgres") as admin:
            admin.execute("create schema kl_internal")  # not ours
            code, text = kld("restore", str(damaged), *url)
            assert code == 1, text
            assert '"kl_internal" already exists' in text
            admin.execute("drop schema kl_internal")
        code, text = kld("restore", str(damaged), *url)
        assert code == 1, text
        assert "has corrupt states: kept;" in text


@pytest.mark.costly
def test_a_server_ends_an_interrupted_restore(kld: Kld, migrated: Database, tmp_path: Path) -> None:
    file = tmp_path / "all.dump"
    put(migrated, "kept", state(1))
    assert kld("backup", str(file), "--database-url", migrated.conninfo("postgres"))[0] == 0
    with migrated.cluster.empty_database() as target, target.connect("postgres") as admin:
        # The rows are there when the rights are granted.
        admin.execute(
            "create function stop() returns event_trigger language plpgsql"
            " as $$ begin raise 'interrupted'; end $$"
        )
        admin.execute(
            "create event trigger stop on ddl_command_start when tag in ('GRANT')"
            " execute function stop()"
        )
        url = target.conninfo("postgres")
        assert "interrupted" in kld("restore", str(file), "--database-url", url)[1]
        admin.execute("drop event trigger stop")
        with serving("--database-url", url):
            pass
        with running_server(target) as server:
            assert server.client.get("/v1/states/kept").status_code == 200
            assert server.backend("kept").lock(lock_info("run")).status_code == 423
