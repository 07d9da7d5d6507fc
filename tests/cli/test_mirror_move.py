"""The end of a mirror: a switch, a trial of it, a forgotten schedule and an exclusion."""

from uuid import uuid4

import pytest

from tests.support.modules.switching import write
from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

KEY = "app/terraform.tfstate"
FIRST, SECOND = (state(serial, resource("a", instance({"id": str(serial)}))) for serial in (1, 2))


@pytest.fixture
def mirror(kl, service):
    mirror = Mirror(kl, service, uuid4().hex)
    mirror.save(KEY, FIRST)
    mirror.run("source")
    return mirror


def call(mirror, function, **arguments):
    return mirror.server.call(function, state=f"{mirror.prefix}/app", **arguments)


def is_mirrored(mirror):
    query = "select is_mirrored from kl.state_sources where state_name = %(name)s"
    return mirror.backend("app").rows(query)[0][0]


@pytest.mark.parametrize("planner", ["terraform", "kl"])
def test_a_forgotten_schedule_leaves_a_planned_state_alone(mirror, planner):
    app = mirror.backend("app")
    if planner == "terraform":
        app.lock(lock_info("1")).raise_for_status()
        call(mirror, "unlock_state", lock_id="1")
    else:
        call(mirror, "record_inventory", modules={}, providers={})
    assert mirror.run("source").lines == ["1 state: 1 unchanged"]
    mirror.save(KEY, SECOND)
    mirror.run("source", exit_code=1)
    mirror.update()  # the last import catches up, and does not restart the mirror

    mirror.save(KEY, state(3))
    assert "has used this state" in mirror.run("source", exit_code=1).err
    assert app.get().json() == SECOND

    call(mirror, "delete_state")
    mirror.run("source")
    assert is_mirrored(mirror)


def test_only_the_mirror_undoes_a_trial_switch(mirror):
    call(mirror, "record_switch")
    mirror.save(KEY, SECOND)
    mirror.update()
    assert not is_mirrored(mirror)
    mirror.run("source")
    assert is_mirrored(mirror)


def test_the_import_after_the_switch_replaces_the_refreshes_of_the_mirror(mirror):
    app = mirror.backend("app")
    ((run_id,),) = app.rows("select run_id::text from kl.begin_refresh(%(name)s)")
    drifted = [resource("a", instance({"id": "1", "size": 2}))]
    call(
        mirror, "commit_refresh", run_id=run_id, gone=[], upgraded=[], checked=1, resources=drifted
    )
    call(mirror, "record_switch")
    assert mirror.update().lines[0] == "1 state: 1 imported"
    assert app.get().json() == FIRST


def test_an_excluded_state_is_named_once_and_cannot_switch(mirror):
    mirror.save("other.tfstate", state())
    mirror.save(KEY, {"version": 3})
    mirror.run("source", exit_code=1)
    assert "no longer updates" in mirror.run("source", "-exclude=*/app").err
    assert mirror.run("source", "-exclude=*/app").err == ""
    assert mirror.findings() == {"app": "excluded"}

    mirror.save(KEY, FIRST)
    write({"source/app/main.tf": 'resource "terraform_data" "a" {}'})
    assert b"did not update" in mirror.migrate("switch", "source", exit_code=1).out
    mirror.run("source")
    assert mirror.findings() == {}


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_deleted_workspace_keeps_its_root_from_switching(mirror, is_restored):
    key = "app/terraform.tfstate.d/preview/terraform.tfstate"
    preview = mirror.save(key, SECOND)
    mirror.update()
    preview.unlink()
    mirror.update()
    write({"source/app/main.tf": 'resource "terraform_data" "a" {}'})
    assert b"app@preview has left the source" in mirror.migrate("switch", "source", exit_code=1).out

    if is_restored:
        mirror.save(key, SECOND)
    else:
        mirror.backend("app@preview").delete().raise_for_status()
    mirror.update()
    assert (b"app@preview" in mirror.migrate("switch", "source").out) == is_restored

    mirror.save("other.tfstate", state())
    mirror.update()  # the switch has renamed a local state, which is no reason to refuse
    mirror.migrate("switch", "source", "-dry-run")
