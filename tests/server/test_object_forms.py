"""A known field is refused if no release of Terraform or OpenTofu can load its form."""

import json

import pytest

from tests.support.servers.engine import begin, delta
from tests.support.states.documents import instance, resource, state
from tests.support.states.object_forms import CASES, edited

A = "terraform_data.a"


@pytest.mark.variant
@pytest.mark.parametrize(("field", "value", "is_readable"), CASES, ids=json.dumps)
def test_the_server_refuses_what_no_release_can_load(backend, field, value, is_readable):
    response = backend.post(edited(field, value))
    assert response.status_code == (200 if is_readable else 400), response.text
    if is_readable:
        assert backend.post(backend.get().content).json()["outcome"] == "unchanged"
    else:
        assert A in response.json()["details"]["address"]


def test_the_error_names_the_instance_and_not_its_private_data(backend):
    error = backend.post(edited("private", "hunter2!")).json()
    assert error["message"] == f'{A}["k"]: private must be a string in base64'
    assert error["details"] == {"address": f'{A}["k"]'}


@pytest.mark.variant
def test_a_slice_and_a_commit_are_checked_too(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    wrong = resource("a", instance(schema_version="1"))

    run = begin(backend, A)
    assert run.commit(delta(wrong), expected=400)["details"]["address"] == A
    run.end("failed")

    part = backend.slice("part", A)
    document = part.get().json()
    response = part.post(document | {"serial": document["serial"] + 1, "resources": [wrong]})
    assert response.json()["details"] == {"address": A}
    assert backend.versions() == 1
