"""Readers cost what they answer, also right after a large import, before any autovacuum."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json, instance, resource, state

HUB = "terraform_data.hub"
ONE = 'module.app["r0"].terraform_data.n0[1]'


def _document(serial: int) -> Json:
    """Return 10,000 instances: all need a network, one resource in a hundred needs the hub."""
    blocks = [resource("network"), resource("hub", instance({"id": "hub", "size": serial}))]
    for number in range(1000):
        needs = ["terraform_data.network", *([HUB] if number % 100 == 0 else [])]
        objects = [
            instance({"id": key, "size": serial}, index_key=key, dependencies=sorted(needs))
            if number == 0
            else instance({"id": key}, index_key=key, dependencies=sorted(needs))
            for key in range(10)
        ]
        blocks.append(resource(f"n{number}", *objects, module=f'module.app["r{number % 50}"]'))
    return state(serial, *blocks)


@pytest.fixture(scope="module")
def large(cluster: Cluster) -> Iterator[Database]:
    """A database with one large state whose tables nobody has analyzed but the import itself."""
    with cluster.clone() as database:
        with database.connect("postgres") as root:
            for table in ("objects", "blocks", "dependency_sets", "sensitive_marks"):
                root.execute(
                    f"alter table kl_internal.{table} set (autovacuum_enabled = false)".encode()
                )
        put(database, "large", *(_document(serial) for serial in range(1, 4)))
        yield database


def _scans(database: Database, query: str) -> list[str]:
    """Run a query, and return how each plan, also inside functions, reads the objects."""
    plans: list[str] = []
    with database.connect("postgres") as root:
        root.execute("load 'auto_explain'")
        for setting in (
            "auto_explain.log_min_duration = 0",
            "auto_explain.log_nested_statements = on",
            "auto_explain.log_format = json",
            "client_min_messages = log",
            "jit = off",
        ):
            root.execute(f"set {setting}".encode())
        root.add_notice_handler(lambda notice: plans.append(notice.message_primary or ""))
        assert root.execute(query.encode()).fetchall()
    found = []
    for text in plans:
        _, brace, plan = text.partition("{")
        stack: list[Any] = [json.loads(brace + plan)["Plan"]]
        while stack:
            node = stack.pop()
            stack += node.get("Plans", [])
            # Only a few objects are closed here, so it does not matter how they are found.
            if node.get("Relation Name") == "objects" and "closed" not in node.get(
                "Index Name", ""
            ):
                condition = node.get("Recheck Cond", node.get("Index Cond", ""))
                found.append(f"{node['Node Type']}: {condition}")
    return found


@pytest.mark.slow
@pytest.mark.parametrize(
    "call",
    [
        "diff_versions('large')",
        f"resource_timeline('large', '{HUB}')",
        f"resource_timeline('large', '{ONE}')",
        f"resource_at('large', '{ONE}', 'v1')",
        f"blast_radius('large', '{HUB}')",
        f"dependencies_of('large', '{ONE}')",
        f"dependency_graph('large', '{HUB}', true)",
        "state_history('large', 2)",
        "find_resources('terraform_data') limit 1",
        "read_outputs('large')",
    ],
)
def test_objects_are_found_by_more_than_their_state(large: Database, call: str) -> None:
    scans = _scans(large, f"select * from kl.{call}")
    assert scans
    by_state_alone = [scan for scan in scans if " AND " not in scan]
    assert by_state_alone == []
