"""The protocol in the order and spelling of its specification, its older fields, and its limits."""

from uuid import uuid4

import pytest

from tests.support.servers.engine import PREFIX, Run, ask, begin, block, delta
from tests.support.states.documents import instance, lock_info, resource, state

A, B = "terraform_data.a", "terraform_data.b"
CHANGED = resource("a", instance({"id": "changed"}))


@pytest.fixture
def run(each_service):
    """A run whose ID the client chose. The server does not know it yet."""
    backend = each_service.backend()
    backend.post(state(47, block(A, needs=[B]), block(B)))
    return Run(backend, str(uuid4()))


def runs(backend):
    listed = ask(backend, "apply-runs/list")["apply_runs"]
    return {each["id"]: (each["status"], each["committed_serial"]) for each in listed}


@pytest.mark.variant
@pytest.mark.parametrize("names_id", [False, True])
@pytest.mark.parametrize(
    "payload",
    [
        {"mode": "delta", "delta": delta(CHANGED, output_writes={}, check_results=None)},
        {"mode": "delta", "raw_state": state(48, CHANGED), "write_set": [A]},
        {"mode": "snapshot", "raw_state": state(48, CHANGED, block(B)), "write_set": [A]},
    ],
)
def test_reservations_come_before_begin(run, names_id, payload):
    backend = run.backend
    run.acquire(A, f"read {B}", holder="alice@kl", lease_seconds=900)
    named = {"apply_id": run.id} if names_id else {}
    begun = ask(backend, "apply-runs/begin", actor="alice@kl", source_serial=47, **named)
    assert (begun["id"] == run.id) is names_id
    lock = run.ask("terraform-lock/acquire", holder="alice@kl", scope_summary=[A])
    assert backend.lock(lock_info("plain")).status_code == 423
    assert run.ask("state/commit", base_serial=47, **payload)["committed_serial"] == 48
    ask(backend, f"apply-runs/{begun['id']}/finish", status="committed", committed_serial=48)
    run.ask("reservations/release")
    ask(backend, "terraform-lock/release", lock_id=lock["lock_id"])
    assert runs(backend) == dict.fromkeys((run.id, begun["id"]), ("committed", 48))
    assert backend.server.call("state_history", state=backend.name)[0]["actor"] == "alice@kl"
    assert backend.lock(lock_info("plain")).status_code == 200


@pytest.mark.variant
def test_a_refused_or_released_reservation_leaves_no_running_run(run):
    other = begin(run.backend, A)
    run.acquire(A, expected=409)
    assert run.id not in runs(run.backend)
    other.ask(f"apply-runs/{other.id}/abort", reason="aborted by operator")
    run.acquire(A)
    run.ask("reservations/release")
    status = run.backend.request("GET", f"{PREFIX}/apply-runs/{run.id}/status")
    assert status.json()["status"] == "aborted"
    assert run.acquire(A, expected=409)["error"] == "run_not_running"


def test_an_id_that_is_in_use_gives_no_share_in_a_lock(run):
    backend = run.backend
    backend.lock(lock_info(run.id))
    run.acquire(A, expected=400)
    assert backend.slice("a", A).lock(lock_info(run.id)).status_code == 400
    backend.server.call("delete_slice", state=backend.name, slice="a")
    backend.post(state(48, block(A)), run.id)
    backend.unlock(lock_info(run.id))
    run.acquire(A, expected=400)
    held = begin(backend, A)
    assert backend.lock(lock_info(held.id)).status_code == 400
    elsewhere = backend.server.backend()
    elsewhere.post(state(1))
    Run(elsewhere, held.id).acquire(A, expected=400)


@pytest.mark.variant
@pytest.mark.parametrize("reads", [False, True])
def test_the_coarse_lock_works_without_a_write_reservation(run, reads):
    backend, plain = run.backend, lock_info("plain")
    if reads:
        run.acquire(f"read {B}")
    backend.lock(plain)
    assert run.ask("terraform-lock/acquire", 423)["error"] == "terraform_locked"
    backend.unlock(plain)
    run.ask("terraform-lock/acquire", holder="alice@kl")
    begin(backend, A).end()
    refused = backend.lock(plain)
    assert (refused.status_code, refused.json()["Who"]) == (423, "alice@kl")
    run.ask("terraform-lock/release")
    assert backend.lock(plain).status_code == 200
    assert runs(backend)[run.id][0] == ("running" if reads else "aborted")


def test_operations_take_one_address(run):
    first = ask(run.backend, "state/resolve")["version_id"]
    steps = [
        ("move", {"address": A, "to": "terraform_data.c"}),
        ("remove", {"address": "terraform_data.c"}),
        ("rollback", {"address": A, "to": first}),
        ("rollback", {"address": "terraform_data.c", "to": "@2"}),
    ]
    for serial, (name, fields) in enumerate(steps, 48):
        assert ask(run.backend, f"resource-{name}/preview", **fields)["committed_serial"] is None
        assert ask(run.backend, f"resource-{name}/apply", **fields)["committed_serial"] == serial


def test_a_lease_lists_its_reservations(run):
    for held in (run.acquire(A), run.ask("reservations/renew")):
        expected = {"address_glob": A, "mode": "write", "expires_at": held["expires_at"]}
        assert held["reservations"] == [expected]


@pytest.mark.variant
def test_a_slice_has_the_flags_of_each_instance(run):
    flags = {"status": "tainted", "create_before_destroy": True}
    run.backend.post(state(48, resource("a", instance(flags)), resource("b", instance(**flags))))
    fetched = ask(run.backend, "state/slice", addresses=[A, B])["slice"]["resources"]
    assert [[one[name] for name in flags] for one in fetched] == [[None, False], ["tainted", True]]


@pytest.mark.slow
def test_too_many_addresses_are_refused(run):
    many = ["a.b"] * 100_001
    run.acquire(A)
    nodes = {"config_nodes": [{"address": address} for address in many]}
    refused = {
        "/want": run.acquire(*many, expected=413),
        "/addresses": run.ask("state/slice", 413, addresses=many),
        "/delta/delete_set": run.commit(delta(delete_set=many), 47, 413),
        "/client_context/config_nodes": run.ask("scope/expand", 413, client_context=nodes),
    }
    for pointer, error in refused.items():
        assert error["details"] == {"limit": 100_000, "pointer": pointer}
    deep = run.acquire("module.m[0]." * 13 + A, expected=413)
    assert deep["details"] == {"limit": 12, "pointer": "/want/0/address_glob"}
