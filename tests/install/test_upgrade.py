"""A later release upgrades the database while the old server is running."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyengine import install
from pyengine.errors import KilolockError
from pyengine.install import tree
from pyengine.install.tree import SqlTree
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info, resource, state

pytestmark = pytest.mark.variant

_MIGRATION = "alter table kl_internal.states add note text not null default '';"


def _next_release() -> SqlTree:
    """Return this release with one more migration, and a function that uses it."""
    ours = tree.load()
    number = len(ours.migrations) + 1
    function = (
        "create or replace function kl_internal.note() returns text language sql"
        " as 'select s.note from kl_internal.states as s limit 1';"
    )
    return SqlTree(
        ours.migrations | {f"migrations/{number:04}_note.sql": _MIGRATION},
        ours.functions | {"functions/note.sql": function},
    )


def test_the_old_server_only_reads_after_an_upgrade(newest_cluster: Cluster) -> None:
    with newest_cluster.clone() as database, running_server(database) as old:
        backend = old.backend("s")
        assert backend.lock(lock_info("one")).status_code == 200
        assert backend.post(state(1, resource("a")), "one").status_code == 200
        migration = install.migrate(database.conninfo("postgres"), sql=_next_release())
        with ThreadPoolExecutor() as pool:
            upgrading = pool.submit(asyncio.run, migration)
            while not upgrading.done():
                assert backend.get().status_code == 200
            upgrading.result()

        assert backend.get().json()["serial"] == 1
        assert old.call("state_history", state="s")[0]["serial"] == 1
        assert old.client.get("/ui/state?name=s").status_code == 200
        for answer in (
            backend.post(state(2, resource("b")), "one"),
            old.backend("new").lock(lock_info("two")),
            old.client.post("/v1/call/begin_refresh", json={"state": "s"}),
            old.client.get("/healthz"),
            old.client.get("/readyz"),  # so that a load balancer turns to the new servers
        ):
            assert (answer.status_code, answer.json()["error"]) == (503, "release_outdated")
        assert backend.unlock(lock_info("one")).status_code == 200
        assert backend.versions() == 1


def test_an_older_release_does_not_bring_its_functions_back(newest_cluster: Cluster) -> None:
    ours = tree.load()
    with newest_cluster.clone() as database:
        conninfo = database.conninfo("postgres")
        later = SqlTree(ours.migrations, _next_release().functions, [99, 0, 0])
        later.functions["functions/note.sql"] = later.functions["functions/note.sql"].replace(
            "select s.note", "select s.name"
        )
        asyncio.run(install.migrate(conninfo, sql=later))
        with pytest.raises(KilolockError, match="a later release"):
            asyncio.run(install.migrate(conninfo))
        with running_server(database) as old:
            assert old.client.get("/healthz").status_code == 503
