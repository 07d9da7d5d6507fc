"""The queries of analysts, and every view, by the number of states with two years of history."""

import json
from statistics import median

import pytest

from tests.bench.meter import running_meter
from tests.bench.results import LINEAR
from tests.bench.server_setup import WITHOUT_BACKGROUND_WORK
from tests.support.estates.dated_estate import DatedState, upload
from tests.support.estates.measuring import cpu_milliseconds, settle
from tests.support.estates.questions import QUESTIONS
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.bench

_SMALL, _LARGE = 8, 80  # the eighth state is the first of Terraform 1.5
_QUERIES = QUESTIONS | {
    "the latest 20 changes": """
        select * from resource_changes order by created_at desc, state_name, address limit 20
    """,
    "providers": "select provider, version, count(*) from provider_versions group by 1, 2",
    "changed objects": "select state_name, address from drift where drift_kind = 'changed'",
    "a mistyped attribute": "select address from inventory where properties ? 'vpc_idd'",
}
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
def estates(quiet_cluster):
    """A database for each size."""
    # The states with 250 versions would make the large estate more than ten times the small one.
    states = [DatedState(no, services=3) for no in range(2 * _LARGE) if no % 30 != 13]
    with quiet_cluster.clone() as small:
        fill(small, states[:_SMALL])
        with quiet_cluster.clone(small) as large:
            fill(large, states[_SMALL:_LARGE])
            yield {_SMALL: small, _LARGE: large}


def test_queries(estates, results, tmp_path):
    """The counts include the search for warnings."""
    for size, estate in estates.items():
        with estate.cluster.clone(estate) as copy, running_meter(copy, results, tmp_path) as meter:
            for name, query in _QUERIES.items():
                with meter.counting(name, size):
                    meter.server.client.post("/v1/query", json={"sql": query}).raise_for_status()


def test_growth_of_queries_and_views(estates, results):
    """Counts cannot see a quadratic join of rows that a query has already read."""
    with estates[_SMALL].connect("kl_query") as small, estates[_LARGE].connect("kl_query") as large:
        for conn in (small, large):
            conn.execute("set statement_timeout = 0")
        views = dict(small.execute(_SELECT_FROM_EACH_VIEW).fetchall())
        for name, query in (_QUERIES | views).items():
            ratio = median(
                cpu_milliseconds(large, query) / cpu_milliseconds(small, query) for _ in range(3)
            )
            results.limit(f"{name}: {_LARGE} / {_SMALL} states", ratio, LINEAR)


def fill(database, states):
    with running_server(database, prelude=WITHOUT_BACKGROUND_WORK) as server:
        for dated in states:
            upload(server, dated)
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
    backend.lock(lock_info(f"held-{dated.no}", "state-mv")).raise_for_status()
