"""The requests of the original Go client, which may use only the HTTP backend."""

import pytest

from tests.support.servers.engine import PREFIX
from tests.support.states.documents import resource, state


def send(backend, path, body):
    headers = {"X-Kilolock-State-Name": backend.name}
    return backend.request("POST", path, json=body, headers=headers)


@pytest.mark.parametrize(
    "route",
    [
        "state/resolve",
        "scope/expand",
        "state/slice",
        "resource-move/apply",
        "resource-remove/apply",
    ],
)
def test_the_state_engine_refuses_it(backend, route):
    backend.post(state(1, resource("a")))
    body = {"state": backend.name, "address": "terraform_data.a", "to": "terraform_data.b"}
    response = send(backend, f"{PREFIX}/{route}", body)
    assert (response.status_code, response.json()["error"]) == (400, "unsupported_capability")
    assert "KL_PROTOCOL=terraform-http" in response.json()["message"]
    assert backend.versions() == 1


def test_it_has_no_quota_even_for_a_new_state(backend):
    body = {"state_name": backend.name, "planned_resource_delta": 3}
    response = send(backend, "/v1/admin/quota/check", body)
    assert response.json() == {"state": {"unlimited": True}, "environment": {"unlimited": True}}


def test_it_can_use_the_http_backend(backend):
    assert send(backend, backend.path, state(1, resource("a"))).is_success
