"""The limits of each check of an upload: what it must refuse, and what it must record."""

from uuid import uuid4

import pytest

from tests.support.servers.plans import begin_apply, create_plan
from tests.support.states.documents import (
    LINEAGE,
    OTHER_LINEAGE,
    instance,
    lock_info,
    resource,
    state,
)

A, B = "terraform_data.a", "terraform_data.b"
NEW_A = resource("a", instance({"id": "new"}))


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    made.post(state(1, resource("a"), resource("b"))).raise_for_status()
    return made


def edited(part, *resources, **top):
    """Return the next document of a state or slice."""
    document = part.get().json()
    return document | {"serial": document["serial"] + 1, "resources": list(resources)} | top


def head(part):
    document = part.get().json()
    return document["serial"], document["lineage"]


def history(backend, column):
    query = f"select {column} from kl.state_versions where state_name = %(name)s"
    return [value for (value,) in backend.rows(f"{query} order by version_no")]


def test_the_document_of_a_plan_may_start_another_state(backend):
    document = create_plan(backend, "plan", A).get().json()
    assert backend.server.backend().post(document).is_success


def test_an_import_does_not_belong_to_a_running_apply(backend):
    run = begin_apply(backend, lane="full-trunk-fallback", who=None)
    backend.post(state(2, NEW_A), source="import").raise_for_status()
    backend.post(state(3)).raise_for_status()
    assert history(backend, "run_id") == [None, None, run]


def test_an_import_under_the_lock_of_an_apply_is_no_apply(backend):
    backend.lock(lock_info("ann")).raise_for_status()
    backend.post(state(2, NEW_A), "ann", source="import").raise_for_status()
    assert history(backend, "source")[-1] == "import"


def test_only_an_upload_of_the_whole_state_sets_its_other_fields(backend):
    backend.post(edited(backend, resource("a"), future="of the state")).raise_for_status()
    team = backend.slice("team", A)
    team.post(edited(team, NEW_A, future="of the slice")).raise_for_status()
    assert backend.get().json()["future"] == "of the state"


def test_force_lets_a_migration_replace_later_writes(backend):
    backend.lock(lock_info("apply")).raise_for_status()
    backend.post(state(2, NEW_A), "apply").raise_for_status()
    backend.unlock(lock_info("apply")).raise_for_status()
    backend.lock(lock_info("init", "migration destination state")).raise_for_status()
    old_copy = state(3, resource("a"), resource("b"))
    assert backend.post(old_copy, "init").status_code == 409
    assert backend.post(old_copy, "init", force="true").is_success


def test_the_first_write_of_a_plan_gives_the_state_a_lasting_lineage(each_service):
    backend = each_service.backend()
    plan = create_plan(backend, "plan", A)
    plan.post(state(1, resource("a"))).raise_for_status()
    serial, lineage = head(backend)
    assert lineage
    assert lineage != LINEAGE
    plan.post(edited(plan, NEW_A)).raise_for_status()
    assert head(backend) == (serial + 1, lineage)


def test_a_new_serial_or_terraform_version_alone_changes_no_slice(backend):
    team = backend.slice("team", A)
    before = head(team)
    answer = team.post(edited(team, resource("a"), terraform_version="1.12.0"))
    assert answer.json()["outcome"] == "unchanged"
    assert head(team) == before


def test_a_slice_of_the_same_name_in_another_state_keeps_its_serial_and_lineage(backend):
    neighbor = backend.server.backend()
    neighbor.post(state(1, resource("a"))).raise_for_status()
    team, namesake = backend.slice("team", A), neighbor.slice("team", A)
    before = head(namesake)
    team.post(edited(team, NEW_A)).raise_for_status()
    assert head(namesake) == before


def test_a_lock_is_valid_only_for_its_own_slice(backend):
    team, other = backend.slice("team", A), backend.slice("other", B)
    other.lock(lock_info("bob")).raise_for_status()
    assert team.post(edited(team, NEW_A), "bob").status_code == 409


def test_a_plan_may_write_only_while_nobody_else_plans(backend):
    for name in ("ann", "bob"):
        backend.lock(lock_info(name, "OperationTypePlan")).raise_for_status()
    assert not backend.post(state(2, NEW_A), "ann").is_success
    backend.unlock(lock_info("bob")).raise_for_status()
    assert backend.post(state(2, NEW_A), "ann").is_success


def test_an_unlocked_slice_cannot_undo_a_write_to_the_whole_state(backend):
    team = backend.slice("team", A)
    stale = edited(team)
    backend.post(state(2, NEW_A, resource("b"))).raise_for_status()
    assert team.post(stale).status_code == 409


def test_a_state_command_may_edit_the_objects_of_its_slice(backend):
    team = backend.slice("team", A)
    team.lock(lock_info("ann", "state-rm")).raise_for_status()
    assert team.post(edited(team), "ann").json()["outcome"] == "written"


def test_neither_an_import_nor_a_state_command_replaces_the_lineage(backend):
    foreign = state(2, NEW_A, lineage=OTHER_LINEAGE)
    assert backend.post(foreign, source="import").status_code == 409
    backend.lock(lock_info("ann", "state-rm")).raise_for_status()
    assert backend.post(foreign, "ann").status_code == 409


def test_force_does_not_replace_a_slice_with_another_lineage(backend):
    team = backend.slice("team", A)
    assert team.post(state(9, NEW_A, lineage=OTHER_LINEAGE), force="true").status_code == 409


def test_an_empty_slice_adopts_any_lineage_but_that_of_its_state(backend):
    team = backend.slice("team", "terraform_data.c")
    assert team.post(state(7, resource("c"))).status_code == 409
    team.post(state(7, resource("c"), lineage=OTHER_LINEAGE)).raise_for_status()
    assert head(team) == (7, OTHER_LINEAGE)


def test_a_slice_without_a_lineage_gains_none_from_an_upload_that_changes_nothing(backend):
    team = backend.slice("team", "terraform_data.c")
    team.post(state(7, resource("c"), lineage="")).raise_for_status()
    team.post(state(8, resource("c"), lineage=OTHER_LINEAGE)).raise_for_status()
    assert head(team) == (7, "")


def test_only_a_state_with_a_version_lists_its_missing_objects(backend):
    digest = uuid4()

    def missing(client):
        query = "select kl.missing_objects(%(name)s, %(digests)s)"
        return client.server.rows(query, name=client.name, digests=[digest])[0][0]

    assert missing(backend) == [digest]
    backend.delete().raise_for_status()
    assert missing(backend) is None

    unwritten = backend.server.backend()
    assert missing(unwritten) is None
    unwritten.lock(lock_info("first")).raise_for_status()
    assert missing(unwritten) is None
