"""A database that restarts, stops, turns read-only, has odd defaults, or is behind PgBouncer."""

import asyncio
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import httpx
import psycopg
import pytest
from click.testing import CliRunner

from pyengine import db, install
from pyengine.errors import KilolockError
from server import commands
from server.auth import COOKIE
from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import all_sessions_busy, pgbouncer, running_postgres
from tests.support.servers.service import serving
from tests.support.states.documents import instance, lock_info, resource, state

# The tests depend on signals, and on variables that libraries read at start.
pytestmark = [pytest.mark.variant, pytest.mark.real_executables]

ODD_DEFAULTS = {
    "default_transaction_isolation": "repeatable read",
    "client_encoding": "LATIN1",
    "datestyle": "German",
    "intervalstyle": "iso_8601",
    "timezone": "Asia/Kathmandu",
    "bytea_output": "escape",
    "extra_float_digits": "-10",
    "standard_conforming_strings": "off",
    "array_nulls": "off",
    "transform_null_equals": "on",
    "quote_all_identifiers": "on",
}
ODD_VARIABLES = {"PGCLIENTENCODING": "LATIN1", "PGDATESTYLE": "SQL, DMY", "PGTZ": "Asia/Tokyo"}


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        with server.connect() as conn:
            for role in ("kl_server", "kl_query"):
                for name, value in ODD_DEFAULTS.items():
                    conn.execute(f"alter role {role} set {name} = '{value}'")
        yield server


@pytest.fixture(scope="module")
def kld(postgres):
    urls = {"KL_DATABASE_URL": postgres.conninfo(), "KL_QUERY_URL": postgres.conninfo("kl_query")}
    with serving(**urls, **ODD_VARIABLES) as running:
        yield running


@pytest.fixture
def client(kld):
    with httpx.Client(base_url=kld[1], timeout=60) as client:
        yield client


def _exercise(client, name):
    """Race for a lock, write, and read in every way."""
    path = f"/v1/states/{name}"
    value = "é日本\\n'"
    with ThreadPoolExecutor(6) as threads:
        for serial in range(1, 5):
            infos = [lock_info(f"{name}-{serial}-{number}") for number in range(6)]
            locked = threads.map(lambda info: client.request("LOCK", path, json=info), infos)
            statuses = [response.status_code for response in locked]
            assert sorted(statuses) == [200, *[423] * 5]
            winner = infos[statuses.index(200)]
            document = state(serial, resource("a", instance({"id": value, "n": serial})))
            client.post(path, params={"ID": winner["ID"]}, json=document).raise_for_status()
            client.request("UNLOCK", path, json=winner).raise_for_status()
            assert client.get(path).json() == document
            sql = f"select attributes ->> 'id' from kl.resources where state_name = '{name}'"
            assert client.post("/v1/query", json={"sql": sql}).json()["rows"] == [[value]]
    assert client.post("/v1/call/verify_state", json={"state": name}).json() == []
    for page in ("/ui", f"/ui/state?name={name}", "/metrics", "/readyz", "/v1/openapi.json"):
        assert client.get(page).status_code == 200, page


@pytest.mark.costly
def test_defaults_of_the_database_and_of_libpq_do_not_matter(client):
    _exercise(client, "direct")


@pytest.mark.slow
def test_commands_override_the_defaults_too(postgres, monkeypatch):
    async def unchanged():
        async with await db.connect(postgres.conninfo()) as conn:
            assert await db.fetch_value(conn, "select '2020-01-02'::date::text") == "2020-01-02"
            query = "select starts_with(current_setting(%s), %s)"
            return [odd for odd in ODD_DEFAULTS.items() if await db.fetch_value(conn, query, odd)]

    monkeypatch.setenv("PGDATESTYLE", "SQL")
    assert asyncio.run(unchanged()) == []


@pytest.mark.slow
def test_pgbouncer_in_transaction_mode(postgres):
    with postgres.connect() as conn:
        (token,) = conn.execute("select token from kl.create_token('t', '{admin}')").fetchone()
    headers = {"Authorization": f"Bearer {token}", "Cookie": f"{COOKIE}={token}"}
    with pgbouncer(postgres) as pooled:
        server = f"{pooled} user=kl_server"
        urls = {"KL_DATABASE_URL": server, "KL_QUERY_URL": f"{pooled} user=kl_query"}
        with (
            serving(KL_AUTH="database", **urls, **ODD_VARIABLES) as (_, url),
            httpx.Client(base_url=url, headers=headers, timeout=60) as client,
        ):
            _exercise(client, "pooled")
            client.post("/v1/query", json={"sql": "select set_config('kl.local', 'on', false)"})
            left = client.post(
                "/v1/query", json={"sql": "select current_setting('kl.local', true)"}
            )
            assert left.json()["rows"] == [[None]]
        # Nothing is left for the next client of these backends.
        query = "select concat(current_setting('kl.token', true), current_setting('kl.auth', true))"
        with psycopg.connect(server, autocommit=True) as conn:
            assert [conn.execute(query).fetchone() for _ in range(3)] == [("",)] * 3


