"""kl find and kl delete name the users of an object."""

import json
import uuid

import pytest

from tests.support.network.gateway import running_gateway
from tests.support.states.documents import instance, remote_state, resource, state


@pytest.fixture
def shared(put, name):
    """The ID of an object that its own state and another one use. A third reads the outputs."""
    shared = str(uuid.uuid5(uuid.NAMESPACE_URL, name))
    user = resource("user", instance({"id": "user", "parent": shared}))
    put(state(1, resource("a", instance({"id": shared})), user))
    put(state(1, user), state=f"{name}-user")
    put(state(1, remote_state(name)), state=f"{name}-reader")
    return shared


def test_find_lists_the_users(at, name, shared):
    assert [line.split() for line in at("find", shared).lines[2:]] == [
        [],
        ["USED", "IN", "STATE", "ADDRESS", "ATTRIBUTE"],
        [name, "terraform_data.user", "parent"],
        [f"{name}-user", "terraform_data.user", "parent"],
    ]
    (found,) = json.loads(at("find", shared, "-json").out)
    assert [user["state"] for user in found["users"]] == [name, f"{name}-user"]


@pytest.mark.variant
@pytest.mark.parametrize("place", ["http"], indirect=True)
def test_find_works_if_the_search_for_users_fails(at, name, shared, service, monkeypatch):
    with running_gateway(service.url) as gateway:
        monkeypatch.setenv("KL_STATE_URL", gateway.url)
        monkeypatch.setenv("TF_HTTP_RETRY_MAX", "0")
        gateway.refused = "/v1/call/object_users"
        done = at("find", shared, "-json")
    assert done.exit_code == 0
    assert f"kl: warning: could not list the users of objects in {name}: " in done.err
    (found,) = json.loads(done.out)
    assert found["state"] == name
    assert "users" not in found


@pytest.mark.usefixtures("shared")
def test_delete_names_readers_and_users(at, name):
    warnings = [
        f"kl: warning: the outputs of {name} are read by: {name}-reader",
        f"kl: warning: resources of {name} are used by: {name}-user",
    ]
    unconfirmed = at("delete", name)
    assert unconfirmed.exit_code == 2
    assert unconfirmed.err.splitlines()[:2] == warnings
    assert "add -yes to confirm" in unconfirmed.err.splitlines()[2]
    done = at("delete", name, "-yes", "-json")
    assert done.err.splitlines() == warnings
    result = json.loads(done.out)
    assert (result["readers"], result["users"]) == ([f"{name}-reader"], [f"{name}-user"])
