"""The limits of each check of a commit: what it must refuse, and what it must let through."""

import pytest

from tests.support.servers.engine import ask, begin, delta
from tests.support.states.documents import (
    OTHER_LINEAGE,
    instance,
    lock_info,
    output,
    resource,
    state,
)

A, B, C, G = (f"terraform_data.{name}" for name in "abcg")
CHECKS = [{"object_kind": "resource", "config_addr": A, "status": "pass"}]


def thing(name, value="new", **members):
    return resource(name, instance({"id": value}, **members))


def keyed(*keys):
    return resource("g", *(instance({"id": "g"}, index_key=key) for key in keys))


@pytest.fixture
def backend(each_service):
    """A state in which b depends on a."""
    made = each_service.backend()
    blocks = resource("a"), thing("b", "b", dependencies=[A]), resource("c"), keyed(0, 1)
    made.post(state(1, *blocks, outputs={"o": output("old")})).raise_for_status()
    return made


@pytest.fixture
def neighbor(each_service):
    made = each_service.backend()
    made.post(state(1, resource("a"))).raise_for_status()
    return made


def commit_as_colleague(backend, change, base=1):
    run = begin(backend, *change["write_set"] or ["t.unrelated"], actor="bob@kl")
    run.commit(change, base)
    run.end()


def edit(run, change, expected=200):
    return run.ask("state/commit", expected, base_serial=1, delta=change, edit=True)


def prune(backend):
    backend.server.call("prune_state", state=backend.name, keep="0", apply=True)


def keys_of_g(backend):
    (block,) = [each for each in backend.get().json()["resources"] if each["name"] == "g"]
    return {each.get("index_key") for each in block["instances"]}


def test_an_instance_without_a_key_is_written_and_deleted_alone(backend):
    run = begin(backend, G)
    run.commit(delta(thing("g")))
    assert keys_of_g(backend) == {None, 0, 1}
    run.commit(delta(delete_set=[G]), 2)
    assert keys_of_g(backend) == {0, 1}


def test_a_write_set_may_name_single_instances(backend):
    begin(backend, G).commit(delta(keyed(2), write=[f"{G}[2]"]))
    assert keys_of_g(backend) == {0, 1, 2}


def test_a_new_module_instance_must_be_reserved(backend):
    change = delta(resource("x", module='module.m["new"]'))
    assert begin(backend, A).commit(change, 1, 409)["error"] == "reservation_lost"


def test_a_queued_lock_is_not_blamed_for_a_missing_reservation(backend):
    begin(backend, A)
    assert not backend.lock(lock_info("queued")).is_success
    assert begin(backend).commit(delta(thing("c")), 1, 409)["error"] == "reservation_lost"


def test_a_version_of_another_state_is_no_base(backend, neighbor):
    version_id = ask(neighbor, "state/resolve")["version_id"]
    refused = begin(backend, A).ask(
        "state/commit", 404, version_id=version_id, delta=delta(thing("a"))
    )
    assert refused["error"] == "version_not_found"


def test_a_serial_means_a_version_of_the_present_lineage(backend):
    replacement = state(1, thing("a", "replaced"), lineage=OTHER_LINEAGE)
    backend.post(replacement, force="true").raise_for_status()
    begin(backend, A).commit(delta(thing("a"), lineage=OTHER_LINEAGE))


def test_a_pruned_version_is_no_base(backend, neighbor):
    commit_as_colleague(backend, delta(thing("c")))
    prune(backend)
    run = begin(backend, A)
    assert run.commit(delta(thing("a")), 1, 409)["error"] == "state_serial_conflict"
    run.commit(delta(thing("a")), 2)
    begin(neighbor, A).commit(delta(thing("a")), 1)


@pytest.mark.parametrize(
    ("members", "reserved", "status"),
    [
        ({"dependencies": [G]}, G, 200),
        ({"dependencies": [G]}, f"{G}[0]", 409),
        ({"dependencies": [G], "depends_on": [f"{G}[0]"]}, f"{G}[0]", 200),
        ({"dependencies": [G], "depends_on": [f"{G}[0]"]}, f"{G}[1]", 409),
    ],
)
def test_an_older_base_needs_the_dependencies_reserved(backend, members, reserved, status):
    """OpenTofu records the single instances that an object depends on, in depends_on."""
    commit_as_colleague(backend, delta(thing("unrelated")))
    begin(backend, C, f"read {reserved}").commit(delta(thing("c", **members)), 1, status)


