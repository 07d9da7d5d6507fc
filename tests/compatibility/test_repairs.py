"""The upgrade masks and abbreviates what the server of format 2 stored and showed in full."""

import asyncio
import json

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import FORMAT_2, Checkout, rows
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, output, remote_state, resource, state

pytestmark = pytest.mark.slow

WITH_IMPORTS = "30bbc72"
MARKED = [[{"type": "get_attr", "value": "phrase"}]]
CASES = ("renamed", "moved", "rolled-back", "scrubbed", "restamped", "taken-along", "read")
LARGE = state(1, resource("a", instance({"id": "large", "content": "x" * (5 << 20)})))


def login(name, case, marks=()):
    attributes = {"id": f"id-{case}", "phrase": f"treetop-{case}"}
    return resource(name, instance(attributes, sensitive_attributes=marks))


def fill(client):
    def post(name, *documents):
        for document in documents:
            client.post(f"/v1/states/{name}", json=document).raise_for_status()

    def call(function, **arguments):
        response = client.post(f"/v1/call/{function}", json=arguments | {"apply": True})
        assert response.status_code == 200, response.text

    old = {"terraform_version": "1.5.7"}
    post("renamed", state(1, login("a", "renamed")), state(2, login("b", "renamed")))
    post("renamed", state(3, login("b", "renamed", MARKED)))
    post("moved", state(1, login("a", "moved"), **old))
    post("target", state(1, login("other", "unrelated")))
    moves = [{"address": "terraform_data.a", "to": "terraform_data.a"}]
    call("move_resources", state="moved", moves=moves, to_state="target")
    post("rolled-back", state(1, login("a", "rolled-back"), **old), state(2))
    call("rollback_state", state="rolled-back", to="v1", addresses=["terraform_data.a"])
    post("scrubbed", state(1, login("a", "scrubbed", MARKED)), state(2))
    call("scrub_state", state="scrubbed", text="phrase")
    generated = resource("r", instance({"result": "x"}), type="random_password")
    post("restamped", state(1, generated, login("a", "restamped"), login("b", "taken-along")))
    moves = [{"address": "terraform_data.b", "to": "terraform_data.b"}]
    call("move_resources", state="restamped", moves=moves, to_state="target")
    post("reader", state(1, remote_state("upstream"), login("a", "read")))
    post("upstream", state(1, outputs={"o": output("treetop-read")}))
    post("upstream", state(2, outputs={"o": output("rotated since", sensitive=True)}))
    post("mistyped", state(1, outputs={"o": {"value": "a", "type": "STRING"}}))
    post("large", LARGE)


def history(database):
    with database.connect("kl_query") as conn:
        return json.dumps(rows(conn, "table kl.resource_history"))


@pytest.fixture(scope="module")
def upgrade(cluster, old_database, tmp_path_factory):
    """The upgraded database, and what analysts saw before."""
    release = Checkout(FORMAT_2, tmp_path_factory.mktemp("release"))
    with cluster.clone(old_database(cluster, FORMAT_2)) as database:
        with release.serving(database) as url, httpx.Client(base_url=url, timeout=60) as client:
            fill(client)
        before = history(database)
        asyncio.run(install.migrate(database.conninfo("postgres")))
        yield database, before


def test_exposed_secrets_are_masked(upgrade):
    database, before = upgrade
    cases = [*CASES, "unrelated"]
    exposed = [[c for c in cases if f"treetop-{c}" in text] for text in (before, history(database))]
    assert exposed == [cases, ["unrelated"]]
    with database.connect("postgres") as conn:
        while rows(conn, "select kl.fill_cache() as batches") != [{"batches": 0}]:
            pass
        cached = json.dumps(rows(conn, "select attributes from kl_internal.resource_cache"))
    assert [case for case in cases if f"treetop-{case}" in cached] == ["unrelated"]


def test_large_objects_are_abbreviated_and_stay_whole(upgrade):
    database, before = upgrade
    assert len(history(database)) < 1 << 20 < len(before)
    with running_server(database) as server:
        # Without the stored form, views look the same, but every query parses the whole object.
        stored = "select abbreviated #>> '{attributes,id}' from kl_internal.objects"
        assert set(server.rows(stored)) == {(None,), ("large",)}
        assert server.backend("large").get().json()["resources"] == LARGE["resources"]
        found = "select s.state_name, v.address from kl.states as s, kl.verify_state(s.state) as v"
        assert server.rows(found) == [("mistyped", "output.o")]


def test_readers_that_an_earlier_release_imported_are_masked(cluster, old_database, tmp_path):
    source = instance({"backend": "local", "config": {"path": "db.tfstate"}})
    reads = resource("db", source, mode="data", type="terraform_remote_state")
    (tmp_path / "old").mkdir()
    (tmp_path / "old/app.tfstate").write_text(json.dumps(state(1, reads, login("a", "read"))))
    upstream = state(1, outputs={"o": output("treetop-read", sensitive=True)})
    (tmp_path / "old/db.tfstate").write_text(json.dumps(upstream))
    release = Checkout(WITH_IMPORTS, tmp_path)
    with cluster.clone(old_database(cluster, WITH_IMPORTS)) as database:
        with release.serving(database) as url:
            release.run("kl migrate from old -prefix old", tmp_path, KL_STATE_URL=url)
        assert "treetop-read" in history(database)
        asyncio.run(install.migrate(database.conninfo("postgres")))
        assert "treetop-read" not in history(database)
