"""A part of a state is a state of its own for Terraform."""

import pytest

from tests.support.servers.service import Backend
from tests.support.states.documents import ENCRYPTED, Json, instance, lock_info, resource, state

A, B = lock_info("a"), lock_info("b", Who="bob@laptop")
NETWORK = resource("vpc", module="module.network")
KEYED = [
    resource("x", module='module.app["a"].module.db'),
    resource("x", module='module.app["b"].module.db'),
]


@pytest.fixture
def whole(backend: Backend) -> Backend:
    """A state with a module, a keyed module and a root resource."""
    document = state(5, NETWORK, resource("root"), *KEYED)
    document["outputs"] = {"o": {"value": 1, "type": "number"}}
    document["check_results"] = [_check("module.network.check.a"), _check("check.b")]
    assert backend.post(document).status_code == 200
    return backend


def _check(address: str) -> Json:
    return {"object_kind": "check", "config_addr": address, "status": "pass", "objects": None}


def _addresses(document: Json) -> list[str]:
    return sorted(f"{r.get('module', '')}.{r['name']}".strip(".") for r in document["resources"])


def _save(part: Backend, document: Json, info: Json = A) -> int:
    assert part.lock(info).status_code == 200
    status = part.post(document | {"serial": document["serial"] + 1}, info["ID"]).status_code
    assert part.unlock(info).status_code == 200
    return status


def test_the_slices_of_a_state_share_it(whole: Backend) -> None:
    network, rest = whole.slice("network", "module.network"), whole.slice("rest")
    assert _addresses(network.get().json()) == ["module.network.vpc"]
    assert len(rest.get().json()["resources"]) == 3
    assert rest.get().json()["outputs"] == whole.get().json()["outputs"]
    assert network.get().json()["outputs"] == {}
    assert [c["config_addr"] for c in network.get().json()["check_results"]] == [
        "module.network.check.a"
    ]
    lineages = {part.get().json()["lineage"] for part in (whole, network, rest)}
    assert len(lineages) == 3


def test_a_save_changes_the_slice_and_nothing_else(whole: Backend) -> None:
    network = whole.slice("network", "module.network")
    document = network.get().json()
    document["resources"][0]["instances"][0]["attributes"]["id"] = "new"
    document["check_results"] = [_check("module.network.check.a") | {"status": "fail"}]
    assert _save(network, document) == 200
    after = whole.get().json()
    assert len(after["resources"]) == 4
    assert after["serial"] == 6
    assert {c["config_addr"]: c["status"] for c in after["check_results"]} == {
        "check.b": "pass",
        "module.network.check.a": "fail",
    }
    assert network.get().json()["serial"] == document["serial"] + 1


@pytest.mark.variant
def test_what_is_made_through_a_slice_belongs_to_it(whole: Backend) -> None:
    network, rest = whole.slice("network", "module.network"), whole.slice("rest")
    document = network.get().json()
    document["resources"].append(resource("new"))
    document["outputs"] = {"made": {"value": 1, "type": "number"}}
    assert rest.lock(B).status_code == 200  # both teams work at the same time
    assert _save(network, document) == 200
    assert _addresses(network.get().json()) == ["module.network.vpc", "new"]
    assert "new" not in _addresses(rest.get().json())

    # The other team picks the same name. The cloud has two resources, and none may be lost.
    other = rest.get().json()
    other["resources"].append(resource("new", instance({"id": "another"})))
    answer = rest.post(other | {"serial": other["serial"] + 1}, B["ID"])
    assert (answer.status_code, answer.json()["error"]) == (409, "outside_slice")
    assert 'slice "network"' in answer.json()["message"]

    # Once it is gone, the name is free.
    document = network.get().json()
    document["resources"] = [r for r in document["resources"] if r["name"] != "new"]
    assert _save(network, document) == 200
    assert rest.post(other | {"serial": other["serial"] + 1}, B["ID"]).status_code == 200


@pytest.mark.variant
def test_a_data_source_that_both_have_is_not_a_conflict(whole: Backend) -> None:
    network, rest = whole.slice("network", "module.network"), whole.slice("rest")
    for part, info in ((rest, A), (network, B)):
        document = part.get().json()
        document["resources"].append(resource("caller", mode="data"))
        assert _save(part, document, info) == 200


def test_slices_lock_only_their_part(whole: Backend) -> None:
    network, rest = whole.slice("network", "module.network"), whole.slice("rest")
    assert network.lock(A).status_code == rest.lock(B).status_code == 200
    conflict = whole.lock(lock_info("c", "state-mv"))
    assert conflict.status_code == 423
    assert "ann@ci-1" in conflict.json()["ID"]  # older releases of Terraform show only the ID
    assert network.lock(lock_info("c")).json()["ID"] == "a"
    assert network.unlock(None).status_code == 200
    assert rest.lock(B).status_code == 200  # still held
    scope = {"slice": "part", "writes": ["terraform_data.root"], "permanent": False}
    whole.server.call("create_slice", state=whole.name, root_slice="rest", **scope)
    part = whole.slice("part")
    assert 'holds slice "rest" (write)' in part.lock(lock_info("c")).json()["ID"]


def test_a_document_of_another_place_cannot_replace_a_slice(whole: Backend) -> None:
    network = whole.slice("network", "module.network")
    part = network.get().json()
    for target, document in ((whole, part), (network, whole.get().json())):
        push = lock_info("push", "state-push")
        assert target.lock(push).status_code == 200
        answer = target.post(document | {"serial": 99}, "push")
        # A forced push of a part over the whole state is the user's right. The reverse is not.
        assert answer.status_code == (200 if target is whole else 409)
        target.unlock(push)
        whole.post(state(100, NETWORK, resource("root"), *KEYED), force="true")


