"""What it costs to tell echoes from drift, when every security group reports its rules."""

import time

import pytest

from tests.bench.table import SizeTable
from tests.support.documents import instance, resource, state
from tests.support.measuring import sizes
from tests.support.writing import put

pytestmark = pytest.mark.bench

_PORTS = range(1, 10)


def test_echoes(service):
    table = SizeTable("seconds")
    for size in sizes(1_000, larger=[10_000]):
        groups, seconds = size // (len(_PORTS) + 1), {}
        for kind, dependencies in (("changed", []), ("computed", ["x_group.a"])):
            name = f"{kind}-{size}"
            put(service.database, name, _document(1, groups, (), dependencies))
            refreshed = _document(2, groups, _PORTS, dependencies)
            start = time.perf_counter()
            put(service.database, name, refreshed, source="refresh")
            seconds[kind] = time.perf_counter() - start
            query = (
                "select drift_kind, count(*) from kl.drift where state_name = %(name)s group by 1"
            )
            assert service.rows(query, name=name) == [(kind, groups)]
        table.add(size, seconds | {"computed / changed": seconds["computed"] / seconds["changed"]})
    table.show()


def _document(serial, groups, reported, dependencies):
    def rule(port):
        return {"from_port": port, "to_port": port, "protocol": "tcp", "cidrs": ["10.0.0.0/8"]}

    parents = [
        instance({"id": f"g{no}", "ingress": list(map(rule, reported))}, index_key=no)
        for no in range(groups)
    ]
    rules = [
        instance(
            rule(port) | {"group_id": f"g{no}"}, index_key=f"{no}-{port}", dependencies=dependencies
        )
        for no in range(groups)
        for port in _PORTS
    ]
    return state(
        serial, resource("a", *parents, type="x_group"), resource("a", *rules, type="x_group_rule")
    )
