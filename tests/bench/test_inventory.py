"""The questions of analysts, and every view, on an estate with two years of history.

The figures are CPU time of the analyst's session. KL_BENCH_STATES=30,1000 sets other sizes.
"""

import json
import subprocess
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from statistics import median

import msgspec
import pglast
import pytest

from pyengine import programs
from pyengine._statement_reads import find_reads
from tests.bench.baseline import MOST_SLOWDOWN, running_baseline, upgraded_copy
from tests.bench.table import SizeTable, Table
from tests.support.clusters import VERSIONS, running_cluster
from tests.support.dated_estate import DatedState, upload
from tests.support.documents import lock_info
from tests.support.measuring import IS_LARGE, cpu_milliseconds, settle, sizes
from tests.support.questions import QUESTIONS
from tests.support.service import running_server
from tests.support.writing import put

pytestmark = pytest.mark.bench

SIZES = sizes(30, 120, larger=[300], setting="KL_BENCH_STATES")
FILTER = """
    select state_name, address from resources where attributes @> '{"instance_type": "m7g.xlarge"}'
"""
LOOKUPS = {
    "the latest 20 changes": "select * from resource_changes order by created_at desc limit 20",
    "who ever had an ID": QUESTIONS["who ever had an ID"],
}
# Their warnings name the states without a refresh, or without a record of their root module.
WITH_RECORDS = {
    "providers": "select provider, version, count(*) from provider_versions group by 1, 2",
    "drift": "select state_name, address from drift where drift_kind = 'changed'",
}
FILTERS = {
    "all objects": "select address from inventory where {} ->> 'instance_type' = 'm7g.xlarge'",
    "one type": "select address from inventory where type = 'aws_instance' and {} ? 'iops'",
    "planned_resources": "select address from planned_resources where {} ? 'iops'",
    "today's history": "select address from inventory_at(now()) where {} ? 'iops'",
    "one type's history": """
        select address from inventory_history where type = 'aws_instance' and {} ? 'iops'
    """,
}
REFERENCES = [name for name, query in QUESTIONS.items() if "resource_references" in query]
MOST_FILTERS = {
    **dict.fromkeys(QUESTIONS, 30),
    **dict.fromkeys(REFERENCES, 38),  # they also follow references by name
    **dict.fromkeys(("count by account", "count by region", "count by tag"), 3),
    "who ever had an ID": 2,
    "the latest 20 changes": 2.6,  # each has a diff, which takes longer on PostgreSQL 15
    "servers with unencrypted volumes": 1.75,  # over 2 if this self-join gets a nested loop
}
# The first reads the blocks of each state twice: for its rows, and for its warning.
MOST_FILTERS_WITH_WARNINGS = {"providers": 3, "drift": 1}
# Linear growth is 1, and quadratic growth is at least 4. Sorting and the CPU's caches add a little.
MOST_GROWTH = 1.5
MOST_GROWTH_OF_REFERENCES = 1.2
# Planning decides the time of a quicker query, so it gets no ratio to the baseline.
LEAST_COMPARED_MILLISECONDS = 50
_ROUNDS = 5
# A quick query gets all these samples, and a slow one those that fit into this time.
_SAMPLES, _ENOUGH_MILLISECONDS = 21, 3000
# Diffs are left out. Each costs the same at any size, and all of them together would take minutes.
_SELECT_FROM_EACH_VIEW = """
    select table_name, format(
        'select sum(pg_column_size(row(%s))) from %I',
        string_agg(quote_ident(column_name), ', '), table_name
    )
    from information_schema.columns
    where table_schema = 'kl' and not (
        table_name = 'resource_changes'
        and column_name in ('changes', 'changed_parts', 'other_changes')
    )
    group by table_name
    order by table_name
"""


@pytest.fixture(scope="module")
def clusters():
    with ExitStack() as stack:
        yield {each: stack.enter_context(running_cluster(each, durable=True)) for each in VERSIONS}


@pytest.fixture(scope="module")
def uploaded(clusters):
    """A database for each size on the oldest PostgreSQL, whose dumps the others can read."""
    with ExitStack() as stack:
        databases = {}
        for before, size in pairwise([0, *SIZES]):
            copy = clusters[min(VERSIONS)].clone(databases.get(before))
            databases[size] = stack.enter_context(copy)
            fill(databases[size], [DatedState(no) for no in range(before, size)])
        yield databases


