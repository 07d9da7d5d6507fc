"""Policies on a replica, and for an environment in another database."""

import asyncio
from contextlib import aclosing

import msgspec
import psycopg
import pytest
from click.testing import CliRunner
from psycopg.conninfo import make_conninfo

from pyengine import db
from pyengine.client.policies.plans import read_plan
from pyengine.errors import KilolockError
from pyengine.policies.evaluation import check
from pyengine.policies.messages import CheckRequest, EncodedPlan
from pyengine.queries.query import Limits, QueryDoor
from pyengine.store.places import Places
from server.commands import kld
from tests.support.processes.waiting import wait_for
from tests.support.servers.guarded import Guarded
from tests.support.servers.replicas import following
from tests.support.servers.service import running_server
from tests.support.states.policies import TAKEN, change, plan, queues, stored

pytestmark = pytest.mark.slow

RENAME = plan(change("queue.b", "update", "mail", "jobs"))


@pytest.fixture
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        server.backend("shop").post(queues(a="jobs", b="mail"))
        with stored(server, "names", TAKEN):
            yield server


def violating(server, query_url=None, patience=60, applied=None):
    """Return the addresses of the violations that RENAME adds, or an applied plan has added."""
    encoded = msgspec.json.decode(read_plan(applied or RENAME, "shop").encoded, type=EncodedPlan)
    encoded = msgspec.structs.replace(encoded, is_applied=applied is not None)
    door = QueryDoor(query_url or server.database.conninfo("kl_query"), Limits(patience=patience))

    async def run():
        async with (
            db.Database(server.database.conninfo()) as main,
            aclosing(Places(main)) as places,
        ):
            return await check(places, db.Caller(), door, CheckRequest([encoded]))

    (result,) = asyncio.run(run()).policies
    assert result.error is None
    return [violation.address for violation in result.violations]


def administer(server, *words):
    env = {"KL_DATABASE_URL": server.database.conninfo("postgres")}
    result = CliRunner().invoke(kld, words, env=env)
    assert result.exit_code == 0, result.exception


def take_down(server, database):
    server.superuser.execute(f"alter database {database.name} allow_connections false")


@pytest.mark.costly
def test_a_replica_is_used_unless_it_lags(server):
    with following(server.database) as replica:
        url = make_conninfo(replica.conninfo("kl_query"), dbname=server.database.name)
        assert violating(server, url) == ["queue.a", "queue.b"]
        with psycopg.connect(url, user="postgres", autocommit=True) as conn:
            conn.execute("select pg_wal_replay_pause()")
            is_paused = "select where pg_get_wal_replay_pause_state() = 'paused'"
            wait_for(lambda: conn.execute(is_paused).fetchall())
        server.superuser.execute("set synchronous_commit = on; create table public.later ()")
        with pytest.raises(KilolockError, match="lags by more than 1 s"):
            violating(server, url, patience=1)


@pytest.mark.costly
def test_policies_follow_their_environment(server, newest_cluster):
    place = ("environment", "place", "default/default")
    with newest_cluster.empty_database() as away:
        administer(server, *place, "--database-url", away.conninfo("postgres"))
        assert violating(server) == ["queue.a", "queue.b"]
        server.backend("shop").post(queues(2, a="jobs", b="mail", c="mail")).raise_for_status()
        unknown = plan(change("queue.c", "create", None, {}, after_unknown={"name": True}))
        assert violating(server, applied=unknown) == ["queue.b", "queue.c"]
        administer(server, *place)
    assert violating(server) == ["queue.a", "queue.b"]


def test_the_reason_of_a_run_elsewhere_is_hidden_from_a_limited_reader(server, newest_cluster):
    place = ("environment", "place", "default/default")
    run = {"result": "not run", "reason": "pay failed", "actor": "ci", "info": {"invocation": "1"}}
    token = Guarded(server).token("state:view", state_prefix="shop")
    query = "select error_summary from kl.apply_runs"
    with newest_cluster.empty_database() as away:
        administer(server, *place, "--database-url", away.conninfo("postgres"))
        server.call("record_apply_result", state="shop", **run)
        with server.database.connect("kl_query") as conn, conn.transaction():
            assert conn.execute(query).fetchall() == [("pay failed",)]
            conn.execute("select set_config('kl.token', %s, true)", (token,))
            ((reason,),) = conn.execute(query).fetchall()
        administer(server, *place)
    assert reason.startswith("the reason is hidden")


@pytest.mark.costly
def test_an_outage_affects_only_its_environment(server, newest_cluster):
    server.call("create_environment", workspace="default", name="far")
    audit = {"environment": "default/far", "policies": [{"name": "names", "statement": TAKEN}]}
    with newest_cluster.empty_database() as away:
        url = away.conninfo("postgres")
        administer(server, "environment", "place", "default/far", "--database-url", url)
        take_down(server, away)
        assert violating(server) == ["queue.a", "queue.b"]
        assert server.client.post("/v1/check", json=audit).status_code == 503
        administer(server, "migrate")
        assert server.client.post("/v1/check", json=audit).status_code == 503
        server.superuser.execute("drop extension postgres_fdw cascade")  # as after a restore
        assert violating(server) == ["queue.a", "queue.b"]
        assert "not connected" in server.client.post("/v1/check", json=audit).text
