"""Readers that still name the old backend, in queries and the web UI."""

from uuid import uuid4

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, output, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

SOURCE = "data.terraform_remote_state.net"
RADIUS = "select address from blast_radius('{}', 'terraform_data.vpc', p_across_states => true)"
NET = state(1, resource("vpc"), outputs={"id": output("vpc")})


def reading(backend, **config):
    values = instance({"backend": backend, "config": {"value": config}})
    source = resource("net", values, mode="data", type="terraform_remote_state")
    return state(1, source, resource("server", instance(dependencies=[SOURCE])))


@pytest.fixture
def mirror(kl, service):
    mirror = Mirror(kl, service, uuid4().hex)
    mirror.save("web/terraform.tfstate", reading("local", path="../net/terraform.tfstate"))
    mirror.update()  # the reader comes first
    mirror.save("net/terraform.tfstate", NET)
    mirror.update()
    return mirror


def reads_of(backend):
    query = (
        "select reads_state, reads_origin from kl.remote_state_reads where state_name = %(name)s"
    )
    return backend.rows(query)


@pytest.mark.variant
def test_a_linked_reader_counts(mirror):
    net, web = mirror.backend("net"), mirror.backend("web")
    assert reads_of(web) == [(net.name, True)]
    assert "terraform_data.server" in mirror.command("query", RADIUS.format(net.name)).out.decode()
    assert f"read by {web.name}" in mirror.page("outputs", source=net.name)


def test_the_cache_has_the_link(mirror):
    web = mirror.backend("web")
    backlog = "select from kl_internal.cache_backlog where state_id = kl.state_id(%(name)s)"
    wait_for(lambda: not mirror.server.rows(backlog, name=web.name))
    assert reads_of(web) == [(mirror.backend("net").name, True)]


def test_a_switched_reader_counts_once(mirror):
    net, web = mirror.backend("net"), mirror.backend("web")
    reads = [{"block": SOURCE, "outputs": None, "instances": {SOURCE: net.name}}]
    mirror.server.call("record_state_reads", state=web.name, reads=reads, complete=True)
    assert reads_of(web) == [(net.name, False)]


def test_the_reader_of_a_deleted_state_is_unlinked(mirror):
    mirror.backend("net").delete()
    query = "select address from kl.unlinked_reads where state_name = %(name)s"
    assert mirror.backend("web").rows(query) == [(SOURCE,)]


@pytest.mark.costly
def test_a_result_names_the_readers_that_it_leaves_out(kl, newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        mirror = Mirror(kl, server, "m")
        mirror.save("net/default.tfstate", NET)
        mirror.save("linked.tfstate", reading("local", path="net/default.tfstate"))
        mirror.update()
        assert "left out" not in mirror.command("query", RADIUS.format("m/net")).err

        mirror.save("web/default.tfstate", reading("gcs", bucket="b", prefix="net"))
        mirror.update()
        assert "Readers in m/web are left out" in mirror.page("outputs")
        for path in ("impact", "downstream"):
            page = mirror.page(path, state="m/net", address="terraform_data.vpc")
            assert "Readers in m/web are left out" in page
        partial = mirror.command("query", RADIUS.format("m/net"), exit_code=1)
        assert "readers in m/web are left out" in partial.err

        server.backend("never-imported").post(NET).raise_for_status()
        assert "left out" not in mirror.command("query", RADIUS.format("never-imported")).err


def test_a_limited_token_learns_no_other_name_from_a_link(mirror):
    web, conn = mirror.backend("web"), mirror.server.kl_server
    ((token,),) = mirror.server.rows(
        "select token from kl.create_token('t', '{state:view}', p_state_prefix => %(name)s)",
        name=web.name,
    )
    with conn.transaction():
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        assert conn.execute("table kl.remote_state_reads").fetchall() == []
        assert conn.execute("select address from kl.unlinked_reads").fetchall() == [(SOURCE,)]
