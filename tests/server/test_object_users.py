"""The users of an object in the web UI, and across databases."""

import re
import uuid

import pytest
from click.testing import CliRunner

from server.commands import kld
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant

NEAR, FAR = (str(uuid.uuid5(uuid.NAMESPACE_URL, name)) for name in ("near", "far"))
_REPORT_TIMEOUT = """
    create or replace function kl.object_users(
        p_state text, p_addresses text[] default null, p_same_state boolean default false
    )
    returns table (used_address text, relation text, state_name text, address text, attribute text)
    language sql
    as $$ select '', 'uses', current_setting('statement_timeout'), 'terraform_data.a', 'id' $$
"""


def document(own, used=None):
    return state(1, resource("a", instance({"id": own, "parent": used})))


def page(server, name):
    arguments = {"state": name, "address": "terraform_data.a"}
    return server.client.get("/ui/resource", params=arguments).raise_for_status().text


def test_the_page_of_a_resource_lists_users_and_other_managers(database):
    with running_server(database) as server:  # large uploads of other tests would slow the search
        owner, user, twin = (server.backend() for _ in range(3))
        owner.post(document(NEAR)).raise_for_status()
        assert "Users in other states" not in page(server, owner.name)
        user.post(document("user", NEAR)).raise_for_status()
        twin.post(document(NEAR)).raise_for_status()
        before, _, after = page(server, owner.name).partition("Users in other states")
    assert f"<b>{twin.name}</b> also manages this object" in before
    assert f">{user.name}</span>" in after


@pytest.mark.slow
def test_the_search_gets_a_fifth_of_the_timeout(database):
    with running_server(database, KL_QUERY_SECONDS="35") as server:
        server.backend("s").post(document(NEAR)).raise_for_status()
        server.superuser.execute(_REPORT_TIMEOUT)
        assert ">7s</span>" in page(server, "s")


@pytest.mark.slow
def test_the_page_survives_a_search_that_times_out(newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_QUERY_SECONDS="3") as server,
        database.connect("postgres") as root,
    ):
        server.backend("s").post(document(NEAR)).raise_for_status()
        with root.transaction():
            root.execute("lock table kl_internal.identifier_cache")
            assert "The search took too long" in page(server, "s")


@pytest.mark.costly
def test_users_in_another_database(newest_cluster):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main) as server,
    ):

        def run(*words):
            env = {"KL_DATABASE_URL": main.conninfo("postgres")}
            result = CliRunner().invoke(kld, words, env=env)
            assert result.exit_code == 0, (result.output, result.exception)
            return result.output

        def users(name):
            return [row["state_name"] for row in server.call("object_users", state=name)]

        run("workspace", "create", "acme")
        far = re.search(r"ws_\w+/env_\w+", run("environment", "create", "acme", "far"))[0] + "/far"
        for name, own, used in (("near", NEAR, FAR), (far, FAR, NEAR), ("app", "app", NEAR)):
            server.backend(name).post(document(own, used)).raise_for_status()
        run("environment", "place", "acme/far", "--database-url", away.conninfo("postgres"))
        with away.connect("postgres") as conn:
            wait_for(lambda: conn.execute("select from kl_internal.identifier_cache").fetchall())

        assert users("near") == ["app", far]
        assert users(far) == ["near"]
        assert server.call("unsearched_states", state=far) == []
        assert server.call("namesakes", state=far) == []
        assert server.rows("select count(*) from resource_references") == [(3,)]
        assert ">near</span>" in page(server, far)
        reached = server.call(
            "blast_radius", state=far, address="terraform_data.a", across_states=True
        )
        assert [(row["hops"], row["dependent_state"]) for row in reached] == [
            (1, "near"),
            (2, "app"),
        ]

        server.superuser.execute(f'alter database "{away.name}" allow_connections false')
        server.superuser.execute(
            "select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = %s",
            (away.name,),
        )
        assert users("near") == ["app"]
        assert server.call("unsearched_states", state="near") == [
            {"state_name": None, "reason": "in a database that cannot be reached"}
        ]
        response = server.client.post("/v1/call/object_users", json={"state": far})
        assert response.status_code == 503
