"""`terraform init -migrate-state` does not replace a state with a copy that lacks its writes."""

import json
from uuid import uuid4

import pytest

from tests.support.states.documents import (
    ENCRYPTED,
    OTHER_LINEAGE,
    instance,
    lock_info,
    output,
    resource,
    state,
)

WEB, MAIL, LATE = resource("web"), resource("mail"), resource("late")
MIGRATION = "migration destination state"

variant = pytest.mark.variant


def write(backend, operation, document):
    """Upload a document under a lock, as Terraform does. Return the response."""
    lock = lock_info("ours", operation)
    backend.lock(lock).raise_for_status()
    response = backend.post(document, lock["ID"])
    backend.unlock(lock).raise_for_status()
    return response


def apply(backend, *resources, **top):
    current = backend.get().json()
    document = state(current["serial"] + 1, *resources, lineage=current["lineage"], **top)
    write(backend, "OperationTypeApply", document).raise_for_status()


def is_refused(backend, document):
    before = backend.get().content
    response = write(backend, MIGRATION, document)
    if response.is_success:
        return False
    assert response.status_code == 409
    assert "terraform init -reconfigure" in response.json()["message"]
    assert backend.get().content == before
    return True


def leave(backend):
    lock = lock_info("leaving", "migration source state")
    backend.lock(lock).raise_for_status()
    backend.unlock(lock).raise_for_status()


@pytest.fixture
def moved(backend):
    """A state that Terraform has migrated. The bucket's copy is state(10, WEB)."""
    write(backend, MIGRATION, state(1, WEB, lineage=OTHER_LINEAGE)).raise_for_status()
    return backend


@pytest.mark.parametrize("copy", [state(11, WEB), state(99, WEB, LATE)], ids=["old", "advanced"])
def test_a_copy_without_the_last_apply_is_refused(moved, copy):
    apply(moved, WEB, MAIL)
    assert is_refused(moved, copy)
    assert write(moved, "state-push", copy).is_success


@variant
def test_a_state_without_own_writes_takes_a_later_copy(moved):
    assert not is_refused(moved, state(12, WEB, LATE))
    assert not is_refused(moved, state(13, LATE))


@variant
def test_a_local_file_that_is_behind_the_migrated_one_is_refused(backend):
    assert not is_refused(backend, state(4, WEB, MAIL))
    assert not is_refused(backend, state(4, WEB, MAIL))  # a retry
    assert is_refused(backend, state(3, WEB))


@variant
def test_a_copy_from_before_the_encryption_is_refused(moved):
    encrypted = json.loads(ENCRYPTED) | {"serial": 2, "lineage": OTHER_LINEAGE}
    write(moved, "OperationTypeApply", encrypted).raise_for_status()
    assert is_refused(moved, state(11, WEB))


@variant
@pytest.mark.parametrize(
    "write_of_its_own",
    [
        lambda backend: apply(backend),
        lambda backend: apply(backend, resource("web", instance({"id": "replaced"}))),
        lambda backend: apply(backend, WEB, outputs={"url": output("new")}),
        lambda backend: backend.server.call(
            "remove_resources", state=backend.name, addresses=["terraform_data.web"], apply=True
        ),
    ],
    ids=["destroyed", "replaced", "output", "state rm"],
)
def test_every_kind_of_change_counts(moved, write_of_its_own):
    write_of_its_own(moved)
    assert is_refused(moved, state(11, WEB))


@variant
def test_an_unrelated_state_may_share_outputs_and_data_sources(backend):
    shared = resource("region", mode="data")
    outputs = {"stage": output("prod")}
    backend.post(state(1, MAIL, shared, lineage=OTHER_LINEAGE, outputs=outputs)).raise_for_status()
    unrelated = state(11, WEB, shared, outputs=outputs, lineage=str(uuid4()))
    assert not is_refused(backend, unrelated)


@variant
def test_a_copy_that_was_pulled_after_the_last_apply_returns(moved):
    apply(moved, WEB, MAIL)
    assert not is_refused(moved, state(5, MAIL, LATE, lineage=OTHER_LINEAGE))


@variant
def test_content_that_only_returned_proves_nothing(moved):
    apply(moved, MAIL)
    apply(moved, MAIL, WEB)
    assert is_refused(moved, state(11, WEB))