@pytest.mark.slow
def test_migrate_and_doctor_through_pgbouncer(postgres):
    with pgbouncer(postgres) as pooled:
        asyncio.run(install.migrate(f"{pooled} user=postgres"))
        done = CliRunner().invoke(
            commands.kld, ["doctor", "--database-url", f"{pooled} user=kl_server"]
        )
    assert re.search(r"(?m)^ok +schema", done.output), done.output
    assert not re.search(r"(?m)^critical +database", done.output), done.output


@pytest.mark.parametrize("more", ["", "ignore_startup_parameters = options"])
def test_a_command_that_needs_a_session_refuses_pgbouncer(postgres, more):
    with pgbouncer(postgres, more) as pooled, pytest.raises(KilolockError, match="of its own"):
        asyncio.run(db.connect(f"{pooled} user=postgres"))


def test_the_first_request_after_a_restart_succeeds(postgres, client):
    with all_sessions_busy(postgres, client):
        wait_for(lambda: client.get("/readyz").json() == {"status": "busy"})
    postgres.stop()
    postgres.start()
    assert client.post("/v1/states/restarted", json=state(1)).status_code == 200


@pytest.mark.slow
def test_a_waiting_request_outlasts_failed_reconnections(postgres):
    async def run():
        async with db.Database(postgres.conninfo(), max_size=1, timeout=60) as pool:
            postgres.stop()
            request = asyncio.create_task(pool.run(lambda conn: db.fetch_value(conn, "select 1")))
            await asyncio.to_thread(
                wait_for, lambda: pool.statistics().get("connections_errors", 0) > 4
            )
            postgres.start()
            assert await request == 1

    asyncio.run(run())


@pytest.mark.slow
def test_a_request_outlasts_an_outage_behind_pgbouncer(postgres):
    """PgBouncer accepts each new session, and ends it at its first statement."""

    async def run(pooled):
        async with db.Database(f"{pooled} user=kl_server", timeout=60) as pool:
            postgres.stop()
            request = asyncio.create_task(pool.run(lambda conn: db.fetch_value(conn, "select 1")))
            await asyncio.to_thread(wait_for, lambda: pool.statistics().get("returns_bad", 0) > 2)
            postgres.start()
            assert await request == 1

    with pgbouncer(postgres, "server_login_retry = 0.1\nquery_wait_timeout = 0.1") as pooled:
        asyncio.run(run(pooled))


@pytest.mark.slow
def test_a_request_gives_up_on_an_outage_behind_pgbouncer(postgres):
    async def run(pooled):
        async with db.Database(f"{pooled} user=kl_server", timeout=3) as pool:
            postgres.stop()
            try:
                await pool.run(lambda conn: db.fetch_value(conn, "select 1"))
            finally:
                postgres.start()

    with (
        pgbouncer(postgres, "query_wait_timeout = 0.1") as pooled,
        pytest.raises(KilolockError) as caught,
    ):
        asyncio.run(run(pooled))
    assert (caught.value.code, caught.value.details) == ("database_unavailable", {})


@pytest.mark.slow
def test_not_ready_while_the_database_is_down_or_a_standby(postgres, client):
    postgres.stop()
    down = client.get("/readyz")
    assert down.status_code == 503, down.text
    assert str(postgres.port) not in down.text
    (postgres.data / "standby.signal").touch()
    postgres.start()
    assert client.get("/healthz").status_code == 200
    assert client.get("/readyz").status_code == 503
    assert client.post("/v1/states/standby", json=state(1, resource())).status_code == 503
    postgres.control("promote")
    wait_for(lambda: client.get("/readyz").status_code == 200)


def test_not_ready_while_the_database_is_read_only(postgres, client):
    with postgres.connect() as conn:
        conn.execute("alter role kl_server set default_transaction_read_only = on")
        conn.execute(
            "select pg_terminate_backend(pid, 60000) from pg_stat_activity"
            " where application_name = 'kld'"
        )
        assert client.get("/readyz").status_code == 503
        refused = client.post("/v1/states/frozen", json=state(1, resource()))
        assert refused.status_code == 503, refused.text
        assert "read-only" in refused.text
        conn.execute("alter role kl_server reset default_transaction_read_only")
    wait_for(lambda: client.get("/readyz").status_code == 200)  # only new sessions can write


def test_a_connection_lost_during_the_commit_is_marked(postgres):
    async def details(*statements):
        async with db.Database(postgres.conninfo()) as pool:
            with pytest.raises(KilolockError) as caught, postgres.connect() as admin:
                async with pool.transaction() as conn:
                    admin.execute(f"select pg_terminate_backend({conn.info.backend_pid}, 60000)")
                    for statement in statements:
                        await conn.execute(statement)
        assert caught.value.code == "database_unavailable"
        return caught.value.details

    assert asyncio.run(details()) == {"may_have_committed": True}
    assert asyncio.run(details("select 1")) == {}


@pytest.mark.slow
def test_sighup_does_not_stop_a_server_without_tls(kld, client):
    kld[0].send_signal(signal.SIGHUP)
    assert client.get("/healthz").status_code == 200
    assert kld[0].poll() is None
