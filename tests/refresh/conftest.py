"""A state with provider programs of its own. No test may leave a process or a socket behind."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clouds.refreshing import Refreshing
from tests.support.processes.leftovers import nothing_left
from tests.support.servers.clusters import Cluster, Database


@pytest.fixture(scope="session")
def refreshed_database(newest_cluster: Cluster) -> Iterator[Database]:
    """The database of all refreshes."""
    with newest_cluster.clone() as database:
        yield database


@pytest.fixture
def at(refreshed_database: Database, tmp_path: Path, request: pytest.FixtureRequest) -> Refreshing:
    """A state named after the test."""
    return Refreshing(refreshed_database, tmp_path, request.node.name)


@pytest.fixture(autouse=True)
def _nothing_is_left(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    tmp_path_factory.getbasetemp()  # pytest must not choose the folder that we remove
    with nothing_left():
        yield
