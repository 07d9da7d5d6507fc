"""An estate after a year of nightly refreshes: its upgrade from the last release, and its costs."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from threading import Event, Timer

import httpx
import psutil
import pytest

from pyengine import install
from tests.figures.table import Table
from tests.support.estates import aged_estate
from tests.support.estates.aged_estate import NETWORK, Estate, Team
from tests.support.estates.everyday_work import ACTIVITY, ALL_STATES, HISTORY, ONE_STATE
from tests.support.estates.measuring import milliseconds, process_of, settle, sizes
from tests.support.modules.terraform import Terraform
from tests.support.processes.costs import cpu_seconds, postmaster
from tests.support.processes.forking import KL
from tests.support.processes.waiting import wait_for
from tests.support.project.releases import LATEST, Checkout
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.bench

_ANALYST_SECONDS = 15
_ROUNDS = 5


@pytest.mark.parametrize("states", sizes(2000, setting="KL_BENCH_STATES"))
def test_a_year(states, tmp_path):
    table, release = Table(), Checkout(LATEST, tmp_path)
    table.note("states", states)
    with running_cluster(durable=True) as cluster, cluster.empty_database() as database:
        release.run("kld migrate", tmp_path, KL_DATABASE_URL=database.conninfo("postgres"))
        with serving_release(release, database) as server:
            aged_estate.build(server, Estate(states, days=365, days_per_apply=10))
            time_upgrade(server, table)

        with running_server(database) as server:
            # A single round, while the server rebuilds its cache.
            for name, work in ACTIVITY.items():
                table.note(f"right after it, {name}, s", milliseconds(partial(work, server)) / 1000)
            settle(server.superuser)
            Team(server).refresh(NETWORK)  # the first one indexes the owners in all states
            kl = Terraform(tmp_path / "kl", (KL,), {"KL_STATE_URL": server.url})
            table.note("kl drift, CPU s", mean_cpu_seconds(server, partial(kl, "drift")))
            for name, work in (ALL_STATES | ACTIVITY | HISTORY | ONE_STATE).items():
                table.note(f"{name}, CPU s", mean_cpu_seconds(server, partial(work, server)))
    table.show()


@contextmanager
def serving_release(release, database):
    with (
        release.serving(database) as url,
        httpx.Client(base_url=url, timeout=600) as client,
        database.connect("postgres") as superuser,
        database.connect("kl_server") as kl_server,
    ):
        yield Server(url, database, client, superuser, kl_server)


def time_upgrade(server, table):
    """Upgrade the database of a running server, beside an analyst's open transaction."""
    backend, is_upgraded = server.backend(NETWORK), Event()

    def longest_lock():
        waits = []
        while not is_upgraded.wait(0.5):
            waits.append(milliseconds(lambda: backend.lock(lock_info("poll"))))
        return max(waits) / 1000

    with server.database.connect("kl_query", autocommit=False) as analyst:
        analyst.execute("select count(*) from kl.inventory")
        Timer(_ANALYST_SECONDS, analyst.commit).start()
        postgresql = postmaster(server.superuser)
        before = cpu_seconds(postgresql)
        with ThreadPoolExecutor(1) as thread:
            longest = thread.submit(longest_lock)
            try:
                asyncio.run(install.migrate(server.database.conninfo("postgres")))
            finally:
                is_upgraded.set()
    table.note("upgrade, CPU s of PostgreSQL", cpu_seconds(postgresql) - before)
    table.note("upgrade, longest wait of a LOCK, s", longest.result())
    server.rows("delete from kl_internal.reservations where holder = 'poll' returning holder")


def mean_cpu_seconds(server, work):
    """Return the CPU time of kld and PostgreSQL. A first run fills their caches."""
    daemons = (process_of(server), postmaster(server.superuser))

    def total():
        with suppress(psutil.NoSuchProcess):  # each SQL query has a session, which then ends
            return sum(map(cpu_seconds, daemons))
        return None

    work()
    before = wait_for(total)
    for _ in range(_ROUNDS):
        work()
    return (wait_for(total) - before) / _ROUNDS
