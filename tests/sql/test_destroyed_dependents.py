"""A destruction ends the proof that providers have read the objects that may go with it."""

from tests.support.documents import instance, resource, state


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
