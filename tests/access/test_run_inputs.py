"""A token for one slice learns nothing from the inputs that another slice's run has recorded."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, lock_info, resource, state


@pytest.fixture
def backend(guarded):
    backend = guarded.server.backend()
    backend.post(state(1, resource("mine"), resource("theirs"))).raise_for_status()
    backend.slice("mine", "terraform_data.mine")
    return backend


@pytest.fixture
def call_for_slice(guarded, backend):
    token = guarded.token("state:read", "state:write", slice="mine")

    def call(function, **arguments):
        body = {"state": backend.name, "slice": "mine", **arguments}
        return guarded.request(token, "POST", f"/v1/call/{function}", json=body).json()

    return call


def begin(backend, slice_name, inputs):
    run = {"state": backend.name, "slice": slice_name, "apply_id": str(uuid4())}
    backend.server.call(
        "begin_scoped_apply", **run, lane="full-trunk-fallback", actor="ann", who="ann"
    )
    backend.server.call("record_run_inputs", **run, inputs=inputs)
    return run["apply_id"]


def save(backend, document):
    lock = lock_info(str(uuid4())) | {"Who": "ann"}
    backend.lock(lock).raise_for_status()
    backend.post(document, lock["ID"]).raise_for_status()
    backend.unlock(lock).raise_for_status()


@pytest.mark.parametrize(("slice_name", "differing"), [("mine", []), ("rest", ["var.pin"])])
def test_it_cannot_test_a_guess(backend, call_for_slice, slice_name, differing):
    run = begin(backend, slice_name, {"var.pin": {"digest": "1234"}})
    guess = {"run_id": run, "digests": {"var.pin": "1234"}}
    assert call_for_slice("differing_inputs", **guess) == differing
    assert backend.server.call("differing_inputs", state=backend.name, **guess) == []


def test_it_learns_no_names_of_other_outputs(backend, call_for_slice):
    outputs = {"theirs": {"value": "x", "type": "string"}}
    backend.server.call("delete_slice", state=backend.name, slice="mine")
    begin(backend, "", {"output.theirs": {"digest": "", "reads": [["terraform_data.mine", "id"]]}})
    save(backend, state(10, resource("mine"), resource("theirs"), outputs=outputs))
    run = begin(backend, "", {})
    changed = resource("mine", instance({"id": "new"}))
    save(backend, state(11, changed, resource("theirs"), outputs=outputs))
    backend.slice("mine", "terraform_data.mine")

    whole = backend.server.call("unwritten_outputs", state=backend.name, slice="", apply_id=run)
    assert whole["reading_changes"] == ["theirs"]
    assert call_for_slice("unwritten_outputs", apply_id=run)["reading_changes"] == []