@pytest.fixture(scope="module", params=VERSIONS, ids="pg{}".format)
def estates(request, clusters, uploaded):
    with ExitStack() as stack:
        yield {
            size: stack.enter_context(copied(database, clusters[request.param]))
            for size, database in uploaded.items()
        }


def test_questions(estates):
    times = measure(estates, {"filter": FILTER} | QUESTIONS | LOOKUPS)
    filters = SizeTable("filters", MOST_FILTERS)
    for size, taken in times.items():
        filters.add(size, {name: taken[name] / taken["filter"] for name in MOST_FILTERS})
    show_growth(times)
    filters.show()


def test_queries_with_warnings(estates):
    queries = {"filter": FILTER} | WITH_RECORDS
    times = measure(estates, {name: with_warnings(query) for name, query in queries.items()})
    filters = SizeTable("filters", MOST_FILTERS_WITH_WARNINGS)
    for size, taken in times.items():
        filters.add(size, {name: taken[name] / taken["filter"] for name in WITH_RECORDS})
    show_growth(times)
    filters.show()


def test_every_view(estates):
    with estates[SIZES[0]].connect("kl_query") as conn:
        queries = dict(conn.execute(_SELECT_FROM_EACH_VIEW).fetchall())
    show_growth(measure(estates, queries))


def test_properties(estates):
    table = SizeTable("properties / attributes", dict.fromkeys(FILTERS, 2))
    for size in SIZES if IS_LARGE else SIZES[:1]:
        for name, query in FILTERS.items():
            pairs = [(estates[size], query.format(each)) for each in ("properties", "attributes")]
            table.add(size, {name: cpu_ratio(*pairs)})
    table.show()


@pytest.mark.parametrize("size", sizes(30, larger=[300], setting="KL_BENCH_STATES"))
def test_against_the_baseline(clusters, size):
    """The cache, and each query with its warnings, before and after the upgrade."""
    with clusters[max(VERSIONS)].empty_database() as old:
        with running_baseline(old) as server:
            for no in range(size):
                upload(server, DatedState(no))
        with upgraded_copy(old) as new:
            ratios = ratios_to_baseline(new, old)
    table = Table()
    for name, ratio in ratios.items():
        table.ratio(f"{name} / baseline", ratio, MOST_SLOWDOWN)
    table.show()


def ratios_to_baseline(new, old):
    for database in (old, new):
        with database.connect("postgres") as root:
            settle(root)  # the upgrade's own backlog is no part of a fill
    fills = [fill_milliseconds(new) / fill_milliseconds(old) for _ in range(3)]
    ratios = {
        "filling the cache": median(fills),
        "size of the cache": packed_cache_bytes(new) / packed_cache_bytes(old),
    }
    questions = {"filter": FILTER} | QUESTIONS | LOOKUPS | WITH_RECORDS
    queries = {name: with_warnings(query) for name, query in questions.items()}
    for name, taken in measure({"now": new}, queries)["now"].items():
        if taken >= LEAST_COMPARED_MILLISECONDS:
            ratios[name] = cpu_ratio((new, queries[name]), (old, queries[name]))
    return ratios


def with_warnings(query):
    """Add the search for warnings that follows a query of `kl query`."""
    reads = msgspec.json.encode(find_reads(pglast.parse_sql(query)[0].stmt)).decode()
    return f"{query}; select kl.query_notices(null, '{reads}')"


def fill_milliseconds(database):
    with database.connect("postgres") as root:
        root.execute("select kl_internal.drop_cache(id) from kl_internal.states")
        root.execute("vacuum analyze")
        has_backlog = """
            select exists (table kl_internal.cache_backlog)
                or exists (table kl_internal.change_backlog)
                or exists (select from kl_internal.identifier_cache where identifier is null)
        """
        taken = 0
        while root.execute(has_backlog).fetchone()[0]:
            taken += cpu_milliseconds(root, "select kl.fill_cache()")
        return taken


def test_ten_times_the_history(clusters):
    size = SIZES[-1] if IS_LARGE else 12
    cluster = clusters[max(VERSIONS)]
    with cluster.clone() as usual, cluster.clone() as longer:
        fill(usual, [DatedState(no) for no in range(size)])
        fill(longer, [DatedState(no, history=10) for no in range(size)])
        times = measure({1: usual, 10: longer}, {"filter": FILTER} | LOOKUPS)
    table = SizeTable(f"{size} states, CPU ms by length of the history")
    for history, taken in times.items():
        table.add(history, taken)
    table.show()


