"""kl check passes no destruction unless the other states have been searched."""

import json
import uuid

import pytest

from tests.support.network.gateway import running_gateway
from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.variant


@pytest.mark.parametrize(
    ("function", "status", "code", "exit_code"),
    [
        ("object_users", 403, "forbidden", 3),
        ("namesakes", 403, "forbidden", 3),
        ("unsearched_states", 400, "query_failed", 1),
    ],
)
def test_a_failed_search_fails_the_check(
    backend, kl, monkeypatch, tmp_path, function, status, code, exit_code
):
    queue = {"id": str(uuid.uuid4())}
    backend.post(state(1, resource("a", instance(queue), type="queue"))).raise_for_status()
    file = tmp_path / "plan.json"
    file.write_bytes(plan(change("queue.a", "delete", queue)))
    with running_gateway(backend.server.url) as gateway:
        monkeypatch.setenv("KL_STATE_URL", gateway.url)
        assert kl("check", f"{backend.name}={file}").exit_code == 0

        body = json.dumps({"error": code, "message": "no search today", "details": {}})
        gateway.refused = f"/v1/call/{function}"
        gateway.refusal = (status, {"Content-Type": "application/json"}, body.encode())
        done = kl("check", f"{backend.name}={file}")
    assert done.exit_code == exit_code
    assert "no search today" in done.out.decode() + done.err
