"""The graph of a state leaves out exactly the dependencies that two others imply."""

import random
from collections import defaultdict

import pytest

from tests.support.estates.layers import layered
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant


def test_depths_in_a_chain_of_modules(database):
    put(database, "s", state(1, *layered(12, 4)))
    with database.connect() as conn:
        rows = conn.execute("select address, depth from kl.blast_radius('s', 'terraform_data.r0')")
        assert dict(rows.fetchall()) == {f"terraform_data.r{no}": no // 3 for no in range(3, 12)}


def test_a_large_graph_with_cycles_and_outdated_lists(database):
    chance, size = random.Random(1), 1500  # more blocks than one page of a bitmap has bits
    needs = {
        f"terraform_data.r{no}": {
            f"terraform_data.r{(no + chance.randint(-6, 3)) % size}" for _ in range(5)
        }
        for no in range(size)
    }
    blocks = [
        resource(address.partition(".")[2], instance(dependencies=sorted(targets)))
        for address, targets in needs.items()
    ]
    put(database, "s", state(1, *blocks))

    one_way = {
        source: {target for target in targets if source not in needs[target]}
        for source, targets in needs.items()
    }
    indirect = defaultdict(set)
    for source, targets in one_way.items():
        for target in targets:
            indirect[source] |= one_way[target]
    with database.connect() as conn:
        rows = conn.execute("select config_address, depends_on from kl.dependency_graph('s')")
        found = {address: set(targets) for address, targets in rows}
    assert found == {source: needs[source] - indirect[source] - {source} for source in needs}