def test_an_edit_needs_no_dependency_reserved(backend):
    commit_as_colleague(backend, delta(thing("c")))
    edit(begin(backend, B), delta(thing("b", dependencies=[A])))


@pytest.mark.parametrize(
    "members",
    [
        {"output_writes": {"o": output("new")}},
        {"output_writes": {"added": output("new")}},
        {"output_delete_set": ["o"]},
        {"check_results": CHECKS},
    ],
)
def test_an_edit_changes_no_output_and_no_check_result(backend, members):
    edit(begin(backend, A), delta(thing("a"), **members), 400)


def test_an_edit_is_not_the_retry_of_an_apply(backend):
    run = begin(backend, A)
    change = delta(thing("a"), output_writes={"o": output("new")})
    run.commit(change)
    edit(run, change, 400)


def test_a_delta_may_repeat_the_output_of_a_colleague(backend):
    outputs = {"o": output("new")}
    commit_as_colleague(backend, delta(output_writes=outputs))
    begin(backend, "*").commit(delta(thing("a"), output_writes=outputs))


def test_other_deletions_do_not_conflict_with_a_new_output(backend):
    name = f"only_in_{backend.name}"
    neighbor = backend.server.backend()
    neighbor.post(state(1, outputs={name: output("old")})).raise_for_status()
    neighbor.post(state(2)).raise_for_status()
    commit_as_colleague(backend, delta(output_delete_set=["o"]))
    begin(backend, A).commit(delta(output_writes={name: output("new")}))
    assert backend.get().json()["outputs"] == {name: output("new")}


def test_the_same_request_of_another_run_is_no_retry(backend):
    commit_as_colleague(backend, delta(thing("a")))
    begin(backend, A).commit(delta(thing("a")), 1, 409)


def test_a_retry_survives_later_check_results_and_writes_to_another_state(backend, neighbor):
    run = begin(backend, A)
    change = delta(thing("a"), check_results=[])
    first = run.commit(change)
    run.commit(delta(check_results=CHECKS), 2)
    neighbor.lock(lock_info(run.id)).raise_for_status()
    for serial in (2, 3):
        neighbor.post(state(serial, thing("a", str(serial))), run.id).raise_for_status()
    assert run.commit(change) == first


def commit_snapshot(run, document):
    return run.ask("state/commit", mode="snapshot", base_serial=1, raw_state=document)


def test_a_snapshot_needs_no_reservation_for_outputs(backend):
    outputs = {"o": output("new"), "added": output("new")}
    commit_snapshot(begin(backend, A), backend.get().json() | {"serial": 2, "outputs": outputs})
    assert backend.get().json()["outputs"] == outputs


def test_a_snapshot_that_changes_nothing_writes_no_version(backend):
    commit_snapshot(begin(backend, A), backend.get().json())
    assert backend.versions() == 1


def test_the_retry_of_a_snapshot_survives_the_commit_of_a_colleague(backend):
    run = begin(backend, "*")
    first = commit_snapshot(run, state(2, thing("a")))
    run.end()
    commit_as_colleague(backend, delta(thing("c")), 2)
    assert commit_snapshot(run, state(2, thing("a"))) == first


def test_a_snapshot_is_no_retry_after_any_later_commit(backend):
    run = begin(backend, "*")
    snapshot = {"mode": "snapshot", "base_serial": 1, "raw_state": state(2, thing("a"))}
    run.ask("state/commit", **snapshot)
    run.commit(delta(thing("b")), 2)
    run.ask("state/commit", 409, **snapshot)


@pytest.mark.parametrize("kept", ["v2", "v3"])
def test_a_retry_is_not_acknowledged_if_a_commit_of_the_run_was_pruned(backend, kept):
    run = begin(backend, A, C)
    run.commit(delta(thing("a")))
    run.commit(delta(thing("c")), 2)
    run.end()
    commit_as_colleague(backend, delta(thing("unrelated")), 3)
    backend.server.call("set_tag", state=backend.name, tag="kept", version=kept)
    prune(backend)
    assert run.commit(delta(thing("a")), 1, 409)["error"] == "run_not_running"
