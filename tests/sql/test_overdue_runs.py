"""The views do not call a run running once its client has been silent for too long."""

import uuid

import pytest

from tests.support.states.documents import lock_info, resource, state

pytestmark = pytest.mark.variant


def begin(backend):
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    details = {"lane": "full-trunk-fallback", "slice": "", "actor": "ann", "who": "ann@ci-1"}
    backend.server.call("begin_scoped_apply", **run, **details)
    return run


def results(backend):
    return backend.rows("select status, result from kl.apply_runs where state_name = %(name)s")


def move_back(backend, table, column, interval):
    backend.server.superuser.execute(
        f"update kl_internal.{table} set {column} = {column} - %s::interval"
        " where state_id = (select id from kl_internal.states where name = %s)",
        (interval, backend.name),
    )


def test_kl_has_a_minute_to_report_after_terraform_unlocks(backend):
    run = begin(backend)
    backend.lock(lock_info("own")).raise_for_status()
    backend.post(state(1, resource("a")), "own").raise_for_status()
    move_back(backend, "apply_runs", "started_at", "2 days")
    assert results(backend) == [("running", "running")]

    backend.unlock(lock_info("own")).raise_for_status()
    assert results(backend) == [("running", "running")]
    move_back(backend, "apply_runs", "overdue_at", "61 s")
    assert results(backend) == [("expired", "expired")]
    status = backend.server.call("state_status", state=backend.name)
    assert status["apply_runs"] == []
    assert status["failed_apply"]["status"] == "expired"

    backend.server.call("finish_scoped_apply", **run, status="committed")
    assert results(backend) == [("committed", "applied")]
    assert backend.server.call("state_status", state=backend.name)["failed_apply"] is None


def test_a_repaired_failure_does_not_return(backend):
    begin(backend)
    backend.lock(lock_info("killed")).raise_for_status()
    backend.post(state(1, resource("a")), "killed").raise_for_status()
    backend.server.call("force_unlock", state=backend.name, lock_id="killed")
    assert backend.server.call("state_status", state=backend.name)["failed_apply"]

    backend.server.call("finish_scoped_apply", **begin(backend), status="committed")
    move_back(backend, "apply_runs", "started_at", "11 min")
    backend.lock(lock_info("later", Who="bob@laptop")).raise_for_status()
    assert backend.server.call("state_status", state=backend.name)["failed_apply"] is None


def test_the_next_lock_does_not_expire_a_long_apply(backend):
    begin(backend)
    backend.lock(lock_info("own")).raise_for_status()
    backend.post(state(1, resource("a")), "own").raise_for_status()
    move_back(backend, "apply_runs", "started_at", "11 min")
    backend.unlock(lock_info("own")).raise_for_status()
    backend.lock(lock_info("waited", Who="bob@laptop")).raise_for_status()
    assert results(backend) == [("running", "running")]


def test_a_run_that_never_locked_expires(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    begin(backend)
    assert results(backend) == [("running", "running")]
    move_back(backend, "apply_runs", "started_at", "11 min")
    assert results(backend) == [("expired", "expired")]


def test_a_run_that_waits_for_its_lock_is_running(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    backend.lock(lock_info("other", Who="bob@laptop")).raise_for_status()
    begin(backend)
    assert backend.lock(lock_info("own")).status_code == 423
    move_back(backend, "apply_runs", "started_at", "11 min")
    assert results(backend) == [("running", "running")]


def test_a_run_of_the_protocol_expires_with_its_lease(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    want = [{"address_glob": "terraform_data.a", "mode": "write"}]
    body = {"state": backend.name, "apply_id": str(uuid.uuid4()), "want": want, "holder": "ann"}
    backend.server.client.post(
        "/v1/state-engine/reservations/acquire", json=body
    ).raise_for_status()
    assert results(backend) == [("running", "running")]
    move_back(backend, "reservations", "expires_at", "2 days")
    assert results(backend) == [("expired", "expired")]
