"""After a scrub or a prune, no hash of a run can confirm a guess of the removed secret."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, resource, state

HASH = "5e884898da28047151d0e56f"


def record_run(backend):
    run = {"state": backend.name, "slice": "", "apply_id": str(uuid4())}
    backend.server.call(
        "begin_scoped_apply",
        **run,
        lane="full-trunk-fallback",
        actor="ann",
        who="ann",
        block_texts={"terraform_data.a": HASH},
        shared_values={"key_id": "abc", "values": {"f00": {"hash": HASH}}, "loops": {}},
        source={"uncommitted": ["f11e"]},
    )
    backend.server.call("record_run_inputs", **run, inputs={"var.pin": {"digest": HASH}})
    backend.server.call(
        "finish_scoped_apply", state=backend.name, apply_id=run["apply_id"], status="committed"
    )
    return run["apply_id"]


def confirms_guess(backend, run):
    guess = {"var.pin": HASH}
    return not backend.server.call(
        "differing_inputs", state=backend.name, run_id=run, digests=guess
    )


def stored_run(backend, run):
    query = "select to_jsonb(run) from kl_internal.apply_runs as run where id = %s"
    with backend.server.database.connect("postgres") as conn:
        return conn.execute(query, [run]).fetchone()[0]


def save(backend, serial, pin):
    backend.post(state(serial, resource("a", instance({"pin": pin})))).raise_for_status()


@pytest.fixture
def backend(backend):
    save(backend, 1, "treetop")
    return backend


def test_a_scrub_forgets_the_hashes(backend):
    run = record_run(backend)
    save(backend, 2, "sunshine")
    backend.server.call("scrub_state", state=backend.name, text="treetop")
    assert confirms_guess(backend, run)

    backend.server.call("scrub_state", state=backend.name, text="treetop", apply=True)
    assert not confirms_guess(backend, run)
    stored = stored_run(backend, run)
    assert HASH not in str(stored)
    assert stored["source"] == {"uncommitted": ["forgotten"]}
    assert stored["shared_values"]["key_id"] == "abc"


def test_a_prune_forgets_those_of_the_pruned_period(backend):
    for serial in (2, 3):
        old = record_run(backend)
        save(backend, serial, f"sunshine{serial}")
        recent = record_run(backend)
        backend.server.call("prune_state", state=backend.name, keep="0 seconds", apply=True)
        assert HASH not in str(stored_run(backend, old))
        assert confirms_guess(backend, recent)


def test_a_prune_forgets_those_of_a_run_whose_expiry_was_stored_late(backend):
    run = record_run(backend)
    change = "update kl_internal.apply_runs set status = %s, finished_at = %s where id = %s"
    ended = stored_run(backend, run)["finished_at"]
    for serial, status, finished_at in ((2, "running", None), (3, "expired", ended)):
        backend.server.superuser.execute(change, (status, finished_at, run))
        save(backend, serial, f"sunshine{serial}")
        backend.server.call("prune_state", state=backend.name, keep="0 seconds", apply=True)
    assert HASH not in str(stored_run(backend, run))
