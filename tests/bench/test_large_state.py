"""Queries of one large state among small ones, for which the planner expects a small state."""

import math

import pytest

from tests.bench.results import LINEAR
from tests.support.estates import real_aws
from tests.support.estates.measuring import settle

pytestmark = pytest.mark.bench

_QUERIES = {
    "references": "select count(*) from resource_references",
    "dependencies": "select count(*) from resource_dependencies",
    # These mask only the objects that the cache lacks.
    "an earlier version": "select count(attributes) from resources_at('{name}', 'v1')",
    "history": "select count(attributes) from resource_history where state_name = '{name}'",
    "past accounts": "select count(account) from inventory_history where state_name = '{name}'",
}
# Only its record limits it. At the larger size, a hash join reads the other states, too.
_CHANGES_ITS_PLAN = "past accounts"


def test_queries_of_a_large_state(meter):
    for size in (200, 2000):
        backend = meter.server.backend()
        document = real_aws.document(size, backend.name)
        add_hidden_words(document)
        backend.post(document).raise_for_status()
        real_aws.change_one(document)
        backend.post(document).raise_for_status()
        settle(meter.server.superuser)

        for name, query in _QUERIES.items():
            growth = math.inf if name == _CHANGES_ITS_PLAN else LINEAR
            with meter.counting(name, size, sql_growth=growth):
                [(count,)] = meter.server.as_kl_server(query.format(name=backend.name))
            assert count > 0


def add_hidden_words(document):
    """The search for names reads each object with a hidden word again."""
    instances = [each for resource in document["resources"] for each in resource["instances"]]
    for instance in instances[::10]:
        instance["attributes"]["script"] = "agent join k7Qx9Lm2Vb8R"
