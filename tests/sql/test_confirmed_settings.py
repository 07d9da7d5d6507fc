"""A confirmation of a provider's settings holds for the objects of one version."""

import pytest

from tests.support.servers.engine import begin, delta
from tests.support.states.documents import instance, resource, state

MARK = {"address": "provider::t:0", "digest": "settings", "reads": ["t.api value"]}


def stored(name, value):
    return resource(name, instance({"id": name, "value": value}), type="t")


class Estate:
    """A state with the resources t.a and t.b, whose provider reads t.api."""

    def __init__(self, backend):
        self.backend, self.values = backend, {"a": 0, "api": 0, "b": 0}
        self.write()
        assert self.call("record_receipts", version_no=1, receipts=[MARK])

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def version_no(self):
        return self.call("state_outline")["version_no"]

    def write(self, **values):
        self.values |= values
        resources = [stored(*each) for each in self.values.items() if each[1] is not None]
        serial = self.backend.versions() + 1 if values else 1
        assert self.backend.post(state(serial, *resources)).is_success

    def apply(self, name, value):
        self.values[name] = value
        run = begin(self.backend, f"t.{name}")
        run.commit(delta(stored(name, value)), self.version_no())
        return run.id

    def confirm(self, version_no, **arguments):
        self.call("confirm_settings", digests=["settings"], version_no=version_no, **arguments)

    def changed(self):
        """Return the objects that are newer than the confirmation, or None without one."""
        rows = self.call("confirmed_settings", digests=["unknown", "settings"])
        assert [row["numbers"] for row in rows] in ([], [[2]])
        return sorted(rows[0]["changed"]) if rows else None


@pytest.fixture
def estate(backend):
    return Estate(backend)


def test_a_mark_counts_once_it_is_confirmed(estate):
    assert estate.changed() is None
    estate.confirm(1)
    assert estate.changed() == []


def test_later_writes_are_listed_until_the_next_confirmation(estate):
    estate.confirm(1)
    estate.write(a=1)
    estate.write(b=1)
    assert estate.call("record_receipts", version_no=3, receipts=[MARK])
    assert estate.changed() == ["t.a", "t.b"]
    estate.confirm(2)
    assert estate.changed() == ["t.b"]
    estate.confirm(1)
    assert estate.changed() == ["t.b"]
    estate.write(b=None)
    assert estate.changed() == []


def test_an_apply_confirms_its_own_writes(estate):
    estate.confirm(1, apply_id=estate.apply("a", 1))
    assert estate.changed() == []


def test_an_apply_does_not_confirm_the_write_of_a_colleague(estate):
    estate.write(b=1)
    estate.confirm(1, apply_id=estate.apply("a", 1))
    assert estate.changed() == ["t.a", "t.b"]


def test_a_confirmation_holds_only_for_the_values_that_the_settings_have_read(estate):
    estate.confirm(1)
    estate.write(api=1, a=1)
    assert estate.changed() is None
    estate.confirm(2)
    estate.write(api=0)
    assert estate.changed() == ["t.a", "t.api"]


def test_drift_in_a_block_leaves_the_confirmation(estate):
    estate.confirm(1)
    estate.call("forget_readings", blocks=["t.a"])
    assert estate.changed() == []
