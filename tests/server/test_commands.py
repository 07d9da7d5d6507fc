"""kld: serving, installing, tokens and environments, and its errors."""

import asyncio
import json
import re
import signal
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click
import httpx
import psutil
import pytest

from pyengine import install
from server.commands import kld, main
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster, Database, short_folder
from tests.support.servers.service import running_server, serving
from tests.support.states.documents import encoded, state

pytestmark = [pytest.mark.slow, pytest.mark.real_executables]

Run = Callable[..., tuple[int, str, str]]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Run:
    """Run kld in this process; return its exit code and what it printed."""

    def run_it(*words: str, **variables: str) -> tuple[int, str, str]:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        with pytest.raises(SystemExit) as stopped:
            main(words)
        return (int(stopped.value.code or 0), *capfd.readouterr())

    monkeypatch.setenv("USER", "ann")
    return run_it


@pytest.fixture
def migrated(newest_cluster: Cluster) -> Iterator[Database]:
    """A database with the schema."""
    with newest_cluster.clone() as database:
        yield database


def _commands(group: click.Group) -> list[click.Command]:
    found = list(group.commands.values())
    return found + [
        below for one in found if isinstance(one, click.Group) for below in _commands(one)
    ]


def test_every_command_and_option_has_help() -> None:
    for command in _commands(kld):
        assert command.help, command.name
        for parameter in command.params:
            if isinstance(parameter, click.Option) and not parameter.hidden:
                assert parameter.help, parameter.name


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (["nonsense"], 2, "nonsense"),
        (["serve", "--listen", "x"], 2, "x"),
        (["serve", "--listen", "0.0.0.0:0"], 2, "--insecure-open"),
        (["serve", "--tls-cert", "/no/cert", "--tls-key", "/no/key"], 2, "/no/cert"),
        (["serve", "--tls-cert", "/no/cert"], 2, "key"),
        (["serve", "--sql-port", "5433"], 2, "KL_SQL_PASSWORD"),
        (["migrate", "--database-url", "host=/nonexistent password=hunter2"], 1, "/nonexistent"),
        (["migrate", "--database-url", "postgress://u:hunter2@h/x"], 2, "--database-url"),
        (["token", "list", "--database-url", "postgresql://u:hunter2@h:port/x"], 2, "port"),
        (["token", "create", "x"], 2, "--permission"),
        (["token", "create", "x", "--permission", "everything"], 2, "everything"),
        (["token", "create", "x", "--permission", "admin", "--expires", "soon"], 2, "90d"),
    ],
)
def test_errors_are_one_line(
    run: Run, tmp_path: Path, words: list[str], code: int, message: str
) -> None:
    exit_code, out, err = run(*words, KL_DATA_DIR=str(tmp_path / "data"))
    assert (exit_code, out) == (code, "")
    assert re.fullmatch(r"kld: [a-z_]+: .+\n", err)
    assert message in err
    assert "hunter2" not in err
    assert not (tmp_path / "data").exists()


def test_tokens_and_environments(run: Run, migrated: Database) -> None:
    def done(*words: str) -> str:
        code, out, err = run(*words, KL_DATABASE_URL=migrated.conninfo("postgres"))
        assert (code, err) == (0, "")
        return out.strip()

    workspace = done("workspace", "create", "acme")
    place = done("environment", "create", "acme", "production")
    assert place.startswith(f"{workspace}/env_")
    assert f"{place}  acme/production  0 states" in done("environment", "list")
    options = [
        "--permission",
        "outputs:read",
        "--environment",
        "acme/production",
        "--expires",
        "90 days",
    ]
    token = done("token", "create", "dns", *options, "--state-prefix", "net/")
    listed = done("token", "list")
    assert f"{token[:9]}...  dns  {place}  outputs:read  net/  last used never" in listed
    assert token not in listed
    assert json.loads(done("token", "list", "--json"))[0]["created_by"] == "ann@cli"
    assert done("token", "revoke", token).startswith("revoked ")
    assert "revoked" in done("token", "list")

    for words in (
        ["token", "revoke", "nobody"],
        ["workspace", "create", "acme"],
        ["environment", "create", "no", "x"],
    ):
        code, _, err = run(*words)
        assert code == 1
        assert err.count("\n") == 1
    code, _, err = run("token", "list", KL_DATABASE_URL=migrated.conninfo("kl_server"))
    assert code == 1, err
    assert "permission admin" in err


