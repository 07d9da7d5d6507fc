"""SQL and the web UI across many small states. KL_BENCH_STATES=200,10000 sets other sizes."""

import os
import statistics
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import httpx
import pytest

from pyengine.install import tree
from tests.bench.table import SizeTable
from tests.support import many_states
from tests.support.clusters import running_cluster
from tests.support.measuring import milliseconds
from tests.support.service import serving
from tests.support.waiting import wait_for

pytestmark = pytest.mark.bench

SIZES = [int(size) for size in os.environ.get("KL_BENCH_STATES", "200,2000").split(",")]
_ID = many_states.cloud_id(100, "main")
_FILTER = """select state_name, address from {} where attributes @> '{{"ami": "ami-3"}}'"""
_SESSIONS = """
    select pid from pg_stat_activity where datname = current_database() and usename = 'kl_server'
"""
QUERIES = {
    "plain table": _FILTER.format("plain"),
    "filter": _FILTER.format("resources"),
    "join": "select s.actor, count(*) from resources join states as s using (state_id) group by 1",
    "owner of an ID": f"select state_name from resources where resource_id = '{_ID}'",
    "owner of an ARN": (
        f"select state_name from resources where arn = 'arn:aws:vpc:eu-west-1:100:{_ID}'"
    ),
}
PAGES = {
    "one state": f"/ui/state?name={many_states.name(100)}",
    "its resources": f"/ui/find?state={many_states.name(100)}",
    "its outputs": f"/ui/outputs?state={many_states.name(100)}",
    "/ui": "/ui",
    "/ui?prefix=prod/": "/ui?prefix=prod/",
    "/ui/outputs": "/ui/outputs",
    "search for an ID": f"/ui/find?q={_ID}",
    "free-text search": "/ui/find?q=vpc",
}
LIMITS = {
    "filter / plain table": 4,
    "join / plain table": 10,
    **dict.fromkeys(("one state", "its resources", "its outputs"), 1.5),
    **dict.fromkeys(("/ui", "/ui?prefix=prod/", "/ui/outputs", "search for an ID"), 2),
}


@pytest.mark.parametrize("terraform", ["1.11.4", "1.5.7"])
def test_estate(terraform):
    times = {}
    with running_cluster(durable=True) as cluster, cluster.clone() as database:
        for before, size in zip([0, *SIZES], SIZES, strict=False):
            many_states.fill(database.conninfo(), range(before, size), terraform)
            times[size] = measure_queries(database, QUERIES, rounds=7)
            if terraform != "1.5.7":
                times[size] |= measure_queries(database, shipped_queries(), rounds=1)
                times[size] |= measure_pages(database)
    show(f"Terraform {terraform}", times)


def shipped_queries():
    files = sorted((tree.folder() / "queries").glob("*.sql"))
    return {file.name: file.read_text(encoding="utf-8") for file in files}


def cpu_time(work, pids):
    """Return the milliseconds that processes spend on a CPU during `work`. Needs Linux."""

    def used():
        return sum(int(Path(f"/proc/{pid}/schedstat").read_bytes().split()[0]) for pid in pids)

    before = used()
    work()
    wait_for(lambda: all(b") R " not in Path(f"/proc/{p}/stat").read_bytes() for p in pids))
    return (used() - before) / 1e6


def measure_queries(database, queries, rounds):
    """Return the least CPU time of each query, as an analyst with the settings of kl query."""
    with database.connect("postgres") as root:
        if "plain table" in queries:
            root.execute(
                "drop table if exists plain;"
                " create table plain as select state_name, address, attributes from kl.resources;"
                " grant select on plain to kl_analyst"
            )
            root.execute("vacuum analyze")
    with database.connect("kl_query") as analyst:
        analyst.execute(
            "set jit = off; set max_parallel_workers_per_gather = 0; set statement_timeout = '90s'"
        )
        run = partial(analyst.execute, prepare=False)
        return {
            name: min(
                cpu_time(partial(run, query), [analyst.info.backend_pid]) for _ in range(rounds)
            )
            for name, query in queries.items()
        }


def measure_pages(database):
    """Return the CPU time of server and database for each page, and the latency of a state GET."""
    with (
        serving(KL_DATABASE_URL=database.conninfo(), KL_QUERY_SECONDS="90") as (process, url),
        httpx.Client(base_url=url, timeout=300) as client,
        database.connect("postgres") as root,
        ThreadPoolExecutor(16) as threads,
    ):

        def cost(path):
            pids = [process.pid, *(pid for (pid,) in root.execute(_SESSIONS))]
            return cpu_time(partial(get, path), pids)

        def get(path):
            return milliseconds(lambda: client.get(path).raise_for_status())

        def get_state():
            return statistics.median(get(f"/v1/states/{many_states.name(1)}") for _ in range(9))

        times = {
            name: statistics.median(cost(path) for _ in range(7)) for name, path in PAGES.items()
        }
        times["state GET"] = get_state()
        for _ in range(16):
            threads.submit(client.get, PAGES["free-text search"])
        return times | {"state GET during 16 searches": get_state()}


def show(title, times):
    absolute = SizeTable(f"{title}, ms")
    ratios = SizeTable(f"ratio, by default to {min(times)} states", LIMITS)
    for size, taken in times.items():
        absolute.add(size, taken)
        plain = taken["plain table"]
        ratios.add(size, {f"{n} / plain table": taken[n] / plain for n in ("filter", "join")})
        ratios.add(size, {name: value / times[min(times)][name] for name, value in taken.items()})
    absolute.show()
    ratios.show()
