"""An error in the drift or the statistics does not cost an upload or a commit."""

from contextlib import contextmanager

import pytest

from pyengine.db import retry
from pyengine.errors import KilolockError
from tests.support.clouds.refreshing import PLAIN, Refreshing, thing, widget
from tests.support.servers.engine import begin, delta
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant


@pytest.fixture(scope="module")
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


@pytest.fixture(scope="module")
def server(database):
    with running_server(database) as running:
        yield running


@contextmanager
def failing(server, step, condition="division_by_zero"):
    """Make a step record an event, and then raise an error."""
    [(original,)] = server.rows(f"select pg_get_functiondef('kl_internal.{step}'::regproc)")
    fault = f"perform kl_internal.record_event(null, 'half done', '{{}}'); raise {condition};"
    assert "\nbegin\n" in original
    server.superuser.execute(original.replace("\nbegin\n", f"\nbegin {fault}\n", 1))
    try:
        yield
    finally:
        server.superuser.execute(original)


def doctor_warns(server, name):
    checks = server.rows("select status, command from kl.health_checks() where name = 'drift'")
    return ("warning", f"kl refresh {name}") in checks


@pytest.mark.parametrize("step", ["settle_drift", "refresh_statistics"])
def test_only_the_failed_step_is_undone(server, step):
    backend = server.backend()
    with failing(server, step):
        assert backend.post(state(1, resource("a"))).status_code == 200
        begin(backend, "*").commit(delta(resource("b")))
    assert [block["name"] for block in backend.get().json()["resources"]] == ["a", "b"]
    assert server.rows("select id from kl_internal.events where kind = 'half done'") == []
    assert doctor_warns(server, backend.name) == (step == "settle_drift")


@pytest.mark.parametrize("step", ["settle_drift", "refresh_statistics"])
@pytest.mark.parametrize("sqlstate", ["57014", "40P01", "40001", "55P03"])
def test_a_cancellation_or_conflict_undoes_the_write(server, database, monkeypatch, step, sqlstate):
    monkeypatch.setattr(retry, "_ATTEMPTS", 1)
    monkeypatch.setattr(retry, "_SECONDS", 0)
    backend = server.backend()
    with failing(server, step, f"sqlstate '{sqlstate}'"), pytest.raises(KilolockError) as raised:
        put(database, backend.name, state(1, resource("a")))
    assert raised.value.sqlstate == sqlstate
    assert backend.get().status_code == 404


def test_other_steps_and_repairs_still_fail(server, kl, monkeypatch):
    monkeypatch.setenv("KL_STATE_URL", server.url)
    backend = server.backend()
    backend.post(state(1, resource("a"))).raise_for_status()
    with failing(server, "mask_version"):
        assert backend.post(state(2, resource("b"))).status_code == 500
    with failing(server, "settle_drift"):
        removal = kl("state", "rm", "-state", backend.name, "terraform_data.a")
    assert "division_by_zero" in removal.err
    assert backend.versions() == 1


@pytest.mark.parametrize("kept", [["a"], []])
def test_a_scheduled_refresh_repeats_early_after_a_failure(server, kl, monkeypatch, kept):
    def is_due():
        due = server.rows("select name from kl.stale_states('24 hours')")
        return (backend.name,) in due

    monkeypatch.setenv("KL_STATE_URL", server.url)
    backend = server.backend()
    backend.post(state(1, resource("a"), resource("b"))).raise_for_status()
    assert kl("refresh", backend.name).exit_code == 0
    assert not is_due()

    with failing(server, "settle_drift"):
        backend.post(state(5, *map(resource, kept))).raise_for_status()
    assert is_due()

    assert kl("refresh", backend.name).exit_code == 0
    assert not is_due()
    assert not doctor_warns(server, backend.name)


@pytest.mark.costly
def test_drift_is_unknown_until_a_complete_refresh(server, database, kl, tmp_path, monkeypatch):
    def begin_refresh(**arguments):
        return server.call("begin_refresh", state="app", **arguments)["run_id"]

    def commit_refresh(run_id, **arguments):
        found = {"resources": [], "gone": [], "upgraded": [], "checked": 2} | arguments
        server.call("commit_refresh", state="app", run_id=run_id, **found)

    monkeypatch.setenv("KL_STATE_URL", server.url)
    app = Refreshing(database, tmp_path, "app")
    drifted = {name: {"new_state_json": thing(name, size=2)} for name in ("removed", "moved")}
    app.provider(reads_by_id=drifted)
    app.put(widget("a"), widget("removed"), widget("moved"))
    app.refresh()
    assert len(app.drift()) == 2
    earlier_run = begin_refresh()
    renamed = widget("renamed", instance(thing("moved", size=2), **PLAIN))
    with failing(server, "settle_drift"):
        app.put(widget("a"), renamed, serial=5)

    commit_refresh(earlier_run)
    commit_refresh(begin_refresh(dry_run=True), dry_run=True)
    commit_refresh(begin_refresh(), failed=1)
    server.backend("app").slice("part", "widget_thing.a")
    commit_refresh(begin_refresh(slice="part"))
    listed = kl("drift", "app", "-detailed-exitcode")
    assert listed.exit_code == 1
    assert "its drift failed; run this in its root module: kl refresh app" in listed.err
    assert "(a write failed to update the drift): app" in kl("drift").err
    assert "A write failed to update the drift" in server.client.get("/ui/drift").text
    assert doctor_warns(server, "app")

    app.refresh()
    assert not doctor_warns(server, "app")
    assert kl("drift", "app", "-detailed-exitcode").exit_code == 2
    assert list(app.drift()) == ["widget_thing.moved"]

    kl("drift", "accept", "-state", "app", "widget_thing.moved", "-reason", "renamed")
    app.refresh()
    assert kl("drift", "app", "-detailed-exitcode").exit_code == 0
