"""How long the server takes for each page of the web UI, with a large state."""

import statistics

import pytest

from tests.figures.table import Table
from tests.support.estates import large
from tests.support.estates.measuring import settle, sizes
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import running_server
from tests.support.states.documents import encoded

pytestmark = pytest.mark.bench

ROUNDS = 9
_ADDRESS = large.address(0, 0)
VIEWS = {
    "states": "/ui",
    "overview": "/ui/state?name=large",
    "resources": "/ui/find?state=large",
    "search": "/ui/find?q=module",
    "changes": "/ui/changes?name=large",
    "a resource": f"/ui/resource?state=large&address={_ADDRESS}",
    "impact": f"/ui/impact?state=large&address={_ADDRESS}",
    "drift": "/ui/drift",
    "outputs": "/ui/outputs",
    "versions": "/ui/versions",
}


@pytest.mark.parametrize("instances", sizes(2_000, larger=[20_000]))
def test_page(instances) -> None:
    """Ask for each view some times."""
    table = Table()
    table.note("objects", instances)
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
        running_server(database) as server,
    ):
        for serial in (1, 2):
            document = large.document(instances, serial)
            assert server.backend("large").post(encoded(document)).status_code == 200
        for view in ("a resource", "overview"):
            table.note(f"{view} just after the upload, ms", _time(server, view))
        settle(server.superuser)
        for view in VIEWS:
            times = [_time(server, view) for _ in range(ROUNDS)]
            table.note(f"{view}, p50 ms", statistics.median(times))
    table.show()


def _time(server, view):
    response = server.client.get(VIEWS[view])
    assert response.status_code == 200, view
    return 1000 * response.elapsed.total_seconds()