@variant
def test_content_that_a_newer_terraform_only_rewrote_proves_nothing(backend):
    unmarked = resource("web", {"schema_version": 0, "attributes": {"id": "web"}})
    write(backend, MIGRATION, state(10, unmarked)).raise_for_status()
    apply(backend, WEB, MAIL)
    assert is_refused(backend, state(11, WEB))


@variant
def test_a_departure_allows_a_return_until_the_next_own_write(moved):
    apply(moved, WEB, MAIL)
    leave(moved)
    returning = state(4, WEB, lineage=OTHER_LINEAGE)
    assert not is_refused(moved, returning)
    apply(moved, WEB, LATE)
    assert is_refused(moved, returning | {"serial": 99})


@variant
@pytest.mark.parametrize("copy", [state(11, WEB), state(2, WEB, LATE, lineage=OTHER_LINEAGE)])
def test_a_departure_that_failed_admits_no_copy_that_is_evidently_older(moved, copy):
    apply(moved, WEB, MAIL)
    leave(moved)
    assert is_refused(moved, copy)
    assert not is_refused(moved, state(2, WEB, LATE))  # the new backend has chosen a lineage


@variant
def test_a_pruned_history_cannot_prove_that_content_is_new(moved):
    apply(moved, MAIL)
    apply(moved, MAIL, WEB)
    moved.server.call("prune_state", state=moved.name, keep="0 s", apply=True)
    assert is_refused(moved, state(11, WEB))


@variant
def test_an_encrypted_state_is_protected_whatever_its_lineage(backend):
    def encrypted(serial, lineage):
        return json.loads(ENCRYPTED) | {"serial": serial, "lineage": lineage}

    assert not is_refused(backend, encrypted(1, "new"))
    assert not is_refused(backend, encrypted(11, "new"))
    assert not is_refused(backend, encrypted(11, "new"))  # a retry
    write(backend, "OperationTypeApply", encrypted(12, "new")).raise_for_status()
    assert is_refused(backend, encrypted(11, "old"))
    assert is_refused(backend, state(11, WEB))
    leave(backend)
    assert is_refused(backend, encrypted(12, "new") | {"encrypted_data": "b2xk"})
    assert not is_refused(backend, encrypted(13, "new"))
    assert is_refused(backend, encrypted(11, "old"))  # the state has returned


@variant
def test_a_slice_is_judged_by_its_own_objects(backend):
    backend.post(state(1, resource("other"), lineage=OTHER_LINEAGE)).raise_for_status()
    team = backend.slice("team", "terraform_data.web")
    assert not is_refused(team, state(11, WEB))

    apply(backend.slice("rest"), resource("other", instance({"id": "changed"})))
    assert not is_refused(team, state(12, WEB, LATE))

    apply(team, WEB, LATE, MAIL)
    assert is_refused(team, state(99, WEB, resource("late", instance({"id": "changed"}))))


@pytest.fixture
def staging(service):
    """The document of another live state, whose lineage no other test uses."""
    document = state(7, resource("db", instance({"id": "staging"})), lineage=str(uuid4()))
    other = service.backend()
    other.post(document).raise_for_status()
    return other


def test_the_document_of_another_state_is_refused(moved, staging):
    apply(moved, WEB, MAIL)
    document = staging.get().json()
    assert is_refused(moved, document)
    leave(moved)  # as an earlier switch from this state to the other one
    assert is_refused(moved, document)
    assert write(moved, "state-push", document).is_success


@variant
@pytest.mark.parametrize("case", ["no own write", "no objects", "deleted source"])
def test_the_document_of_another_state_replaces_what_is_not_in_use(moved, staging, case):
    document = staging.get().json()
    if case == "no objects":
        apply(moved)
    elif case == "deleted source":
        apply(moved, WEB, MAIL)
        staging.delete().raise_for_status()
    assert not is_refused(moved, document)


@variant
@pytest.mark.parametrize("is_used_again", [False, True])
def test_a_state_moves_back_although_its_only_object_has_changed(service, moved, is_used_again):
    apply(moved, MAIL)
    leave(moved)
    renamed = service.backend()
    write(renamed, MIGRATION, state(1, MAIL, lineage=str(uuid4()))).raise_for_status()
    apply(renamed, resource("mail", instance({"id": "mail", "size": 2})))
    if is_used_again:
        apply(moved, LATE)
    assert is_refused(moved, renamed.get().json()) == is_used_again
