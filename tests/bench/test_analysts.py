"""The counts of analysts' queries on real AWS objects, by the number of states."""

import math

import pytest

from tests.bench.meter import running_meter, use_repeatable_ids
from tests.bench.results import CONSTANT, LINEAR
from tests.support.estates import aws_estate
from tests.support.estates.aws_estate import (
    ALL_STATES_QUERIES,
    FIRST,
    ONE_STATE_QUERIES,
    with_facts,
)
from tests.support.estates.measuring import settle
from tests.support.servers.typed_views import renew

pytestmark = pytest.mark.bench

_BY_TAG = ALL_STATES_QUERIES["count by tag"]
# The queries that grow more than the others of their group.
_EXCEPTIONS = {
    # The view finds the references of all states before it applies a filter.
    "references of one state": LINEAR,
    "users of one VPC": LINEAR,
    # It calls a function for each state.
    "history of one ID": LINEAR,
    # For each change, PostgreSQL scans the table of states for as long as that has few pages.
    "busiest resources": math.inf,
}


def test_queries_of_analysts(quiet_cluster, results, tmp_path):
    for states in (6, 60):
        with quiet_cluster.clone() as database:
            use_repeatable_ids(database)
            with running_meter(database, results, tmp_path) as meter:
                count_queries(meter, states)


def count_queries(meter, states):
    server = meter.server
    facts = aws_estate.build(server, [428, *[100] * (states - 1)])
    renew(server.database, *(view.partition(".")[2] for view in aws_estate.TYPED_VIEWS))
    settle(server.superuser)

    def count(name, query, growth):
        with (
            meter.counting(name, states, sql_growth=_EXCEPTIONS.get(name, growth)),
            server.database.connect("kl_query") as analyst,
        ):
            analyst.execute("set statement_timeout = 0")
            analyst.execute(with_facts(query, facts))

    for name, query in ONE_STATE_QUERIES.items():
        count(name, query, CONSTANT)
    for name, query in ALL_STATES_QUERIES.items():
        count(name, query, LINEAR)

    edited = server.backend(FIRST).get().json()
    aws_estate.retag(edited, every=5)
    server.backend(FIRST).post(edited).raise_for_status()
    assert server.rows("select from kl_internal.cache_backlog")
    count("count by tag after an edit", _BY_TAG, LINEAR)
    settle(server.superuser)
    aws_estate.cache_schema(server, "first")
    count("count by tag after a schema", _BY_TAG, LINEAR)