@pytest.mark.variant
def test_another_state_can_move_into_an_empty_slice(whole: Backend) -> None:
    team = whole.slice("team", "module.team")
    assert team.get().json()["resources"] == []
    moved = state(7, resource("a", module="module.team"), lineage="a team of its own")
    assert team.post(moved).status_code == 200
    assert _addresses(whole.get().json())[-1] == "root"
    assert team.get().json()["lineage"] == "a team of its own"


def test_a_saved_plan_is_stale_only_if_the_slice_changed(whole: Backend) -> None:
    network, rest = whole.slice("network", "module.network"), whole.slice("rest")
    before = network.get().json()["serial"]
    document = rest.get().json()
    document["resources"][0]["instances"][0]["attributes"]["id"] = "new"
    assert _save(rest, document) == 200
    assert network.get().json()["serial"] == before
    document = whole.get().json()
    document["resources"] = [
        r for r in document["resources"] if r.get("module") != "module.network"
    ]
    assert whole.post(document | {"serial": 99}).status_code == 200
    assert network.get().json()["serial"] == before + 1


@pytest.mark.variant
def test_a_module_below_a_keyed_module(whole: Backend) -> None:
    databases = whole.slice("databases", "module.app.module.db")
    assert len(databases.get().json()["resources"]) == 2
    document = databases.get().json()
    document["resources"].append(resource("x", module='module.app["c"].module.db'))
    assert _save(databases, document) == 200
    assert len(databases.get().json()["resources"]) == 3


@pytest.mark.parametrize("operation", ["state-rm", "state-mv", "taint"])
def test_terraform_never_says_done_for_a_change_that_is_dropped(
    whole: Backend, operation: str
) -> None:
    call = whole.server.call
    call(
        "create_slice",
        state=whole.name,
        slice="run",
        writes=["module.network"],
        reads=["terraform_data.root"],
        permanent=False,
    )
    run = whole.slice("run")
    document = run.get().json()
    document["resources"] = [r for r in document["resources"] if r["name"] != "root"]
    assert run.lock(lock_info("r", operation)).status_code == 200
    answer = run.post(document | {"serial": document["serial"] + 1}, "r")
    assert (answer.status_code, answer.json()["error"]) == (409, "outside_slice")


def test_slices_are_listed_and_deleted(whole: Backend) -> None:
    network = whole.slice("network", "module.network")
    network.lock(A)
    listed = {item["slice"]: item for item in whole.server.call("list_slices", state=whole.name)}
    assert listed["network"]["objects"] == 1
    assert listed["network"]["locked_by"] == ["ann@ci-1"]
    assert listed["rest"]["objects"] == 3
    path = "/v1/call/delete_slice"
    arguments = {"state": whole.name, "slice": "network"}
    assert whole.server.client.post(path, json=arguments).status_code == 423
    network.unlock(A)
    whole.server.call("delete_slice", **arguments)
    assert network.get().status_code == 400
    assert len(whole.slice("rest").get().json()["resources"]) == 4


@pytest.mark.variant
@pytest.mark.parametrize(
    "addresses", [[], ["module.a.*"], ['module.a["x"]'], ["rest.of"], ["module.network"]]
)
def test_invalid_slices_are_refused(whole: Backend, addresses: list[str]) -> None:
    whole.slice("network", "module.network")
    name = "rest" if addresses == ["rest.of"] else "other"
    body = {"state": whole.name, "slice": name, "writes": addresses}
    assert whole.server.client.post("/v1/call/create_slice", json=body).status_code in (400, 409)


@pytest.mark.variant
def test_unlock_says_which_part_is_locked(whole: Backend) -> None:
    whole.slice("network", "module.network").lock(A)
    path, state_name = "/v1/call/force_unlock", {"state": whole.name}
    answer = whole.server.client.post(path, json=state_name)
    assert f"kl unlock {whole.name} {A['ID']}" in answer.json()["message"]
    assert whole.server.client.post(path, json=state_name | {"slice": "nope"}).status_code == 400
    (freed,) = whole.server.call("force_unlock", lock_id=A["ID"], **state_name)
    assert freed["lock_id"] == A["ID"]


def test_a_mistyped_parameter_never_means_the_whole_state(whole: Backend) -> None:
    network = whole.slice("network", "module.network")
    assert network.delete().status_code == 400
    for method in ("GET", "POST", "LOCK", "UNLOCK", "DELETE"):
        answer = whole.request(method, params={"slcie": "network"}, content=b'{"ID":"a"}')
        assert answer.status_code == 400
        assert "slcie" in answer.json()["message"]
    assert len(whole.get().json()["resources"]) == 4


def test_an_encrypted_state_has_no_slices(whole: Backend) -> None:
    network = whole.slice("network", "module.network")
    network.lock(A)
    assert network.post(ENCRYPTED, A["ID"]).json()["error"] == "unsupported_capability"
    network.unlock(A)
    assert whole.post(ENCRYPTED, force="true").status_code == 200
    assert network.get().json()["error"] == "unsupported_capability"
    assert network.post(state(9, NETWORK)).json()["error"] == "unsupported_capability"
    assert whole.get().content == ENCRYPTED


def test_the_document_of_a_scoped_apply_cannot_replace_the_state(whole: Backend) -> None:
    """Terraform advises a push of errored.tfstate, which would drop all other objects."""
    scope = {"slice": "run", "writes": ["module.network"], "permanent": False}
    whole.server.call("create_slice", state=whole.name, **scope)
    before = whole.get().json()
    response = whole.post(whole.slice("run").get().json(), force="true")
    assert "only a part of the state" in response.text
    assert whole.get().json() == before
