"""Several servers on one database, and one that also reads from a replica."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import httpx
import psycopg
import pytest
from click.testing import CliRunner

from server.auth import COOKIE
from server.commands import kld
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.replicas import following
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow


@pytest.fixture
def primary(newest_cluster: Cluster) -> Iterator[Database]:
    """A database of its own."""
    with newest_cluster.clone() as database:
        yield database


def test_each_request_may_go_to_another_server(primary: Database) -> None:
    with running_server(primary) as one, running_server(primary) as other:
        first, second = one.backend("s"), other.backend("s")
        assert first.lock(lock_info("a")).status_code == 200
        assert second.lock(lock_info("b")).status_code == 423
        assert second.post(state(1, resource("a")), "a").status_code == 200
        assert first.get().json()["serial"] == 1
        assert second.unlock(lock_info("a")).status_code == 200
        assert first.lock(lock_info("b")).status_code == 200


@pytest.mark.costly
def test_terraform_reads_what_it_wrote(primary: Database, tmp_path: Path) -> None:
    """A replica may be late, or down. What it has is read there."""
    primary.cluster.execute(f"alter database {primary.name} set synchronous_commit = on")
    with ExitStack() as stack:
        replica = stack.enter_context(following(primary))
        follower = stack.enter_context(
            psycopg.connect(replica.conninfo("postgres", primary.name), autocommit=True)
        )
        settings = {"KL_READ_URL": replica.conninfo("kl_server", primary.name)}
        server = stack.enter_context(running_server(primary, KL_AUTH="database", **settings))
        token, other = (
            server.rows(f"select token from kl.create_token('{name}', '{{admin}}')")[0][0]
            for name in ("main", "other")
        )
        server.client.headers["Authorization"] = f"Bearer {token}"
        backend = server.backend("s")

        def is_followed() -> bool:
            query = "select version_no from kl_internal.states"
            return follower.execute(query).fetchall() == server.rows(query)

        def page(path: str, token: str = token) -> httpx.Response:
            return server.client.get(path, headers={"Cookie": f"{COOKIE}={token}"})

        late = stack.enter_context(primary.connect("postgres", autocommit=False))
        late.execute("create table public.late ()")  # it commits after others that began later
        old = state(1, resource("a", instance({"id": "a"})))
        assert backend.post(old).status_code == 200
        wait_for(is_followed)
        assert "terraform_data.a" in page("/ui/find?state=s", other).text
        reads = "select from pg_stat_activity where query ~ 'current_resource_drift'"
        assert follower.execute(reads).fetchall()
        assert "kilolock_replica_up 1.0" in server.client.get("/metrics").text

        words = ["backup", str(tmp_path / "dump"), "--database-url"]
        saved = CliRunner().invoke(kld, [*words, replica.conninfo("postgres", primary.name)])
        assert saved.exit_code == 0, saved.output
        assert "on the primary: select" in saved.output

        follower.execute("select pg_wal_replay_pause()")
        late.commit()
        assert "kilolock_replica_up 0.0" in server.client.get("/metrics").text

        server.superuser.execute("update kl_internal.objects set body = '{}'")
        assert backend.get().json()["resources"] == old["resources"]  # from the replica

        new = state(2, resource("b"))
        assert backend.post(new).status_code == 200
        assert backend.get().json()["resources"] == new["resources"]  # which it does not have yet
        assert "terraform_data.b" in page("/ui/find?state=s").text
        assert "kilolock_replica_up 0.0" in server.client.get("/metrics").text
        server.rows("select kl.revoke_token('other')")
        assert page("/ui", other).status_code == 401  # which it does not know yet

        follower.execute("select pg_wal_replay_resume()")
        wait_for(is_followed)
        follower.execute("select pg_promote()")
        assert backend.post(state(3, resource("c"))).status_code == 200
        assert "terraform_data.c" in page("/ui/find?state=s").text
        assert "kilolock_replica_up 0.0" in server.client.get("/metrics").text

        pid = (replica.data_dir / "pgdata" / "postmaster.pid").read_text("ascii").split()[0]
        os.kill(int(pid), signal.SIGQUIT)
        assert backend.get().json()["serial"] == 3
        assert page("/ui").status_code == 200
