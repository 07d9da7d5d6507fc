"""An export has every row, or fails before its first byte."""

import csv
import io

import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant

OBJECTS = 1201  # more than two blocks
CSV = "/ui/inventory?format=csv"


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        many = resource("many", *(instance(index_key=key) for key in range(OBJECTS)))
        server.backend("many").post(state(1, many)).raise_for_status()
        yield server


def test_the_csv_file_is_streamed(server):
    response = server.client.get(CSV)
    assert response.headers["Transfer-Encoding"] == "chunked"
    assert response.headers["Content-Disposition"] == 'attachment; filename="inventory.csv"'
    addresses = [row["address"] for row in csv.DictReader(io.StringIO(response.text))]
    assert sorted(addresses) == sorted(f"terraform_data.many[{key}]" for key in range(OBJECTS))


@pytest.mark.costly
def test_an_export_that_runs_out_of_time_names_the_setting(server):
    late = "select g, pg_sleep(case when g = 2000 then 60 end) from generate_series(1, 2000) as g"
    with running_server(server.database, KL_QUERY_SECONDS="1") as hurried:
        response = hurried.client.post("/v1/query", json={"sql": late})
    assert response.json()["error"] == "query_failed"
    assert "raise KL_QUERY_SECONDS" in response.json()["message"]
