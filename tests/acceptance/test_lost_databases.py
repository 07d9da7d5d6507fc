"""An environment's database that freezes, or that outlives the main database."""

import pytest

from tests.support.servers.placing import fetch_rows, frozen, move_environment, run_kld
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.slow

NAME = "acme/production"


@pytest.fixture
def main(newest_cluster):
    with newest_cluster.clone() as database:
        yield database


@pytest.fixture
def away(newest_cluster):
    with newest_cluster.clone() as database:
        yield database


def place_a_state(main, away):
    """Create the environment with one state, move it, and return the state's name."""
    name = f"{run_kld(main, 'environment', 'create', 'acme', 'production').strip()}/network"
    put(main, name, state(1, resource("vpc")), login="postgres")
    assert "states moved: 1" in move_environment(main, NAME, away)
    return name


@pytest.mark.costly  # it waits for the deadlines
def test_requests_to_a_frozen_database_end(main, away):
    run_kld(main, "workspace", "create", "acme")
    name = place_a_state(main, away)
    with running_server(main) as server:
        server.client.timeout = 60
        assert server.backend(name).get().status_code == 200
        for _ in range(8):  # so that each of the readers' sessions has used postgres_fdw
            assert len(server.call("list_states")) == 1
        with frozen(away):
            assert "kilolock_databases_unreachable 1" in server.client.get("/metrics").text
            assert server.backend(name).get().status_code == 503
            listed = server.client.post("/v1/call/list_states", json={})
            assert "another environment cannot be reached" in listed.text
            assert server.backend().post(state()).status_code == 200
        assert "kilolock_databases_unreachable 0" in server.client.get("/metrics").text


def test_an_environment_that_is_newer_than_the_backup(newest_cluster, main, away):
    with newest_cluster.clone(main) as restored:  # it lacks the workspace, too
        run_kld(main, "workspace", "create", "acme")
        name = place_a_state(main, away)

        assert "was there already" in move_environment(restored, NAME, away)
        with running_server(restored) as server:
            assert server.backend(name).get().json()["resources"][0]["name"] == "vpc"
            assert len(server.call("list_states")) == 1


@pytest.mark.costly
@pytest.mark.parametrize("kind", ["workspace", "environment"])
def test_a_namesake_is_in_the_way(newest_cluster, main, away, kind):
    if kind == "environment":
        run_kld(main, "workspace", "create", "acme")
    with newest_cluster.clone(main) as restored:
        if kind == "workspace":
            run_kld(main, "workspace", "create", "acme")
            run_kld(restored, "workspace", "create", "acme")
        place_a_state(main, away)
        run_kld(restored, "environment", "create", "acme", "production")

        assert f"the main database has another {kind}" in move_environment(restored, NAME, away)
        with restored.connect("postgres") as conn:
            conn.execute(f"update kl_internal.{kind}s set name = 'aside' where name <> 'default'")
        assert "was there already" in move_environment(restored, NAME, away)
        with away.connect() as conn:
            assert len(fetch_rows(conn, "select from kl.list_states()")) == 1
