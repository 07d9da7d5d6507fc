"""An apply without a prompt destroys nothing unless the other states have been searched."""

import json

import pytest

from tests.support.network.gateway import running_gateway

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("status", "code"), [(403, "forbidden"), (401, "unauthenticated")])
def test_a_refused_search_stops_the_apply(repository, status, code):
    with running_gateway(repository.url) as gateway:
        repository.url = gateway.url
        repository.root("a", 'resource "terraform_data" "db" {}\n')
        repository.apply("-lock=false")

        repository.root("a", "")
        body = json.dumps({"error": code, "message": "the token is refused", "details": {}})
        gateway.refused = "/v1/call/object_users"
        gateway.refusal = (status, {"Content-Type": "application/json"}, body.encode())
        done = repository.apply("-lock=false -allow-removed", 1)

    assert done.results == {"a": "stopped"}
    assert "the search for other states that manage them failed" in done.table["a"][1]
