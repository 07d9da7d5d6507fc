"""The CPU time of a filter on `properties` beside one on `attributes`."""

from contextlib import ExitStack, contextmanager
from statistics import median

import pytest

from tests.figures.table import SizeTable
from tests.support.clusters import running_cluster
from tests.support.dated_estate import DatedState, upload
from tests.support.measuring import cpu_milliseconds, settle, sizes
from tests.support.service import running_server

pytestmark = pytest.mark.bench

FILTERS = {
    "all objects": "select address from inventory where {} ->> 'instance_type' = 'm7g.xlarge'",
    "one type": "select address from inventory where type = 'aws_instance' and {} ? 'iops'",
    "planned_resources": "select address from planned_resources where {} ? 'iops'",
    "today's history": "select address from inventory_at(now()) where {} ? 'iops'",
    "one type's history": """
        select address from inventory_history where type = 'aws_instance' and {} ? 'iops'
    """,
}
_ROUNDS = 5


@pytest.mark.parametrize("size", sizes(30, larger=[300], setting="KL_BENCH_STATES"))
def test_properties(size):
    table = SizeTable("properties / attributes")
    with running_cluster(durable=True) as cluster, cluster.clone() as database:
        with running_server(database) as server:
            for number in range(size):
                upload(server, DatedState(number))
            settle(server.superuser)
        for name, query in FILTERS.items():
            pairs = [(database, query.format(each)) for each in ("properties", "attributes")]
            table.add(size, {name: cpu_ratio(*pairs)})
    table.show()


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
