"""The server that measurements use."""

from collections.abc import Iterator

import pytest

from tests.support.clusters import running_cluster
from tests.support.measuring import fill_database, settle
from tests.support.service import Server, running_server


@pytest.fixture(scope="session")
def filled_server() -> Iterator[Server]:
    """A server and a filled database with the settings of `kld serve`, on disk."""
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
        running_server(database, KL_MAX_BODY="2G") as running,
    ):
        fill_database(running)
        yield running


@pytest.fixture
def server(filled_server: Server) -> Iterator[Server]:
    """That server. Its indexer does not work during the next benchmark."""
    yield filled_server
    settle(filled_server.superuser)
