"""Whatever the format allows goes in, becomes rows, and comes out equal, at every version."""

import pytest
from hypothesis import HealthCheck, given, settings

from tests.support.servers.service import Server
from tests.support.states.equality import canonical, objects
from tests.support.states.strategies import histories

pytestmark = pytest.mark.variant


@given(documents=histories())
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
def test_documents_come_back_at_every_version(service: Server, documents: list[bytes]) -> None:
    backend = service.backend()
    before: dict[tuple[str, ...], str] = {}
    for number, document in enumerate(documents, 1):
        answer = backend.post(document)
        assert answer.status_code == 200, answer.text
        assert backend.post(document).json()["outcome"] == "unchanged"
        now = objects(document)
        # Only what changed has a new row.
        query = (
            f"select count(*) from kl.resource_history as h where h.create_version_no = {number}"
        )
        changed = sum(before.get(key) != text for key, text in now.items())
        assert backend.rows(f"{query} and h.state_name = %(name)s") == [(changed,)]
        before = now
    for number, document in enumerate(documents, 1):
        assert canonical(backend.get(f"v{number}").content) == canonical(document)
    assert service.call("verify_state", state=backend.name) == []
