"""An instance is one object, however the characters of its key are escaped."""

import uuid

import pytest

from pyengine.client.planning.concurrency.changes import describe_object
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant

HEART, ESCAPED = "\U0001fa77", r"\U0001fa77"


def in_module(key, size=1):
    """Return a resource whose module key is spelled as one release of Terraform does."""
    return resource("a", instance({"id": "a", "size": size}), module=f'module.m["{key}"]')


@pytest.mark.parametrize(("stored", "sent"), [(HEART, ESCAPED), (ESCAPED, HEART)])
def test_a_scoped_apply_does_not_store_a_dependency_twice(backend, stored, sent):
    backend.post(state(1, in_module(stored), resource("b"))).raise_for_status()
    name = f"run-{uuid.uuid4()}"
    scope = {"writes": ["terraform_data.b"], "reads": ["module.m.terraform_data.a"]}
    backend.server.call("create_slice", state=backend.name, slice=name, permanent=False, **scope)

    part = backend.slice(name)
    document = part.get().json()
    resources = [in_module(sent), resource("b", instance({"id": "b", "size": 2}))]
    document |= {"serial": document["serial"] + 1, "resources": resources}
    assert part.post(document).json()["outcome"] == "written"
    modules = [each.get("module") for each in backend.get().json()["resources"]]
    assert modules == [f'module.m["{stored}"]', None]


@pytest.mark.parametrize(("stored", "planned"), [(HEART, ESCAPED), (ESCAPED, HEART)])
def test_a_change_since_a_review_is_found(backend, stored, planned):
    reviewed = backend.post(state(1, in_module(stored))).json()["version_id"]
    backend.post(state(2, in_module(stored, size=2))).raise_for_status()
    address = f'module.m["{planned}"].terraform_data.a'
    rows = backend.server.call(
        "changes_since_review",
        state=backend.name,
        version_id=reviewed,
        review="",
        objects=describe_object(address, None),
    )
    assert [row["address"] for row in rows] == [address]


def test_a_move_to_another_spelling_of_an_instance_is_refused(backend):
    backend.post(state(1, in_module(ESCAPED), resource("b"))).raise_for_status()
    move = {"address": "terraform_data.b", "to": f'module.m["{HEART}"].terraform_data.a'}
    arguments = {"state": backend.name, "moves": [move], "apply": True}
    response = backend.server.client.post("/v1/call/move_resources", json=arguments)
    assert "the destination already exists" in response.json()["message"]
    assert backend.versions() == 1
