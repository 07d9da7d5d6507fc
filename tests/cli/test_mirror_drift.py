"""The drift of mirrored states, across imports."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow


def sized(**sizes):
    return [resource(name, instance({"id": name, "size": size})) for name, size in sizes.items()]


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


class App:
    """A mirrored state with the objects a and b."""

    def __init__(self, mirror):
        self.mirror, self.backend, self.serial = mirror, mirror.backend("app"), 0
        self.apply(a=1, b=1)

    def apply(self, **sizes):
        """Write the source, and import it."""
        self.serial += 1
        self.source = state(self.serial, *sized(**sizes))
        self.path = self.mirror.save("app.tfstate", self.source)
        self.mirror.run("source")
        assert self.backend.get().json() == self.source

    def call(self, function, **arguments):
        return self.mirror.server.call(function, state=self.backend.name, **arguments)

    def refresh(self, **sizes):
        """Find only these objects. Return what the refresh announces."""
        stored = self.mirror.as_owner(
            "app",
            "select address, id from kl_internal.objects where state_id = kl.state_id(%(name)s)",
        )
        read = {number for row in self.call("required_providers") for number in row["objects"]}
        gone = [number for address, number in stored if number in read and address[-1] not in sizes]
        ((run_id,),) = self.backend.rows("select run_id::text from kl.begin_refresh(%(name)s)")
        (result,) = self.call(
            "commit_refresh",
            run_id=run_id,
            gone=gone,
            upgraded=[],
            checked=2,
            resources=sized(**sizes),
        )
        assert result["superseded"] == 0
        return {change["address"][-1]: change["kind"] for change in result["changes"]}

    def drift(self):
        return {row["address"][-1]: row["kind"] for row in self.call("open_drift")}

    def changes(self):
        return self.backend.rows(
            "select right(address, 1), source from kl.resource_changes"
            " where state_name = %(name)s and version_no > 1 order by version_no"
        )


@pytest.fixture
def app(mirror):
    return App(mirror)


@pytest.mark.variant
@pytest.mark.parametrize(
    ("found", "kind"),
    [({"a": 2}, "changed"), pytest.param({}, "deleted", marks=pytest.mark.variant)],
)
def test_drift_outlasts_imports_and_is_announced_once(app, found, kind):
    assert app.refresh(b=1, **found) == {"a": kind}
    for size in (2, 3):
        app.apply(a=1, b=size)
        assert app.drift() == {"a": kind}
    assert app.refresh(b=3, **found) == {}
    assert app.drift() == {"a": kind}
    assert app.changes() == [("b", "import")] * 2


@pytest.mark.parametrize(
    ("found", "applied", "left"),
    [
        ({"a": 2}, {"a": 2}, {"a": "changed"}),
        ({"a": 2}, {"a": 3}, {}),
        ({"a": 2}, {}, {}),
        ({}, {}, {"a": "deleted"}),
        ({}, {"a": 3}, {}),
    ],
)
def test_an_import_ends_drift_only_with_a_new_value(app, found, applied, left):
    app.refresh(b=1, **found)
    app.apply(**applied, b=1)
    assert app.drift() == left
    assert app.changes() == [("a", "import")]


@pytest.mark.parametrize(("size", "announced", "rows"), [(1, "settled", 0), (3, "changed", 1)])
def test_carried_drift_can_end_or_grow(app, size, announced, rows):
    app.refresh(a=2, b=1)
    app.apply(a=1, b=2)
    assert app.refresh(a=size, b=2) == {"a": announced}
    assert len(app.call("open_drift")) == rows


def test_an_import_keeps_its_date_although_a_refresh_came_between(app):
    path = app.mirror.save("app.tfstate", state(2, *sized(a=1, b=2)))
    app.refresh(a=2, b=1)
    times = (
        "select detected_at, last_refresh_at from kl.drift join kl.freshness using (state_name)"
        " where state_name = %(name)s"
    )
    (refreshed,) = app.backend.rows(times)
    app.mirror.run("source")
    ((applied,),) = app.backend.rows("select updated_at from kl.states where state_name = %(name)s")
    assert applied.timestamp() == pytest.approx(path.stat().st_mtime, abs=0.001)
    assert app.backend.rows(times) == [refreshed]


def test_accepted_drift_stays_accepted(app):
    app.refresh(a=2, b=1)
    app.call("accept_drift", addresses=["terraform_data.a"], reason="agreed")
    for size in (2, 3):
        app.apply(a=1, b=size)
        assert app.refresh(a=2, b=size) == {}
    assert app.drift() == {}


@pytest.mark.parametrize(
    ("size", "announced", "left"), [(1, "settled", {}), (2, "changed", {"a": "changed"})]
)
def test_a_deleted_object_returns_without_an_import(app, size, announced, left):
    app.refresh(b=1)
    assert app.refresh(b=1) == {}
    app.mirror.as_owner("app", "select from kl.prune_state(%(name)s, '0 seconds', true)")
    assert app.refresh(a=size, b=1) == {"a": announced}
    assert app.drift() == left
    assert app.backend.get().json()["resources"] == sized(a=size, b=1)
    assert app.refresh(a=size, b=1) == {}
    assert app.changes() == []


@pytest.mark.parametrize(("failed", "count"), [(0, 2), (1, 1)])
def test_an_object_that_was_read_unchanged_returns_to_the_inventory(app, failed, count):
    app.refresh(b=1)
    run_id = app.call("begin_refresh")["run_id"]
    (result,) = app.call(
        "commit_refresh",
        run_id=run_id,
        gone=[],
        upgraded=[],
        checked=2,
        failed=failed,
        resources=[],
    )
    assert len(result["changes"]) == count - 1
    query = "select count(*) from kl.inventory where state_name = %(name)s"
    assert app.backend.rows(query) == [(count,)]


def test_a_deleted_object_is_not_read_after_the_switch(app):
    app.refresh(b=1)
    app.call("record_switch")
    assert [len(row["objects"]) for row in app.call("required_providers")] == [1]


@pytest.mark.parametrize(("found", "kind"), [({"a": 2}, "changed"), ({}, "deleted")])
def test_accepted_drift_can_be_reverted_and_can_recur(app, found, kind):
    app.refresh(b=1, **found)
    app.call("accept_drift", addresses=["terraform_data.a"], reason="agreed")
    assert set(app.refresh(a=1, b=1).values()) <= {"settled"}
    assert app.drift() == {}
    assert app.refresh(b=1, **found) == {"a": kind}
    app.apply(a=1, b=2)
    assert app.refresh(b=2, **found) == {}
    assert app.drift() == {"a": kind}


def test_carried_drift_survives_pruning(app):
    prune = "select from kl.prune_state(%(name)s, '0 seconds', true)"
    app.refresh(a=2, b=1)
    app.mirror.as_owner("app", prune)
    app.apply(a=1, b=2)
    app.mirror.as_owner("app", prune)
    assert app.refresh(a=2, b=2) == {}
    assert app.drift() == {"a": "changed"}


def test_the_last_import_restores_the_source_and_an_apply_settles(app, mirror):
    app.refresh(a=2, b=1)
    assert mirror.run("source").lines == ["1 state: 1 unchanged"]
    mirror.update()
    assert app.backend.get().json() == app.source
    assert app.drift() == {"a": "changed"}
    app.backend.post(state(9, *sized(a=3, b=1))).raise_for_status()
    assert app.drift() == {}


def test_a_refresh_after_the_switch_is_kept(app, mirror):
    app.call("record_switch")
    app.refresh(a=2, b=1)
    assert mirror.update().lines[0] == "1 state: 1 advanced"
    assert app.changes() == [("a", "refresh")]


def test_a_refreshed_state_can_be_a_copy_and_can_be_deleted(app, mirror):
    app.apply(x=1, y=1)  # no other test has these objects
    mirror.save("moved.tfstate", app.source)
    app.refresh(x=2, y=1)
    assert f"kl delete {app.backend.name}" in mirror.run("source").err
    app.path.unlink()
    mirror.run("source", "-delete-missing")
    assert mirror.names() == ["moved"]
