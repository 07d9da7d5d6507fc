"""A token for one slice does all the work of that slice, and reaches nothing else."""

import pytest

from tests.support.states.documents import instance, lock_info, resource, state


@pytest.fixture
def backend(guarded):
    backend = guarded.server.backend()
    backend.post(state(1, resource("mine"), resource("theirs", instance(index_key=0))))
    backend.slice("mine", "terraform_data.mine")
    return backend


@pytest.fixture
def send(guarded, backend, kld):
    permissions = ("--permission=state:read", "--permission=state:write")
    token = kld("token", "create", "team", "--slice=mine", *permissions)

    def send(method, body=None, path=backend.path, **params):
        return guarded.request(token, method, path, json=body, params={"slice": "mine"} | params)

    return send


def with_resource(document, added):
    return document | {"serial": 9, "resources": [*document["resources"], added]}


def test_it_locks_reads_and_writes_its_slice(backend, send, kld):
    assert send("LOCK", lock_info("a")).is_success
    document = send("GET").json()
    assert [each["name"] for each in document["resources"]] == ["mine"]
    assert send("POST", with_resource(document, resource("new")), ID="a").is_success
    assert send("UNLOCK", lock_info("a")).is_success
    assert len(backend.get().json()["resources"]) == 3
    assert send("GET", version="v1").status_code == 403
    listed = kld("token", "list")
    assert "*?slice=mine" in listed
    assert "  all environments  " in listed


@pytest.mark.parametrize("key", [0, 1])
def test_it_cannot_take_over_a_resource(backend, send, key):
    added = resource("theirs", instance({"id": "other"}, index_key=key))
    response = send("POST", with_resource(send("GET").json(), added), force="true")
    assert response.json()["error"] == "outside_slice"
    assert backend.versions() == 1


def test_a_token_for_the_whole_state_may_take_over_a_resource(guarded, backend):
    guarded.server.backend(f"beside-{backend.name}").post(state(1))
    token = guarded.token("state:read", "state:write", state_prefix=backend.name)
    added = resource("theirs", instance({"id": "other"}, index_key=1))
    document = with_resource(backend.slice("mine").get().json(), added)
    response = guarded.request(token, "POST", backend.path, json=document, params={"slice": "mine"})
    assert response.status_code == 200, response.text


def test_it_cannot_release_another_lock(guarded, backend, send):
    backend.slice("rest").lock(lock_info("other"))
    body = {"state": backend.name, "slice": "mine", "lock_id": "other"}
    assert send("POST", body, "/v1/call/force_unlock").status_code == 403
    send("LOCK", lock_info("other"))
    send("UNLOCK", lock_info("other"))
    send("UNLOCK")
    (lock,) = guarded.server.call("state_status", state=backend.name)["locks"]
    assert lock["slice"] == "rest"


def test_an_id_alone_releases_only_the_lock_of_its_slice(guarded, backend, send):
    backend.slice("rest").lock(lock_info("other")).raise_for_status()
    assert send("LOCK", lock_info("own")).is_success
    for lock_id, status in (("other", 403), ("unknown", 403), (None, 403), ("own", 200)):
        body = {"state": backend.name, "lock_id": lock_id}
        assert send("POST", body, "/v1/call/force_unlock").status_code == status
    (lock,) = guarded.server.call("state_status", state=backend.name)["locks"]
    assert lock["slice"] == "rest"


def test_force_unlock_with_a_released_id_names_the_holder(backend, send):
    for method, lock_id in (("LOCK", "old"), ("UNLOCK", "old"), ("LOCK", "new")):
        assert send(method, lock_info(lock_id)).is_success
    body = {"state": backend.name, "slice": "mine", "lock_id": "old"}
    assert "has locked it (new)" in send("POST", body, "/v1/call/force_unlock").json()["message"]


def test_a_temporary_slice_of_the_same_name_does_not_count(guarded, send):
    other = guarded.server.backend()
    assert send("LOCK", lock_info("a"), other.path).status_code == 403
    other.post(state(1, resource()))
    scope = {"slice": "mine", "writes": ["terraform_data.a"], "permanent": False}
    guarded.server.call("create_slice", state=other.name, **scope)
    assert send("GET", path=other.path).status_code == 403


def test_it_finishes_an_apply_after_it_expires(guarded, send):
    send("LOCK", lock_info("a"))
    document = with_resource(send("GET").json(), resource("new"))
    guarded.server.rows(
        "update kl_internal.tokens set expires_at = now() where name = 'team' returning 1"
    )
    assert send("POST", document, ID="a", slice="rest").status_code == 403
    assert send("POST", document, ID="a").is_success
    assert send("UNLOCK", lock_info("a")).is_success
