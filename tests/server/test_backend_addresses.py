"""No lock method and no query string makes a request act on more than its sender meant."""

import json

import pytest

from tests.support.states.documents import encoded, lock_info, resource, state

EMPTY_MD5 = {"Content-MD5": "1B2M2Y8AsgTpgAmY7PhCfg=="}


@pytest.fixture
def written(backend):
    assert backend.post(state(1, resource("a"), resource("b"))).status_code == 200
    return backend


@pytest.mark.variant
@pytest.mark.parametrize("method", ["POST", "PUT", "LOCK"])
@pytest.mark.parametrize("suffix", ["", "/lock"])
@pytest.mark.parametrize("sliced", [False, True])
def test_ordinary_methods_lock_and_unlock(written, method, suffix, sliced):
    client = written.slice("a", "terraform_data.a") if sliced else written

    def send(verb, lock_id):
        return client.request(verb, client.path + suffix, content=json.dumps(lock_info(lock_id)))

    assert send(method, "one").status_code == 200
    refused = send(method, "two")
    assert (refused.status_code, refused.json()["ID"]) == (423, "one")
    assert written.post(state(2)).status_code == 423
    assert send("DELETE", "two").status_code == 409
    assert send("DELETE", "one").status_code == 200
    assert send(method, "two").status_code == 200
    assert send(method, "three").status_code == 423
    for _ in range(2):  # force-unlock, with and without a lock
        headers = {} if suffix else EMPTY_MD5
        assert client.request("DELETE", client.path + suffix, headers=headers).status_code == 200
    assert written.post(state(2)).json()["version_no"] == 2


def test_documents_and_plain_deletes_keep_their_meaning(written):
    assert written.post(state(2, ID="a field of the state")).json()["outcome"] == "written"
    assert written.request("POST", f"{written.path}/lock", json=state(3)).status_code == 400
    assert written.request("DELETE", content=b'{"ID": "cut').status_code == 400
    assert written.request("DELETE", json={}).json() == {"deleted": written.name}


@pytest.mark.parametrize(
    "query",
    ["slice=", "slice", "slice=&version=", "slice=a&slice=b", "slcie=", "Slice=a", "slice_name=a"],
)
def test_an_unclear_slice_is_never_the_whole_state(written, query):
    written.slice("a", "terraform_data.a")
    info = json.dumps(lock_info("one"))
    bodies = {"GET": None, "POST": encoded(state(2)), "LOCK": info, "UNLOCK": info, "DELETE": None}
    for method, body in bodies.items():
        response = written.request(method, f"{written.path}?{query}", content=body)
        assert response.status_code == 400, method
    assert written.request("GET", f"/v1/outputs/{written.name}?{query}").status_code == 400
    assert written.get().json()["serial"] == 1


def test_pull_and_push_may_send_an_empty_slice(written):
    assert written.post(state(2), source="import", slice="", force="false").status_code == 200
    pulled = written.request("GET", params={"version": "current", "slice": ""})
    assert pulled.json()["serial"] == 2
    assert written.request("DELETE", params={"version": "v1", "slice": ""}).status_code == 400


def test_parameters_of_proxies_are_not_typos(written):
    for name in ("region", "service", "session", "resource", "api-version", "site", "for", "id"):
        assert written.request("GET", params={name: "eu"}).status_code == 200, name
    assert written.request("GET", params={"verison": "v1"}).status_code == 400


@pytest.mark.parametrize("lock_method", ["LOCK", "POST"])
def test_an_unlock_with_post_is_not_acknowledged(written, lock_method):
    info = lock_info("one")
    assert written.request(lock_method, json=info).status_code == 200
    refused = written.request("POST", json=info)
    assert refused.status_code == 400, refused.text
    assert "unlock_method" in refused.text
    assert written.post(state(2)).status_code == 423, "it may have been a retry of the lock"
    assert written.request("POST", f"{written.path}/lock", json=info).status_code == 200


def test_importing_a_lock_file_takes_no_lock(written):
    info = lock_info("from .terraform.tfstate.lock.info")
    assert written.post(info, source="import").status_code == 400
    assert written.post(state(2)).status_code == 200