def test_only_a_terminal_gets_the_headings_of_a_list(
    run: Run, migrated: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    run(
        "token",
        "create",
        "ci",
        "--permission",
        "admin",
        KL_DATABASE_URL=migrated.conninfo("postgres"),
    )
    assert len(run("token", "list")[1].splitlines()) == 1
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    headings, row = run("token", "list")[1].splitlines()
    assert headings.index("NAME") == row.index(" ci ") + 1
    assert headings.index("STATUS") == row.index("last used never")


@pytest.mark.costly
def test_migrate_says_what_it_did(run: Run, newest_cluster: Cluster) -> None:
    with newest_cluster.empty_database() as database:
        url = database.conninfo("postgres")
        code, out, _ = run("migrate", KL_DATABASE_URL=url)
        assert code == 0, out
        assert "0001_schemas" in out
        assert "new migrations: none" in run("migrate")[1]
        assert run("psql", "--", "-Atc", "select count(*) > 0 from kl.installation")[1] == "t\n"
        assert run("psql", "--", "-c", "select nothing")[0] == 1


def test_psql_makes_no_database(run: Run, tmp_path: Path) -> None:
    """It would be an empty one, beside the one that somebody is looking for."""
    code, _, err = run("psql", "--data-dir", str(tmp_path / "data"))
    assert code == 2, err
    assert "there is no database in" in err
    assert not (tmp_path / "data").exists()


@pytest.mark.costly
def test_the_embedded_database_is_shared_and_stops_with_the_last_server(run: Run) -> None:
    with short_folder() as folder:
        data = str(folder / "data")
        with serving(KL_DATA_DIR=data) as (first, _), serving("--data-dir", data) as (second, url):
            first.send_signal(signal.SIGINT)
            assert first.wait(timeout=60) == 0
            with httpx.Client(timeout=60) as client:  # its idle connection does not delay the stop
                assert client.get(f"{url}/healthz").status_code == 200
                assert (
                    run("psql", "--data-dir", data, "--", "-Atc", "select user")[1] == "postgres\n"
                )
                second.terminate()
                assert second.wait(timeout=60) == 0
        assert not (folder / "data" / "pgdata" / "postmaster.pid").exists()


@pytest.mark.costly
def test_an_embedded_database_that_dies_is_started_again() -> None:
    with short_folder() as folder, serving(KL_DATA_DIR=str(folder / "data")) as (_, url):
        state_url = f"{url}/v1/states/kept"
        assert httpx.post(state_url, content=encoded(state(1))).status_code == 200
        pid_file = folder / "data" / "pgdata" / "postmaster.pid"
        postgres = psutil.Process(int(pid_file.read_text().split()[0]))
        for process in (postgres, *postgres.children()):
            process.kill()
        wait_for(lambda: httpx.get(state_url, timeout=60).status_code == 200)


def test_a_full_disk_is_named(migrated: Database) -> None:
    with migrated.connect("postgres") as superuser:
        # To a session, a limit of its own looks like a full disk.
        superuser.execute(f"alter database {migrated.name} set temp_file_limit = 0")
        superuser.execute(
            "create function kl.fail() returns trigger language plpgsql as"
            " $$ begin raise exception using errcode = 'disk_full'; end $$;"
            "create trigger fail before insert on kl_internal.objects execute function kl.fail()"
        )
        with running_server(migrated) as server:
            answers = [server.client.get("/healthz"), server.backend().post(state(1))]
            assert server.client.get("/readyz").status_code == 200  # so that people see why
    for answer in answers:
        assert (answer.status_code, answer.json()["error"]) == (507, "disk_full")


@pytest.mark.costly
def test_a_server_waits_for_an_administrator(
    newest_cluster: Cluster, capfd: pytest.CaptureFixture[str]
) -> None:
    newest_cluster.execute('create role "its login" login')
    with newest_cluster.empty_database() as database, ThreadPoolExecutor() as pool:

        def administrate() -> None:
            wait_for(lambda: "has run: kld migrate\n" in capfd.readouterr().err)
            asyncio.run(install.migrate(database.conninfo("postgres")))
            grant = 'grant kl_server to "its login"'
            wait_for(lambda: f"has run: {grant}\n" in capfd.readouterr().err)
            newest_cluster.execute(grant)

        done = pool.submit(administrate)
        with serving(KL_DATABASE_URL=database.conninfo("its login")) as (_, url):
            assert httpx.get(f"{url}/healthz").status_code == 200
        done.result()


def test_a_taken_port_is_named(run: Run, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        code, _, err = run("serve", "--listen", address, KL_DATA_DIR=str(tmp_path))
    assert code == 1, err
    assert address in err
