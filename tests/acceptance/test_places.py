"""An environment moves to a database in another cluster, and back."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from pyengine import db
from pyengine.store.places import Places
from pyengine.store.states import read_state
from tests.support.clouds.listing import LOGS, found, log_group, run_listing
from tests.support.modules.terraform import Folders
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.placing import fetch_rows, move_environment, place_arguments, run_kld
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import (
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)
from tests.support.states.findings import Team

pytestmark = pytest.mark.slow


_MAIN = "from server.commands import main; main()"
_MOVER = "kld environment place"


@contextmanager
def _moving(
    main: Database, name: str, target: Database | None
) -> Iterator[subprocess.Popen[bytes]]:
    """Run kld environment place beside the block, and kill it at the end."""
    command = [sys.executable, "-c", _MAIN, *place_arguments(name, target)]
    env = os.environ | {"KL_DATABASE_URL": main.conninfo("postgres")}
    with subprocess.Popen(command, env=env) as process:
        try:
            yield process
        finally:
            process.kill()


async def _read_while_moving(main: Database, target: Database | None) -> bytes:
    """Return state "s", whose environment moves after the first piece was read."""
    async with db.Database(main.conninfo()) as database:
        places = Places(database)
        pieces = read_state(places, db.Caller(), "s")
        document = await anext(pieces)
        said = await asyncio.to_thread(move_environment, main, "default/default", target)
        assert "states moved: 1, no corruption" in said
        document += b"".join([piece async for piece in pieces])
        await places.aclose()
        return document


def _versions(database: Database) -> int:
    with database.connect("postgres") as conn:
        ((count,),) = conn.execute("select count(*) from kl_internal.state_versions").fetchall()
    return int(count)


@pytest.mark.opentofu
def test_terraform_goes_on(
    newest_cluster: Cluster, other_cluster: Cluster, folder: Folders
) -> None:
    with ExitStack() as stack:
        main = stack.enter_context(newest_cluster.clone())
        away = stack.enter_context(other_cluster.empty_database())
        server = stack.enter_context(running_server(main))
        terraform = folder(server.backend("s"))
        terraform.apply('resource "terraform_data" "a" { input = 1 }')

        # The last step cannot go on. The states are in the other database already.
        blocker = stack.enter_context(main.connect("postgres", autocommit=False))
        blocker.execute("lock table kl_internal.environments in share mode")
        blocked = (
            "select from pg_stat_activity as a"
            " where a.application_name = %(name)s and a.wait_event_type = 'Lock'"
        )
        with _moving(main, "default/default", away):
            wait_for(lambda: server.rows(blocked, name=_MOVER))
            assert _versions(away) == 1
            refused = terraform.attempt("apply", "-auto-approve")
            assert "ID=the environment" in refused.err
            assert "No changes" in terraform("plan", "-lock=false")
            assert server.backend("s").post(state(9, resource("a"))).status_code == 503
            terraform.write('resource "terraform_data" "a" { input = 2 }')
            once = 'code="423",method="LOCK",route="/v1/states/{name}"} 1.0'
            assert once in server.client.get("/metrics").text
            waiting = terraform.running("apply", "-auto-approve", "-lock-timeout=1m")
            patient = stack.enter_context(waiting)
            wait_for(lambda: once not in server.client.get("/metrics").text)
        blocker.rollback()
        wait_for(
            lambda: (
                not server.rows(
                    "select from pg_stat_activity as a where a.application_name = %(name)s",
                    name=_MOVER,
                )
            )
        )
        assert patient.finish().exit_code == 0

        assert "is in this database already" in move_environment(main, "default/default", main)
        server.backend("s").lock(lock_info("x"))
        assert 'ann@ci-1 has locked state "s"' in move_environment(main, "default/default", away)
        server.backend("s").unlock(lock_info("x"))
        server.call("ignore_drift", state="s", address="*", attribute="input", reason="why")
        assert asyncio.run(_read_while_moving(main, away)) == server.backend("s").get().content
        assert (_versions(main), _versions(away)) == (0, 2)
        terraform.apply('resource "terraform_data" "a" { input = 3 }')
        assert (_versions(main), _versions(away)) == (0, 3)
        assert [rule["reason"] for rule in server.call("list_drift_rules", state="s")] == ["why"]

        with away.connect("postgres") as conn:
            conn.execute("select kl.limit_analyst('kl_query', '{default/default}')")
        assert asyncio.run(_read_while_moving(main, None)) == server.backend("s").get().content
        terraform.apply('resource "terraform_data" "a" { input = 4 }')
        assert (_versions(main), _versions(away)) == (4, 0)
        assert server.call("verify_state", state="s") == []


@pytest.mark.costly
def test_the_keys_of_reviews_move_too(newest_cluster, other_cluster):
    with (
        newest_cluster.clone() as main,
        other_cluster.empty_database() as away,
        running_server(main) as server,
    ):
        keys = partial(server.call, "review_keys", review_id="r", states=["s"])
        before = keys()
        assert "states moved" in move_environment(main, "default/default", away)
        # The two databases differ like this after an upgrade.
        server.rows("update kl_internal.environments set review_secret = default returning id")
        assert keys() == before
        assert "states moved" in move_environment(main, "default/default", None)
        assert keys() == before


@pytest.mark.costly
def test_unmanaged_objects_survive_a_move_and_a_backup(newest_cluster, other_cluster, tmp_path):
    def everything(database):
        with database.connect("kl_query") as conn:
            views = ("unmanaged", "listings", "unmanaged_rules")
            return [
                fetch_rows(conn, f'select v::text collate "C" from {view} v order by 1')
                for view in views
            ]

    with (
        newest_cluster.clone() as main,
        other_cluster.empty_database() as away,
        running_server(main) as server,
    ):
        team = Team(server.backend("app"))
        team.apply(log_group("app"))
        run_listing(team.backend, found(LOGS, "app", "imported", "a", "b"))
        server.call("ignore_unmanaged", name="a", reason="before the move")
        team.apply(log_group("app"), log_group("imported"))
        before = everything(main)
        assert [len(rows) for rows in before] == [2, 29, 1]
        assert "states moved" in move_environment(main, "default/default", away)
        assert everything(main) == before

        run_listing(team.backend, found(LOGS, "app", "a", "b", "c"))
        assert server.call("ignore_unmanaged", name="b", reason="after the move") == 1
        assert [row["name"] for row in server.call("list_unmanaged")] == ["c"]
        assert [row["cause"] for row in server.call("unmanaged_gaps")] == ["types"]
        narrow = "select kl.call('create_token', %(arguments)s) -> 0 ->> 'token'"
        arguments = '{"name": "t", "permissions": ["state:view"], "state_prefix": "app"}'
        ((token,),) = server.rows(narrow, arguments=arguments)
        with main.connect("kl_server") as conn:
            conn.execute("select set_config('kl.token', %s, false)", (token,))
            assert fetch_rows(conn, "select from kl.states") == [()]
            assert fetch_rows(conn, "select from kl.unmanaged") == []

        moved = everything(main)
        assert "states moved" in move_environment(main, "default/default", None)
        assert everything(main) == moved
        run_kld(main, "backup", str(tmp_path / "dump"))
        with newest_cluster.empty_database() as restored:
            run_kld(restored, "restore", str(tmp_path / "dump"))
            assert everything(restored) == moved


@pytest.mark.costly
def test_a_move_stops_nobody_who_writes(newest_cluster: Cluster, other_cluster: Cluster) -> None:
    with ExitStack() as stack:
        main = stack.enter_context(newest_cluster.clone())
        away = stack.enter_context(other_cluster.empty_database())
        server = stack.enter_context(running_server(main))
        assert server.backend("s").post(state(1, resource("a"))).status_code == 200
        for serial, database, target in ((2, main, away), (3, away, None)):
            with database.connect("postgres", autocommit=False) as writer:
                caller = "(x,{admin},,)" if target is None else ""
                fetch_rows(writer, f"select set_config('kl.caller', '{caller}', true)")
                fetch_rows(writer, "select kl.missing_objects('s', '{}')")  # an upload begins
                moving = stack.enter_context(_moving(main, "default/default", target))
                asks = "select from pg_stat_activity where query ~ 'close_env' and state = 'idle'"
                with database.connect("postgres") as conn:
                    wait_for(partial(fetch_rows, conn, asks))
                assert server.backend("s").post(state(serial, resource("a"))).status_code == 200
            assert moving.wait(60) == 0
        assert (_versions(main), _versions(away)) == (3, 0)


@pytest.mark.costly
def test_a_write_that_misses_the_move_back_is_refused(
    newest_cluster: Cluster, other_cluster: Cluster
) -> None:
    with ExitStack() as stack:
        main = stack.enter_context(newest_cluster.clone())
        away = stack.enter_context(other_cluster.empty_database())
        backend = stack.enter_context(running_server(main)).backend("s")
        assert "states moved: 0" in move_environment(main, "default/default", away)
        with (
            ThreadPoolExecutor() as pool,
            main.connect("postgres") as here,
            away.connect("postgres", autocommit=False) as there,
        ):
            there.execute("lock table kl_internal.state_versions in share mode")
            written = pool.submit(backend.post, state(1, resource("a")))
            wait_for(partial(fetch_rows, there, "select from pg_locks where not granted"))
            # kld environment place dies between its last two commits.
            here.execute("update kl_internal.environments set database = null")
            there.rollback()
            assert written.result().status_code == 503
        assert backend.post(state(1, resource("a"))).status_code == 200  # Terraform tries again
        assert backend.get().status_code == 200


@pytest.mark.costly
def test_newer_states_survive_an_old_backup(
    newest_cluster: Cluster, other_cluster: Cluster
) -> None:
    with ExitStack() as stack:
        main = stack.enter_context(newest_cluster.clone())
        away = stack.enter_context(other_cluster.empty_database())
        put(main, "s", state(1, resource("a")), login="postgres")
        restored, changed = (stack.enter_context(newest_cluster.clone(main)) for _ in range(2))
        assert "states moved: 1, no corruption" in move_environment(main, "default/default", away)
        put(main, "s", state(2, resource("b")), login="postgres")

        put(changed, "s", state(2, resource("c")), login="postgres")
        assert "both databases have newer states" in move_environment(
            changed, "default/default", away
        )
        assert "was there already" in move_environment(restored, "default/default", away)
        assert (_versions(changed), _versions(restored), _versions(away)) == (2, 0, 2)

        # Keep both, as docs/operate/scaling.md says.
        aside = stack.enter_context(other_cluster.empty_database())
        assert "states moved: 1" in move_environment(changed, "default/default", aside)
        assert "move it back first" in move_environment(changed, "default/default", away)
        words = [*place_arguments("default/default", away), "--replace"]
        assert "was there already" in run_kld(changed, *words)
        assert (_versions(changed), _versions(aside), _versions(away)) == (0, 2, 2)
        with aside.connect() as conn:
            assert len(fetch_rows(conn, "select from kl.list_states()")) == 1


@pytest.mark.costly
def test_a_reader_is_masked_once_it_shares_a_database_with_its_upstream(
    newest_cluster: Cluster, other_cluster: Cluster
) -> None:
    with newest_cluster.clone() as main, other_cluster.empty_database() as away:
        with main.connect("postgres") as conn:
            conn.execute("select kl.create_workspace('acme')")
            ((prefix,),) = fetch_rows(conn, "select kl.create_environment('acme', 'prod')")
        secrets = {"key": output("made-up-key", sensitive=True)}
        put(main, f"{prefix}/db", state(1, outputs=secrets), login="postgres")
        assert "states moved: 1" in move_environment(main, "acme/prod", away)
        app = resource("app", instance({"id": "made-up-key"}))
        put(main, "app", state(1, remote_state(f"{prefix}/db"), app), login="postgres")
        shown = []
        for target in (None, away):
            with main.connect("postgres") as conn:
                shown += fetch_rows(conn, "select resource_id from kl.resources where name = 'app'")
            assert "states moved: 1" in move_environment(main, "acme/prod", target)
        with main.connect("postgres") as conn:
            shown += fetch_rows(conn, "select resource_id from kl.resources where name = 'app'")
        assert shown == [("made-up-key",), ("(sensitive value)",), ("(sensitive value)",)]


def test_a_database_in_use_is_left_alone(newest_cluster: Cluster) -> None:
    with newest_cluster.clone() as main, newest_cluster.clone() as live:
        put(live, "s", state(1, resource("a")), login="postgres")
        assert "has its own states or tokens" in move_environment(main, "default/default", live)
        words = ["environment", "place", "default/default", "--database-url"]
        said = run_kld(main, *words, "postgresql://kld:1234/hunter2@example.org/x")
        assert "%2F" in said
        assert "1234" not in said
        with live.connect("postgres") as conn:
            conn.execute("update kl_internal.deployed_functions set checksum = 'older'")
            assert "another release" in move_environment(main, "default/default", live)
            checksums = "select d.checksum from kl_internal.deployed_functions as d"
            assert fetch_rows(conn, checksums) == [("older",)]
