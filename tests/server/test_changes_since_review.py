"""kl.changes_since_review, for histories that are hard to make with Terraform."""

import uuid

import pytest

from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

A, B = "terraform_data.a", "terraform_data.b"


def document(serial, a=1, b=1):
    blocks = (resource(name, instance({"size": size})) for name, size in (("a", a), ("b", b)))
    return state(serial, *blocks)


@pytest.fixture
def changes(backend):
    """Return the version that has changed each object since version 1, and whether it is sure."""
    backend.post(document(1)).raise_for_status()
    seen = backend.server.call("current_version_id", state=backend.name)

    def find(**more):
        rows = backend.server.call(
            "changes_since_review",
            state=backend.name,
            version_id=seen,
            review="mine",
            objects=[{"address": A}, {"address": B}],
            **more,
        )
        return {row["address"]: (row["version_no"], row["is_certain"]) for row in rows}

    return find


def kl_apply(backend, saved, blocks, review=None):
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    backend.server.call(
        "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor="ann",
        blocks=blocks, resources_planned=len(blocks), info={"review": review},
    )  # fmt: skip
    backend.post(saved).raise_for_status()
    backend.server.call("finish_scoped_apply", **run, status="committed")


def test_a_refresh_neither_counts_nor_hides_a_change(backend, changes):
    backend.post(document(2, a=2)).raise_for_status()
    backend.post(document(3, a=3, b=3), source="refresh").raise_for_status()
    assert changes() == {A: (2, True)}


def test_terraforms_refresh_does_not_count(backend, changes):
    lock = lock_info("refreshing", "OperationTypeRefresh")
    backend.lock(lock).raise_for_status()
    backend.post(document(2, a=2), lock["ID"]).raise_for_status()
    backend.unlock(lock)
    assert changes() == {}


def test_kl_apply_counts_for_the_blocks_that_it_planned(backend, changes):
    kl_apply(backend, document(2, a=2, b=2), [B])
    assert changes() == {B: (2, True)}


def test_only_attempts_with_the_same_review_are_exempt(backend, changes):
    kl_apply(backend, document(2, a=2), [A], "mine")
    kl_apply(backend, document(3, a=2, b=2), [B], "theirs")
    assert changes() == {B: (3, True)}


def test_a_slice_learns_nothing_about_other_objects(backend, changes):
    backend.slice("first", A)
    backend.post(document(2, a=2, b=2)).raise_for_status()
    assert changes(slice="first") == {A: (2, True)}


def test_a_state_that_was_created_again_counts(backend, changes):
    backend.delete().raise_for_status()
    backend.post(document(1)).raise_for_status()
    assert changes() == {A: (1, True), B: (1, True)}


def test_pruned_history_fails_closed_for_the_objects_that_were_written(backend, changes):
    backend.post(document(2, a=2)).raise_for_status()
    backend.post(document(3, a=3), source="refresh").raise_for_status()
    backend.server.rows("select kl.prune_state(%(name)s, '0', true)", name=backend.name)
    assert changes() == {A: (2, False)}


def test_an_encrypted_version_fails_closed(backend, changes):
    backend.post(ENCRYPTED).raise_for_status()
    assert changes() == {A: (2, False), B: (2, False)}
