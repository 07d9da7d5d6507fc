"""Tokens, lists, views, backups and outages when an environment is in another database."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

import psycopg
import pytest

from pyengine import install
from server.auth import COOKIE
from tests.support.clouds.refreshing import Refreshing, thing, widget
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.placing import fetch_rows, move_environment, run_kld
from tests.support.servers.service import Server, running_server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow

_LIMITED = "kl_test_placed"
_SECRET = "mk7q"


@dataclass(frozen=True)
class Split:
    """A server with tokens. States whose names begin with `prefix` are in another database."""

    server: Server
    prefix: str
    away: Database

    def token(self, *permissions: str, **options: str) -> str:
        """Create a token. Options are those of kl.create_token."""
        arguments = {"name": "t", "permissions": permissions} | options
        query = "select kl.call('create_token', %(arguments)s) -> 0 ->> 'token'"
        return str(self.server.rows(query, arguments=json.dumps(arguments))[0][0])


@pytest.fixture(scope="module")
def split(newest_cluster: Cluster, other_cluster: Cluster) -> Iterator[Split]:
    """States in two databases, and an analyst who may only see those in the main one."""
    secret = instance(
        {"id": f"{_SECRET}-id", "password": _SECRET},
        sensitive_attributes=[[{"type": "get_attr", "value": "password"}]],
    )
    with newest_cluster.clone() as main, other_cluster.empty_database() as away:
        with main.connect("postgres") as conn:
            conn.execute("select kl.create_workspace('acme')")
            ((prefix,),) = fetch_rows(conn, "select kl.create_environment('acme', 'prod')")
            conn.execute(f"create role {_LIMITED} login in role kl_analyst".encode())
            conn.execute("select kl.limit_analyst(%s, '{default/default}')", (_LIMITED,))
        put(main, "here", state(1, resource("a")), login="postgres")
        for name in ("app", "net"):
            put(main, f"{prefix}/{name}", state(1, resource("a", secret)), login="postgres")
        assert "states moved: 2, no corruption" in move_environment(main, "acme/prod", away)
        with main.connect("postgres") as conn:  # as docs/operate/security.md says
            conn.execute(
                f"alter user mapping for kl_owner server {prefix.partition('/')[2]}"
                " options (set user 'kl_server')".encode()
            )
        with running_server(main, KL_AUTH="database") as server:
            yield Split(server, str(prefix), away)
        with main.connect("postgres") as conn:
            conn.execute(f"drop role {_LIMITED}".encode())


def test_a_token_is_worth_the_same_in_another_database(split: Split) -> None:
    client = split.server.client
    token = split.token("state:read", "state:write", environment="acme/prod", state_prefix="app")
    ours = {"Authorization": f"Bearer {token}"}
    app = f"/v1/states/{split.prefix}/app"
    assert client.get(app, headers=ours).status_code == 200
    assert client.get(app).status_code == 401
    for other in (f"/v1/states/{split.prefix}/net", "/v1/states/here"):
        assert client.get(other, headers=ours).status_code == 403

    assert client.request("LOCK", app, headers=ours, json=lock_info("x")).status_code == 200
    with split.away.connect("postgres") as conn:
        assert "token:" in str(
            fetch_rows(conn, "select r.principal from kl_internal.reservations as r")
        )
    with split.away.connect() as conn, pytest.raises(psycopg.Error, match="read-only over this"):
        conn.execute("select kl.delete_state(%s)", (f"{split.prefix}/app",))

    with split.away.connect("postgres") as mover:  # as kld environment place begins
        lock = "select pg_advisory_lock(kl_internal.environment_key(e.id))"
        fetch_rows(mover, f"{lock} from kl_internal.environments as e")
        assert client.get(app, headers=ours).status_code == 200
        assert client.request("UNLOCK", app, headers=ours, json=lock_info("x")).status_code == 503

    runs = "/v1/state-engine/apply-runs"  # no name of a state is in the URL of a run
    begun = client.post(f"{runs}/begin", headers=ours, json={"state": f"{split.prefix}/app"}).json()
    assert client.get(f"{runs}/{begun['id']}/status", headers=ours).json()["status"] == "running"


@pytest.mark.costly
def test_lists_have_the_states_of_all_databases(split: Split) -> None:
    client = split.server.client
    names = {"here", f"{split.prefix}/app", f"{split.prefix}/net"}
    token = split.token("admin")
    headers = {"Authorization": f"Bearer {token}", "Cookie": f"{COOKIE}={token}"}
    listed = client.post("/v1/call/list_states", headers=headers).json()
    assert {found["name"] for found in listed} == names
    page = client.get("/ui", headers=headers).text
    metrics = client.get("/metrics", headers=headers).text
    for view in ("drift", "outputs", "versions", "find", "runs", "activity", "held"):
        assert client.get(f"/ui/{view}", headers=headers).status_code == 200
    for name in names:
        assert f'href="/ui/state?name={quote(name, safe="")}"' in page
        assert client.get("/ui/state", headers=headers, params={"name": name}).status_code == 200
        assert f'kilolock_state_objects{{state="{name}"}} 1.0' in metrics


def test_analysts_see_all_databases_but_no_secret(split: Split) -> None:
    with split.server.database.connect("kl_query") as conn:
        rows = fetch_rows(
            conn, "select state_name, attributes ->> 'password' from resources order by 1"
        )
        assert rows == [("app", "(sensitive value)"), ("here", None), ("net", "(sensitive value)")]
        views = fetch_rows(conn, "select v.viewname from pg_views as v where v.schemaname = 'kl'")
    with split.server.database.connect(_LIMITED) as conn:
        assert fetch_rows(conn, "select s.state_name from kl.states as s") == [("here",)]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            fetch_rows(conn, f"select from kl_{split.prefix.partition('/')[2]}.states")
        for (view,) in views:
            # The condition would tell what it saw, if it were asked before the view hides rows.
            query = (
                f"select from kl.{view} as v where case when v::text ~ '{_SECRET}'"
                " then 1 / (length(v::text) * 0) else 1 end = 1"
            )
            fetch_rows(conn, query)


def test_recorded_versions_are_in_the_views_of_the_main_database(split: Split) -> None:
    with split.server.database.connect("kl_query") as conn:
        for view in ("module_calls", "provider_versions", "root_modules"):
            rows = fetch_rows(conn, f"select state_name from {view} order by 1")
            assert rows == [("app",), ("here",), ("net",)]


@pytest.mark.costly
def test_each_database_has_a_backup_of_its_own(split: Split, tmp_path: Path) -> None:
    main, file = split.server.database, str(tmp_path / "dump")
    for database, states in ((main, 1), (split.away, 2)):
        assert ("back it up separately" in run_kld(database, "backup", file)) == (database is main)
        with main.cluster.empty_database() as restored:
            said = run_kld(restored, "restore", file)
            assert f"states restored: {states}," in said
            assert ("acme/prod is in another database" in said) == (database is main)
            with restored.connect("postgres") as conn:
                conn.execute("set kl.local = on")
                locks = fetch_rows(conn, "select reason from kl.holders")
                assert locks == [("restored from a backup",)] * states
            if database is main:
                read = f"select kl.read_state('{split.prefix}/app')"
                refused = pytest.raises(psycopg.Error, match="kld environment place")
                with restored.connect("postgres") as conn, refused:
                    fetch_rows(conn, read)
                assert "is not connected" in move_environment(restored, "acme/prod", None)
                url = ("--database-url", split.away.conninfo("postgres"))
                said = run_kld(restored, "environment", "place", "acme/prod", *url)
                assert "connected again" in said
                with restored.connect("kl_query") as conn:
                    assert len(fetch_rows(conn, "select from states")) == 3
                with restored.connect("postgres") as conn:
                    conn.execute("drop extension postgres_fdw cascade")
                    assert fetch_rows(conn, "select from kl.placed_databases()") == []
                    with pytest.raises(psycopg.Error, match="not connected"):
                        fetch_rows(conn, "select from kl.states")
                    conn.execute("set kl.local = on")
                    assert len(fetch_rows(conn, "select from kl.states")) == 1


def test_a_refresh_in_another_database(split: Split, tmp_path: Path) -> None:
    at = Refreshing(split.server.database, tmp_path, f"{split.prefix}/refreshed")
    at.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    at.put(widget("a"))
    at.refresh()
    with split.server.database.connect("kl_query") as conn:
        rows = fetch_rows(
            conn, "select d.state_name, d.drift_kind from current_resource_drift as d"
        )
    assert rows == [("refreshed", "changed")]


@pytest.mark.costly
def test_one_database_is_down(split: Split) -> None:
    """States in the others can be used."""
    main, name = split.server.database, split.away.name
    headers = {"Authorization": f"Bearer {split.token('admin')}"}

    def status(function: str, **arguments: str) -> int:
        path = f"/v1/call/{function}"
        return split.server.client.post(path, headers=headers, json=arguments).status_code

    split.away.cluster.execute(
        f"alter database {name} allow_connections false",
        f"select pg_terminate_backend(a.pid) from pg_stat_activity as a where a.datname = '{name}'",
    )
    try:
        assert status("state_status", state="here") == 200
        assert status("prune_state", state="here", keep="1 day") == 200
        assert status("list_states") == 503
        metrics = split.server.client.get("/metrics", headers=headers).text
        assert "kilolock_databases_unreachable 1.0" in metrics
        assert "cannot be checked from here" in run_kld(main, "doctor")
        warnings = asyncio.run(install.migrate(main.conninfo("postgres"))).warnings
        assert "was left as it is" in warnings[0]
        assert "acme/prod" in warnings[1]
        assert status("list_states") == 503
    finally:
        split.away.cluster.execute(f"alter database {name} allow_connections true")
    listed = split.server.client.post("/v1/call/list_states", headers=headers).json()
    assert f"{split.prefix}/app" in {found["name"] for found in listed}
