"""The server that `make figures` measures."""

from collections.abc import Iterator

import pytest

from tests.support.estates.measuring import fill_database, settle
from tests.support.servers.clusters import Database, running_cluster
from tests.support.servers.service import Server, running_server


@pytest.fixture(autouse=True)
def heading(request: pytest.FixtureRequest) -> None:
    """Name the benchmark above its tables, as docs/reference/performance.md does."""
    print(f"\n\n## {request.node.name}", flush=True)


@pytest.fixture(scope="session")
def filled_database() -> Iterator[Database]:
    """A filled database with the settings of `kld serve`, on disk."""
    with running_cluster(durable=True) as cluster, cluster.clone() as database:
        with running_server(database) as running:
            fill_database(running)
        yield database


@pytest.fixture
def server(filled_database: Database) -> Iterator[Server]:
    """A server on a copy of it, so that no figure depends on the benchmarks that ran before."""
    with (
        filled_database.cluster.clone(filled_database) as database,
        running_server(database, KL_MAX_BODY="2G") as running,
    ):
        settle(running.superuser)  # a copy has no statistics of activity
        yield running


@pytest.fixture
def go_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let Terraform collect garbage as it does for users. The tests otherwise raise GOGC."""
    monkeypatch.delenv("GOGC", raising=False)