def fill(database, states):
    with running_server(database) as server, ThreadPoolExecutor(3) as threads:
        networks = [dated for dated in states if dated.no == dated.network.no]
        readers = [dated for dated in states if dated not in networks]
        for group in (networks, readers):
            list(threads.map(partial(upload, server), group))
        for dated in states:
            if dated.no % 10 == 4:
                add_activity(server, dated)
        settle(server.superuser)


def add_activity(server, dated):
    """Give the operational views some rows: drift, a tag, a slice and a lock."""
    backend = server.backend(dated.name)
    document = json.loads(backend.get().text.replace('"Enabled"', '"Suspended"'))
    document["serial"] += 1
    put(server.database, dated.name, document, source="refresh")
    server.call("set_tag", state=dated.name, tag="audited")
    backend.slice("first", "module.app0")
    backend.lock(lock_info(f"held-{dated.no}")).raise_for_status()


@contextmanager
def copied(source, cluster):
    """Lend a copy of a database in a cluster. A dump is much faster than uploading again."""
    if cluster is source.cluster:
        yield source
        return
    # The clone creates the roles.
    with cluster.clone(), cluster.empty_database() as copy:
        # A pg_dump from before the server's minor release can write options that do not load.
        dump = [programs.installed("pg_dump")[source.cluster.version], source.conninfo("postgres")]
        load = programs.client("psql", copy.conninfo("postgres"), "-Xq", "-v", "ON_ERROR_STOP=1")
        with subprocess.Popen(dump, stdout=subprocess.PIPE) as dumping:
            subprocess.run(**load, stdin=dumping.stdout, stdout=subprocess.DEVNULL, check=True)
        assert dumping.returncode == 0
        cluster.execute(f"alter database {copy.name} set search_path = kl")
        with copy.connect("postgres") as root:
            settle(root)
        yield copy


def measure(databases, queries):
    """Return the median CPU milliseconds of each query in each database. They take turns."""
    times = defaultdict(dict)
    with ExitStack() as stack:
        sessions = {key: stack.enter_context(analyst(each)) for key, each in databases.items()}
        for name, query in queries.items():
            samples = defaultdict(list)
            for _ in range(_SAMPLES):
                for key, conn in sessions.items():
                    if sum(samples[key]) < _ENOUGH_MILLISECONDS:
                        samples[key].append(cpu_milliseconds(conn, query))
            for key, taken in samples.items():
                times[key][name] = median(taken)
    return times


def packed_cache_bytes(database):
    """Fill the cache, and remove the free space that earlier rows have left in it."""
    with database.connect("postgres") as root:
        settle(root)
        root.execute("vacuum full")
        root.execute("vacuum analyze")
        return root.execute("select pg_table_size('kl_internal.resource_cache')").fetchone()[0]


def cpu_ratio(*pairs):
    """Return the median ratio of two pairs of a database and a query. They take turns.

    Some sessions stay slower than others, so each round has new ones.
    """
    ratios = []
    for _ in range(_ROUNDS):
        with ExitStack() as stack:
            runs = [(stack.enter_context(analyst(database)), query) for database, query in pairs]
            _warm_up, *turns = ([cpu_milliseconds(*run) for run in runs] for _ in range(4))
        ratios += [first / second for first, second in turns]
    return median(ratios)


@contextmanager
def analyst(database):
    with database.connect("kl_query") as conn:
        conn.prepare_threshold = None
        # The time of parallel workers would not be counted.
        conn.execute("set max_parallel_workers_per_gather = 0; set statement_timeout = 0")
        yield conn


def show_growth(times):
    """Print the times, and their growth from the smallest estate."""
    smallest = min(times)
    limits = dict.fromkeys(times[smallest], MOST_GROWTH)
    limits |= dict.fromkeys(REFERENCES, MOST_GROWTH_OF_REFERENCES)
    absolute, growth = SizeTable("CPU ms"), SizeTable("growth / growth of the states", limits)
    for size, taken in times.items():
        absolute.add(size, taken)
        if size > smallest:
            for name, first in times[smallest].items():
                growth.add(size, {name: taken[name] / first / (size / smallest)})
    absolute.show()
    growth.show()
