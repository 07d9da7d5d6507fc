"""kld doctor: each problem, made for real, with the command that solves it."""

import asyncio
import json
import shlex
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import psycopg
import pytest

from pyengine.embedded import EmbeddedServer
from server.commands import main
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster, Database, short_folder
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import encoded, state

pytestmark = pytest.mark.slow

Doctor = Callable[..., dict[str, list[dict[str, str]]]]


@pytest.fixture
def doctor(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Doctor:
    """Run kld doctor, and return all checks by name. The exit code is that of the worst one."""

    def run(**variables: str) -> dict[str, list[dict[str, str]]]:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        capfd.readouterr()  # of earlier commands
        with pytest.raises(SystemExit) as stopped:
            main(["doctor", "--json"])
        found: dict[str, list[dict[str, str]]] = {}
        for check in json.loads(capfd.readouterr().out):
            found.setdefault(check["name"], []).append(check)
        statuses = [check["status"] for checks in found.values() for check in checks]
        worst = max(["ok", "warning", "critical"].index(status) for status in statuses)
        assert stopped.value.code == worst
        return found

    return run


@pytest.fixture
def migrated(newest_cluster: Cluster) -> Iterator[Database]:
    with newest_cluster.clone() as database:
        yield database


def _kld(command: str) -> None:
    """Run a command that the doctor has named."""
    program, *words = shlex.split(command)
    assert program == "kld"
    with pytest.raises(SystemExit) as stopped:
        main(words)
    assert stopped.value.code == 0


def test_problems_of_states(doctor: Doctor, migrated: Database) -> None:
    with running_server(migrated) as server:
        for name in ("a", "b"):
            assert server.client.post(f"/v1/states/{name}", content=encoded(state(1))).is_success
        lock = {"ID": "it's; mine", "Who": "ann@ci", "Operation": "apply"}
        assert server.client.request("LOCK", "/v1/states/b", json=lock).is_success
    url = migrated.conninfo("postgres")
    found = doctor(KL_DATABASE_URL=url)
    assert [found[name][0]["status"] for name in ("locks", "versions")] == ["ok", "ok"]
    assert {check["status"] for check in found["settings"]} == {
        "critical"
    }  # tests run without fsync
    assert found["backup"][0]["command"].startswith("kld backup ")

    with migrated.connect("postgres") as admin:
        admin.execute("update kl_internal.reservations set created_at = now() - interval '2 days'")
        admin.execute("update kl_internal.state_versions set object_count = 7")
        admin.execute("select kl.record_backup('elsewhere')")
    found = doctor()
    (lock_check,), damaged = found["locks"], found["versions"]
    assert "ann@ci" in lock_check["message"]
    assert shlex.split(lock_check["command"]) == ["kl", "unlock", "b", "it's; mine"]
    assert [check["command"] for check in damaged] == ["kl verify a", "kl verify b"]
    assert found["backup"][0]["status"] == "ok"


def test_what_ends_soon_or_is_too_old(doctor: Doctor, migrated: Database) -> None:
    put(migrated, "a", state(1))
    with migrated.connect("postgres") as admin:
        for name, days in (("ci", 40), ("short on purpose", 27)):
            query = (
                "select kl.create_token(%s, '{state:read}', p_lifetime => %s * interval '1 day')"
            )
            admin.execute(query, (name, days))
        admin.execute("select kl.record_backup('elsewhere')")
        found = doctor(KL_DATABASE_URL=migrated.conninfo("postgres"))
        names = ("tokens", "backup", "places")
        assert [found[name][0]["status"] for name in names] == ["ok", "ok", "ok"]

        admin.execute(
            "update kl_internal.tokens"
            " set created_at = created_at - interval '26.5 days',"
            " expires_at = expires_at - interval '26.5 days'"
        )
        admin.execute("update kl_internal.events set occurred_at = now() - interval '8.5 days'")
        # As after kld restore.
        admin.execute("update kl_internal.environments set database = 'host=other'")
    found = doctor()
    [token], [backup], [place] = (found[name] for name in names)
    assert token["message"].startswith("ci expires at ")
    assert (token["status"], backup["status"], place["status"]) == (
        "warning",
        "warning",
        "critical",
    )
    assert backup["message"].startswith("the last backup is from ")
    assert place["command"] == "kld environment place default/default --database-url URL"


@pytest.mark.costly
def test_a_disk_that_is_almost_full(
    doctor: Doctor, newest_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with newest_cluster.empty_database() as database, database.connect("postgres") as admin:
        [[pgdata]] = admin.execute("show data_directory").fetchall()
    monkeypatch.setenv("KL_DATA_DIR", str(Path(pgdata).parent))
    _kld("kld migrate")
    real = shutil.disk_usage(pgdata)
    usages = [real._replace(free=int(free * (1 << 30))) for free in (0.9, 4.9, 5.1)]
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usages.pop(0))
    found = [doctor()["disk"][0]["status"] for _ in range(3)]
    assert found == ["critical", "warning", "ok"]


def test_problems_of_the_database_and_their_solution(doctor: Doctor, migrated: Database) -> None:
    with migrated.connect("postgres") as admin:
        admin.execute(f"grant temporary on database {migrated.name} to public")
        admin.execute("alter table kl_internal.events set (autovacuum_enabled = off)")
        admin.execute(
            "insert into kl_internal.events (state_id, kind, actor, principal, detail)"
            " select gen_random_uuid(), 'x', 'x', 'x', '{}' from generate_series(1, 10001)"
        )
        admin.execute("delete from kl_internal.events")
        admin.execute("select pg_stat_force_next_flush()")
    found = doctor(KL_DATABASE_URL=migrated.conninfo("postgres"))
    for problem in found["roles"] + found["vacuum"]:
        assert problem["status"] == "warning"
        _kld(problem["command"])
    found = doctor()
    assert [found[name][0]["status"] for name in ("roles", "vacuum")] == ["ok", "ok"]


def test_a_database_that_cannot_be_used(
    doctor: Doctor, newest_cluster: Cluster, migrated: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert doctor(KL_DATABASE_URL="host=/nonexistent")["database"][0]["status"] == "critical"
    with newest_cluster.empty_database() as empty:
        found = doctor(KL_DATABASE_URL=empty.conninfo("postgres"))
        assert found["schema"][0]["command"] == "kld migrate"
    with migrated.connect("postgres") as admin:
        # To a session, a limit of its own looks like a full disk.
        admin.execute(f"alter database {migrated.name} set temp_file_limit = 0")
    now = time.time
    monkeypatch.setattr(time, "time", lambda: now() + 60)
    # A login of a server may ask, too.
    found = doctor(KL_DATABASE_URL=migrated.conninfo("kl_server"))
    assert found["disk"][0]["status"] == "critical"
    assert "60 seconds" in found["clock"][0]["message"]


def test_a_check_that_fails_is_critical(doctor: Doctor, migrated: Database) -> None:
    url = migrated.conninfo("postgres")
    with migrated.connect("postgres") as conn:
        conn.execute("alter function kl_internal.vacuum_problems() rename to no_problems")
    assert doctor(KL_DATABASE_URL=url)["database"][0]["status"] == "critical"


@pytest.mark.costly
def test_a_server_that_cannot_archive_or_clean_up(doctor: Doctor) -> None:
    settings = {
        "autovacuum": "off",
        "autovacuum_freeze_max_age": "100000",  # the least
        "archive_mode": "on",
        "archive_command": "false",
    }
    with short_folder() as folder:
        server = EmbeddedServer(folder / "data", settings=settings)
        asyncio.run(server.start())
        try:
            found = doctor(KL_DATA_DIR=str(folder / "data"))
            assert found["schema"][0]["status"] == "critical"  # it looks, and upgrades nothing
            _kld(found["schema"][0]["command"])
            found = doctor()
            assert [found[name][0]["status"] for name in ("disk", "vacuum")] == ["ok", "ok"]
            url = server.conninfo("postgres")
            with psycopg.connect(url) as reader, psycopg.connect(url, autocommit=True) as admin:
                reader.execute("set transaction isolation level repeatable read; select 1")
                admin.execute("select pg_switch_wal()")
                admin.execute("create temporary table numbers ()")
                admin.execute(
                    "do $$ begin for i in 1..200001 loop begin insert into numbers default values;"
                    " exception when others then end; end loop; end $$"
                )
                assert "stops at 2 billion" in doctor()["vacuum"][0]["message"]
            wait_for(lambda: doctor()["backup"][0]["status"] == "critical")
            (problem,) = doctor()["settings"]
            _kld(problem["command"])
            wait_for(lambda: doctor()["settings"][0]["status"] == "ok")

            asyncio.run(server.stop())
            server = EmbeddedServer(folder / "data")  # without archive_mode
            asyncio.run(server.start())
            with psycopg.connect(server.conninfo("postgres")) as admin:
                [[failed]] = admin.execute("select failed_count from pg_stat_archiver").fetchall()
            assert failed > 0
            assert doctor()["backup"][0]["status"] == "ok"
        finally:
            asyncio.run(server.stop())


@pytest.mark.parametrize(
    ("role", "status", "text"),
    [
        (None, "ok", "KL_QUERY_URL is not set"),
        ("kl_query", "ok", "can run SQL queries"),
        ("postgres", "warning", "may do more than read"),
        ("missing", "warning", 'role "missing" does not exist'),
    ],
)
def test_the_role_for_queries(
    doctor: Doctor, migrated: Database, role: str | None, status: str, text: str
) -> None:
    variables = {"KL_QUERY_URL": migrated.conninfo(role)} if role else {}
    (check,) = doctor(KL_DATABASE_URL=migrated.conninfo("postgres"), **variables)["queries"]
    assert text in check["message"]
    assert check["status"] == status


def test_the_check_of_other_databases_is_printed_as_routing(doctor, migrated, capfd):
    assert "places" in doctor(KL_DATABASE_URL=migrated.conninfo("postgres"))
    with pytest.raises(SystemExit):
        main(["doctor"])
    assert "routing   all environments are connected" in capfd.readouterr().out


@pytest.mark.parametrize(
    ("target", "setting"),
    [
        pytest.param("database", "log_statement = 'ALL'", marks=pytest.mark.quick),
        ("database", "log_min_duration_statement = '2s'"),
        ("database", "log_min_duration_sample = 0"),
        ("database", "log_transaction_sample_rate = 0.01"),
        ("database", "pgaudit.log_parameter = on"),
        ("role kl_server in database", "log_statement = 'all'"),
        ("role kl_query in database", "log_parameter_max_length_on_error = -1"),
    ],
)
def test_logged_parameters(doctor, migrated, target, setting):
    migrated.cluster.execute(f"alter {target} {migrated.name} set {setting}")
    (check,) = doctor(KL_DATABASE_URL=migrated.conninfo("postgres"))["logging"]
    assert check["status"] == "warning"
    assert setting.split()[0] in check["message"]

    migrated.cluster.execute(shlex.split(check["command"])[-1])
    assert doctor()["logging"][0]["status"] == "ok"


def test_logging_of_ddl_or_of_another_role_is_no_problem(doctor, migrated):
    migrated.cluster.execute(
        f"alter database {migrated.name} set log_statement = 'ddl'",
        f"alter role kl_analyst in database {migrated.name} set log_statement = 'all'",
    )
    assert doctor(KL_DATABASE_URL=migrated.conninfo("postgres"))["logging"][0]["status"] == "ok"
