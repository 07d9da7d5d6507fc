"""kl migrate to replaces a state's old file, and that state may later migrate back."""

import json
import uuid
from pathlib import Path

import pytest

from tests.support.states.documents import (
    ENCRYPTED,
    OTHER_LINEAGE,
    encoded,
    lock_info,
    resource,
    state,
)

WEB, MAIL = resource("web"), resource("mail")
FILE = Path("old/app.tfstate")

pytestmark = [pytest.mark.variant, pytest.mark.usefixtures("at")]


def save(document):
    FILE.parent.mkdir(exist_ok=True)
    FILE.write_bytes(encoded(document))


def migrate_with_terraform(backend, document):
    lock = lock_info("moving", "migration destination state")
    backend.lock(lock).raise_for_status()
    response = backend.post(document, lock["ID"])
    backend.unlock(lock).raise_for_status()
    return response.status_code


@pytest.fixture
def app(service, name):
    return service.backend(f"{name}/app")


@pytest.fixture
def run(kl, name):
    """Run a command for this test's states, and return its exit status."""
    return lambda line: kl(*line.split(), f"-prefix={name}").exit_code


def test_only_a_file_from_the_history_is_replaced(run, app):
    save(state(1, WEB))
    assert run("migrate from old") == 0
    for document in (state(2, MAIL, WEB), state(3, MAIL)):
        app.post(document).raise_for_status()
        assert run("migrate to old") == 0
        assert json.loads(FILE.read_bytes()) == document

    # A colleague has written the file: with one of our serials, or with earlier content.
    for theirs in (state(2, WEB, resource("late")), state(4, WEB)):
        save(theirs)
        assert run("migrate to old") == 1
        assert json.loads(FILE.read_bytes()) == theirs


def test_a_mirror_does_not_undo_a_restore_of_its_source(run):
    for document in (state(1, WEB), state(2, MAIL)):
        save(document)
        assert run("mirror old") == 0
    save(state(1, WEB))
    assert run("migrate to old") == 1
    assert json.loads(FILE.read_bytes()) == state(1, WEB)


def test_a_repeated_export_records_the_departure_unless_it_is_a_mirror(run, app):
    departed = "select state_name from kl.departed_states where state_name = %(name)s"
    save(state(1, WEB))
    assert run("mirror old") == run("migrate to old") == 0
    assert app.rows(departed) == []

    app.post(state(2, MAIL)).raise_for_status()
    save(state(2, MAIL))
    assert run("migrate to old") == 0
    assert app.rows(departed) == [(app.name,)]


def test_the_file_that_terraform_migrated_is_replaced_after_a_prune(run, app):
    save(state(10, WEB))
    assert migrate_with_terraform(app, state(1, WEB, lineage=OTHER_LINEAGE)) == 200
    app.post(state(2, MAIL, lineage=OTHER_LINEAGE)).raise_for_status()
    app.server.call("prune_state", state=app.name, keep="0 s", apply=True)
    assert run("migrate to old") == 0
    assert json.loads(FILE.read_bytes())["resources"] == [MAIL]


def test_an_encrypted_file_is_compared_by_its_bytes(run, app):
    ours = json.loads(ENCRYPTED)
    save(ours)
    assert run("migrate from old") == 0
    app.post(ours | {"serial": 4}).raise_for_status()

    save(ours | {"encrypted_data": "dGhlaXJz"})
    assert run("migrate to old") == 1
    save(ours)
    assert run("migrate to old") == 0


def test_only_an_export_to_the_origin_lets_the_state_return(run, app):
    save(state(1, WEB))
    assert run("migrate from old") == 0
    app.post(state(2, WEB, MAIL)).raise_for_status()

    assert run("migrate to backup") == 0
    assert run("migrate to old -dry-run") == 0
    assert migrate_with_terraform(app, state(4, WEB)) == 409
    assert run("migrate to old") == 0
    assert migrate_with_terraform(app, state(4, WEB)) == 200


@pytest.mark.parametrize("way_back", ["state-push", "migration destination state"])
def test_a_state_that_has_left_refuses_applies_until_it_returns(run, app, way_back):
    apply = lock_info("stale checkout", "OperationTypeApply")
    save(state(1, WEB))
    assert run("migrate from old") == run("migrate to backup") == 0
    assert app.lock(apply).is_success
    app.unlock(apply).raise_for_status()

    assert run("migrate to old") == 0
    refusal = app.lock(apply)
    assert refusal.status_code == 423
    assert f"kl migrate to has moved this state to {FILE.resolve()}" in refusal.json()["ID"]
    run_without_lock = {"lane": "full-trunk-fallback", "slice": "", "actor": "ann"}
    body = {"state": app.name, "apply_id": str(uuid.uuid4())} | run_without_lock
    assert "has moved" in app.request("POST", "/v1/call/begin_scoped_apply", json=body).text

    # Terraform uploads nothing if the state is unchanged.
    app.lock(lock_info("back", way_back)).raise_for_status()
    app.unlock(lock_info("back", way_back)).raise_for_status()
    assert app.lock(apply).is_success


def test_a_repair_in_an_outdated_checkout_does_not_bring_a_state_back(run, app, kl):
    apply = lock_info("stale checkout", "OperationTypeApply")
    save(state(1, WEB))
    assert run("migrate from old") == 0
    app.lock(apply).raise_for_status()  # so the state is no mirror
    app.unlock(apply).raise_for_status()
    assert run("migrate to old") == 0

    for serial, operation in enumerate(["OperationTypeRefresh", "OperationTypeInvalid"], start=2):
        repair = lock_info(operation, operation)
        app.lock(repair).raise_for_status()
        app.post(state(serial, WEB, resource(f"new{serial}")), operation).raise_for_status()
        app.unlock(repair).raise_for_status()
        assert app.lock(apply).status_code == 423
    assert kl("state", "rm", "terraform_data.web", f"-state={app.name}").exit_code == 0
    assert app.lock(apply).status_code == 423

    save(state(9, WEB, MAIL))
    assert kl("state", "push", str(FILE), f"-state={app.name}").exit_code == 0
    assert app.lock(apply).is_success


def test_a_state_with_an_apply_after_its_export_is_still_in_use(run, app):
    apply = lock_info("later", "OperationTypeApply")
    save(state(1, WEB))
    assert run("migrate from old") == 0
    app.lock(apply).raise_for_status()  # so the state is no mirror
    app.unlock(apply).raise_for_status()
    assert run("migrate to old") == 0

    recover = lock_info("recover", "OperationTypeApply") | {"Info": "kl recover"}
    app.lock(recover).raise_for_status()
    app.post(state(2, MAIL, WEB), "recover").raise_for_status()
    app.unlock(recover).raise_for_status()
    assert app.lock(apply).is_success
