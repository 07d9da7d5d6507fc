"""Release 0.14.2 read every run and finding. Reading only the latest gives the same answers."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.service import Server, running_server
from tests.support.states.findings import Team, aws
from tests.support.states.refreshed_histories import RefreshedHistory, mirror_and_switch

pytestmark = pytest.mark.slow

RELEASE = "0519b36"
A, B = "x_thing.a", "x_thing.b"
_QUERIES = (
    "select * from kl.last_refreshes()",
    "select * from kl.last_refreshes('sliced')",
    "select * from kl.stale_states('0')",
    "select * from kl.stale_states('1 day')",
    # The earlier release lacks the columns last_apply_author and short_name.
    "select to_jsonb(freshness) - 'age' - 'last_apply_author' from kl.freshness",
    "select to_jsonb(found) - 'short_name' from kl.drift_history as found",
    "select to_jsonb(found) - 'short_name' from kl.list_findings(null, true) as found",
    "select to_jsonb(found) - 'short_name' from kl.list_drift('drifted') as found",
    # The help of the metric for locks has gained a kind of lock.
    (
        "select name, replace(help, 'manual locks, ', ''), labels, value from kl.metrics()"
        " where starts_with(name, 'kilolock_state_')"
    ),
    "select name, status from kl.health_checks() where name = 'versions'",
    "select state_name, kl.is_failure_announced(state_name) from kl.states",
    (
        "select state_name, nullif(kl.state_status(state_name)::jsonb -> 'last_refresh', 'null')"
        " - 'short_name' from kl.states"
    ),
)


def _team(server, name):
    team = Team(server.backend(name))
    team.apply(aws(A, size=1), aws(B, size=1))
    return team


def _refresh_slice(team, name):
    run_id = team.call("begin_refresh", slice=name)["run_id"]
    team.call("commit_refresh", run_id=run_id, resources=[], gone=[], upgraded=[], checked=1)


def _fail(team, status="failed"):
    team.call(
        "finish_refresh", run_id=team.call("begin_refresh")["run_id"], status=status, error=""
    )


def _write_states(server):
    _team(server, "never")
    sliced, drifted, deleted, failed, killed = (
        _team(server, name) for name in ("sliced", "drifted", "deleted", "failed", "killed")
    )
    sliced.backend.slice("a", A)
    sliced.refresh()
    _refresh_slice(sliced, "a")
    for team in (drifted, deleted):
        team.refresh(aws(A, size=2))
        team.refresh(aws(A, size=1))
        team.refresh(aws(A, size=3), gone=[B])
        team.refresh()
    deleted.backend.delete().raise_for_status()
    failed.refresh()
    _fail(failed)
    failed.call("mark_failure_announced")
    _fail(failed, "superseded")
    killed.refresh()
    killed.call("begin_refresh")
    server.superuser.execute(
        "update kl_internal.refresh_runs set renewed_at = renewed_at - interval '1 hour',"
        " finished_at = finished_at - interval '1 hour' where state_id = kl.state_id('killed')"
    )
    mirror_and_switch(RefreshedHistory(server, "mirrored"))
    uploaded = RefreshedHistory(server, "uploaded")
    uploaded.edit()
    uploaded.encrypt()


def _answers(server):
    return {
        query: server.rows(f"select answer::text from ({query}) as answer order by 1")
        for query in _QUERIES
    }


def test_the_present_is_the_same_after_the_upgrade(newest_cluster, old_database, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with (
            Checkout(RELEASE, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            old = Server(url, database, client, superuser, conn)
            _write_states(old)
            expected = _answers(old)
        assert all(expected.values())

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            for query, answer in _answers(server).items():
                assert answer == expected[query], query
