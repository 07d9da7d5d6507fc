"""A destruction ends the proof that providers have read the objects that may go with it."""

import re

import pytest

from tests.support.servers.placing import move_environment, outage, run_kld
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state


def _object(name, *dependencies, module=None):
    body = instance({"id": name}, dependencies=list(dependencies))
    return resource(name, body, type="t") | ({"module": module} if module else {})


class ReadState:
    """A state in which a plan has read every object."""

    def __init__(self, backend, *resources):
        assert backend.post(state(1, *resources)).is_success
        self.backend = backend
        self.addresses = [row["address"] for row in self.call("list_resources")]
        readings = [{"text": "same", "addresses": self.addresses}]
        self.call("record_readings", version_no=1, readings=readings)
        assert self.unread() == set()

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def unread(self):
        blocks = list({each.replace('["a"]', "").replace('["b"]', "") for each in self.addresses})
        return set(self.call("unread_objects", blocks=blocks, texts=["same"] * len(blocks)))

    def reads(self, upstream):
        block = "data.terraform_remote_state.up"
        read = {"block": block, "outputs": None, "instances": {block: upstream.backend.name}}
        self.call("record_state_reads", reads=[read], complete=True)


def test_direct_and_indirect_dependents_are_unread(backend):
    chain = [_object("db"), _object("schema", "t.db"), _object("table", "t.schema")]
    estate = ReadState(backend, *chain, _object("other"))
    estate.call("forget_dependents", addresses=["t.db"])
    assert estate.unread() == {"t.schema", "t.table"}


def test_other_instances_of_a_module_stay_read(backend):
    resources = [_object("outside", "module.m.t.db")]
    for module in ('module.m["a"]', 'module.m["b"]'):
        resources += [_object("db", module=module)]
        resources += [_object("schema", "module.m.t.db", module=module)]
    estate = ReadState(backend, *resources)
    estate.call("forget_dependents", addresses=['module.m["a"].t.db'])
    assert estate.unread() == {'module.m["a"].t.schema', "t.outside"}


def test_direct_and_indirect_readers_are_unread(service):
    first, second, third, other = (ReadState(service.backend(), _object("x")) for _ in range(4))
    second.reads(first)
    third.reads(second)
    first.call("forget_dependents", addresses=["t.x"])
    assert [each.unread() for each in (second, third, other)] == [{"t.x"}, {"t.x"}, set()]


@pytest.mark.costly
def test_readers_in_other_databases_are_unread(newest_cluster):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main) as server,
    ):
        run_kld(main, "workspace", "create", "acme")
        far = re.search(r"ws_\w+/env_\w+", run_kld(main, "environment", "create", "acme", "far"))[0]
        move_environment(main, "acme/far", away)
        names = ("first", f"{far}/second", "third", f"{far}/other", "near")
        first, second, third, other, near = (
            ReadState(server.backend(name), _object("x")) for name in names
        )
        second.reads(first)
        third.reads(second)
        first.call("forget_dependents", addresses=["t.x"])
        unread = [each.unread() for each in (first, second, third, other)]
        assert unread == [set(), {"t.x"}, {"t.x"}, set()]

        near.reads(first)
        with outage(away):
            arguments = {"state": "first", "addresses": ["t.x"]}
            response = server.client.post("/v1/call/forget_dependents", json=arguments)
        assert response.is_client_error  # so kl does not repeat the call
        assert "cannot be reached" in response.text
        assert near.unread() == {"t.x"}
