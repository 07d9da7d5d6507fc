"""Run the queries of the manual's page on the inventory."""

import pytest

from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states import sample


@pytest.mark.slow
def test_inventory(tmp_path, newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database) as server,
        reading(tmp_path, database) as reader,
    ):
        sample.add_prod(server)
        reader.read("docs/query/inventory.md")
