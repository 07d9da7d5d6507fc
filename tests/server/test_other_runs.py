"""kl.overlapping_changes and kl.unfinished_runs."""

import uuid

import pytest

from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

A, B = "terraform_data.a", "terraform_data.b"


def document(serial, a=1, b=1):
    blocks = (resource(name, instance({"size": size})) for name, size in (("a", a), ("b", b)))
    return state(serial, *blocks)


def let_pass(backend, duration):
    """Move all that has happened to the state into the past."""
    for table, column in (
        ("state_versions", "created_at"),
        ("reservations", "created_at"),
        ("apply_runs", "started_at"),
        ("apply_runs", "finished_at"),
    ):
        backend.server.rows(
            f"update kl_internal.{table} set {column} = {column} - %(duration)s::interval"
            " where state_id = %(state_id)s returning 1",
            duration=duration,
            state_id=backend.server.call("state_id", state=backend.name),
        )


@pytest.fixture(autouse=True)
def _old_state(backend):
    backend.post(document(1)).raise_for_status()
    let_pass(backend, "2 hours")


def begin(backend, invocation="theirs", who=None):
    apply_id = str(uuid.uuid4())
    backend.server.call(
        "begin_scoped_apply", state=backend.name, apply_id=apply_id, lane="full-trunk-fallback",
        slice="", actor="ann", who=who, blocks=[A], info={"invocation": invocation},
    )  # fmt: skip
    return apply_id


def finish(backend, apply_id, status="committed"):
    backend.server.call("finish_scoped_apply", state=backend.name, apply_id=apply_id, status=status)


def overlapping(backend):
    """Return what a command that began an hour ago must not change, and whether that is sure."""
    rows = backend.server.call(
        "overlapping_changes",
        state=backend.name,
        elapsed="1 hour",
        invocation="mine",
        objects=[{"address": A}, {"address": B}],
    )
    return {row["address"]: row["is_certain"] for row in rows}


def unfinished(backend, slice_name=""):
    (row,) = backend.server.call("unfinished_runs", states=[backend.name], slices=[slice_name])
    return row["runs"]


def test_a_write_before_the_beginning_counts_if_its_run_ended_later(backend):
    run = begin(backend)
    backend.post(document(2, a=2)).raise_for_status()
    let_pass(backend, "2 hours")
    finish(backend, run, "failed")
    assert overlapping(backend) == {A: True}
    let_pass(backend, "2 hours")
    assert overlapping(backend) == {}


def test_all_writes_under_a_lock_of_plain_terraform_count(backend):
    backend.lock(lock_info("plain")).raise_for_status()
    backend.post(document(2, a=2), "plain").raise_for_status()
    let_pass(backend, "2 hours")
    backend.post(document(3, a=2, b=2), "plain").raise_for_status()
    assert overlapping(backend) == {A: True, B: True}


def test_own_writes_and_refreshes_do_not_count(backend):
    run = begin(backend, "mine")
    backend.post(document(2, a=2)).raise_for_status()
    finish(backend, run)
    backend.post(document(3, a=2, b=2), source="refresh").raise_for_status()
    assert overlapping(backend) == {}


def test_an_expired_run_did_not_end_when_it_expired(backend):
    begin(backend)
    backend.post(document(2, a=2)).raise_for_status()
    let_pass(backend, "2 days")
    backend.lock(lock_info("next")).raise_for_status()
    assert overlapping(backend) == {}


def write_under_lock(backend, lock_id, *documents):
    backend.lock(lock_info(lock_id)).raise_for_status()
    for each in documents:
        backend.post(each, lock_id).raise_for_status()
    backend.unlock(lock_info(lock_id)).raise_for_status()


def test_the_versions_of_another_state_neither_hide_nor_add_a_change(backend):
    neighbor = backend.server.backend()
    write_under_lock(neighbor, "plain", document(1), document(2))
    let_pass(neighbor, "2 hours")
    neighbor.post(document(3)).raise_for_status()

    write_under_lock(backend, "plain", document(2, b=2))
    begin(backend, "mine")
    backend.post(document(3, a=2, b=2)).raise_for_status()
    assert overlapping(backend) == {B: True}


def test_a_lock_is_not_taken_for_a_run_of_another_state_with_its_id(backend):
    neighbor = backend.server.backend()
    theirs, mine = begin(neighbor), begin(neighbor, "mine")
    write_under_lock(backend, theirs, document(2, a=2))
    let_pass(backend, "2 hours")
    finish(neighbor, theirs)
    write_under_lock(backend, mine, document(3, a=2, b=2))
    assert overlapping(backend) == {B: True}


def test_an_encrypted_apply_may_have_changed_its_own_blocks(backend):
    run = begin(backend)
    backend.post(ENCRYPTED).raise_for_status()
    finish(backend, run)
    assert overlapping(backend) == {A: False}


def test_a_killed_run_is_unfinished_until_the_next_apply(backend):
    lock = lock_info("killed")
    killed = begin(backend, who=lock["Who"])
    assert unfinished(backend) == []
    backend.lock(lock).raise_for_status()
    assert [(run["apply_id"], run["lock_id"]) for run in unfinished(backend)] == [
        (killed, "killed")
    ]
    backend.server.call("force_unlock", state=backend.name)
    assert [(run["apply_id"], run["lock_id"]) for run in unfinished(backend)] == [(killed, None)]
    finish(backend, begin(backend))
    assert unfinished(backend) == []


def test_the_lock_of_a_plan_is_routine_only_at_first(backend):
    backend.lock(lock_info("plan", "OperationTypePlan")).raise_for_status()
    assert [run["is_routine"] for run in unfinished(backend)] == [True]
    let_pass(backend, "11 min")
    assert [run["is_routine"] for run in unfinished(backend)] == [False]


def test_a_run_seems_dead_after_ten_minutes(backend):
    backend.lock(lock_info("apply")).raise_for_status()
    assert [run["seems_dead"] for run in unfinished(backend)] == [False]
    let_pass(backend, "11 min")
    assert [run["seems_dead"] for run in unfinished(backend)] == [True]


def test_a_slice_has_only_the_runs_that_concern_it(backend):
    backend.slice("b", B)
    backend.slice("a", A).lock(lock_info("of-a")).raise_for_status()
    assert [len(unfinished(backend, name)) for name in ("", "a", "b")] == [1, 1, 0]
