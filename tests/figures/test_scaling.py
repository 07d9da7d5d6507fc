"""How much processor time a request costs the server and each database."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

import psutil
import psycopg
import pytest
from click.testing import CliRunner

from cli.output import print_table
from server.commands import kld
from tests.support.estates.measuring import (
    IS_LARGE,
    Writer,
    large_body,
    process_of,
    request,
    settle,
)
from tests.support.processes.costs import cpu_seconds, postmaster
from tests.support.servers.clusters import Cluster, Connection, running_cluster
from tests.support.servers.replicas import following
from tests.support.servers.service import Server, running_server

pytestmark = pytest.mark.bench

_SIZE = 10_000 if IS_LARGE else 1_000
_REQUESTS = 30


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """The main one."""
    with running_cluster(durable=True) as running:
        yield running


def _cost(work: Callable[[int], object], processes: list[psutil.Process]) -> list[str]:
    """Return how many milliseconds of a processor one request takes in each process."""
    work(0)
    before = [cpu_seconds(process) for process in processes]
    for number in range(1, _REQUESTS + 1):
        work(number)
    after = [cpu_seconds(process) for process in processes]
    return [
        f"{(end - start) * 1000 / _REQUESTS:.0f}" for start, end in zip(before, after, strict=True)
    ]


def _measure(server: Server, name: str, others: dict[str, Connection]) -> None:
    """Print what the requests of a day cost."""
    places = {"server": process_of(server), "main database": postmaster(server.superuser)}
    places |= {other: postmaster(conn) for other, conn in others.items()}
    processes = list(places.values())
    settle(others.get("its database", server.superuser))
    bodies = [large_body(_SIZE, serial) for serial in (2, 3)]
    steps: dict[str, Callable[[int], object]] = {
        "read": lambda _: request(server, "GET", "s"),
        "page": lambda _: server.client.get("/ui/state?name=s").raise_for_status(),
        "upload with one change": lambda n: request(server, "POST", "s?force=true", bodies[n % 2]),
    }
    rows = [(step, *_cost(work, processes)) for step, work in steps.items()]
    writer = Writer(server, "s")
    writer.claim()  # from now on, nobody else may upload
    rows.append(("one object", *_cost(writer.commit, processes)))
    print_table((f"{name}, {_SIZE:,} objects, ms", *places), rows)


def test_one_database(cluster: Cluster) -> None:
    with cluster.clone() as database, running_server(database) as server:
        request(server, "POST", "s", large_body(_SIZE))
        _measure(server, "one database", {})


def test_replica(cluster: Cluster) -> None:
    with ExitStack() as stack:
        database = stack.enter_context(cluster.clone())
        replica = stack.enter_context(following(database))
        conninfo = partial(replica.conninfo, dbname=database.name)
        follower = stack.enter_context(psycopg.connect(conninfo("postgres"), autocommit=True))
        server = stack.enter_context(running_server(database, KL_READ_URL=conninfo("kl_server")))
        request(server, "POST", "s", large_body(_SIZE))
        _measure(server, "with a replica", {"replica": follower})


def test_database_of_its_own(cluster: Cluster) -> None:
    with ExitStack() as stack:
        main = stack.enter_context(cluster.clone())
        away = stack.enter_context(running_cluster(durable=True)).empty_database()
        other = stack.enter_context(away)
        server = stack.enter_context(running_server(main))
        request(server, "POST", "s", large_body(_SIZE))
        words = ["environment", "place", "default/default", "--database-url"]
        env = {"KL_DATABASE_URL": main.conninfo("postgres")}
        result = CliRunner().invoke(kld, [*words, other.conninfo("postgres")], env=env)
        assert "no corruption" in result.output
        conn = stack.enter_context(other.connect("postgres"))
        _measure(server, "a database of its own", {"its database": conn})
