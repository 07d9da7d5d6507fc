"""Analysts' queries on real AWS objects, beside the same rows in plain tables with indexes.

The estate has states of 300 objects, and one with a seventh of all objects.
"""

import re
from functools import partial
from urllib.parse import quote

import pytest

from cli.output import print_table
from tests.bench.server_setup import WITHOUT_BACKGROUND_WORK
from tests.figures.table import Table
from tests.support.estates import aws_estate
from tests.support.estates.aws_estate import (
    ALL_STATES_QUERIES,
    FIRST,
    ONE_STATE_QUERIES,
    with_facts,
)
from tests.support.estates.measuring import cpu_clock, cpu_milliseconds, process_of, settle, sizes
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import running_server
from tests.support.servers.typed_views import renew

pytestmark = pytest.mark.bench

_LARGE = "app/1"
_BY_TAG = ALL_STATES_QUERIES["count by tag"]
_PAGES = {
    "states": "/ui",
    "inventory": "/ui/inventory",
    "the large state": f"/ui/state?name={_LARGE}",
    "a search": "/ui/find?q=subnet",
    "a resource": f"/ui/resource?state={FIRST}&address=VPC_ADDRESS",
}
# The views that the plain tables copy, with the columns that get an index.
_COPIED = {
    "kl.inventory": ("state_name", "type", "resource_id", "arn"),
    "kl.resources": ("state_name", "type", "resource_id", "arn"),
    "kl.resource_references": ("state_name", "used_state_name", "identifier"),
    "kl.resource_dependencies": ("state_name",),
    "kl.duplicate_resources": (),
    "kl.resource_changes": ("created_at", "state_name", "resource_id"),
    "kl.inventory_history": ("state_name", "resource_id"),
} | dict.fromkeys(aws_estate.TYPED_VIEWS, ())
_PLAIN_INVENTORY_AT = """
    create function plain.inventory_at(moment timestamptz) returns setof plain.inventory_history
    language sql stable as $$
        select * from plain.inventory_history where tstzrange(valid_from, valid_to) @> moment
    $$
"""
_SESSIONS = "select pid from pg_stat_activity where datname = current_database()"


@pytest.mark.parametrize("objects", sizes(35_000, larger=[200_000]))
def test_analysts(objects):
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
        running_server(database, prelude=WITHOUT_BACKGROUND_WORK, KL_MAX_BODY="2G") as server,
    ):
        large = objects // 7
        facts = aws_estate.build(server, [428, large, *[300] * ((objects - large) // 300 - 1)])
        others = Table()
        others.note("cache fill, CPU s", cost(server, partial(settle, server.superuser)) / 1000)
        [(megabytes,)] = server.rows("select pg_database_size(current_database()) / 2.0^20")
        others.note("database, MiB", megabytes)
        renew(database)
        copy_to_plain_tables(server.superuser)

        with database.connect("kl_query") as analyst:
            analyst.prepare_threshold = None  # planning counts, too
            analyst.execute("set max_parallel_workers_per_gather = 0; set statement_timeout = 0")
            show_queries(analyst, facts)
            quoted = {name: quote(value) for name, value in facts.items()}
            for name, path in _PAGES.items():
                load = partial(get, server, with_facts(path, quoted))
                others.note(f"web UI: {name}, CPU ms", min(cost(server, load) for _ in range(3)))

            edited = server.backend(_LARGE).get().json()
            aws_estate.retag(edited, every=10)
            server.backend(_LARGE).post(edited).raise_for_status()
            others.note("count by tag after an edit, CPU ms", least(analyst, _BY_TAG))
            settle(server.superuser)
            aws_estate.cache_schema(server, "first")
            others.note("count by tag after a schema, CPU ms", least(analyst, _BY_TAG))
        others.show()


def copy_to_plain_tables(conn):
    conn.execute("create schema plain; grant usage on schema plain to kl_analyst")
    for view, indexed in _COPIED.items():
        table = f"plain.{view.partition('.')[2]}"
        conn.execute(f"create table {table} as table {view}; grant select on {table} to kl_analyst")
        for column in indexed:
            conn.execute(f"create index on {table} ({column})")
    conn.execute(_PLAIN_INVENTORY_AT)
    conn.execute("vacuum analyze")


def show_queries(analyst, facts):
    rows = []
    for name, text in (ALL_STATES_QUERIES | ONE_STATE_QUERIES).items():
        query = with_facts(text, facts)
        ours = least(analyst, query)
        with analyst.transaction():
            # Only blast_radius has no plain counterpart, so it is the same in both columns.
            analyst.execute("set local search_path = plain, kl")
            plain = least(analyst, re.sub(r"\b(kl|types)\.", "", query))
        rows.append((name, f"{ours:.0f}", f"{plain:.1f}"))
    print_table(("CPU ms", "Kilolock", "plain tables"), rows)


def least(analyst, query):
    return min(cpu_milliseconds(analyst, query) for _ in range(3))


def get(server, path):
    server.client.get(path).raise_for_status()


def cost(server, work):
    """Return the CPU milliseconds of kld and of the database's sessions."""

    def clocks():
        sessions = server.rows(f"{_SESSIONS} and backend_type = 'client backend'")
        return {pid: cpu_clock(pid) for (pid,) in [(process_of(server).pid,), *sessions]}

    before = clocks()
    work()
    return sum(used - before.get(pid, 0) for pid, used in clocks().items())
