"""An analyst's join reads and compares each row about once, although no index can serve it."""

import pytest

from tests.support.documents import state
from tests.support.histories import queue
from tests.support.measuring import fill_cache, settle
from tests.support.service import running_server
from tests.support.typed_views import ACME, attributes, import_schemas, renew
from tests.support.writing import put

STATES, PER_STATE = 10, 20
OBJECTS = STATES * PER_STATE  # of each type
TYPES = ("acme_host", "acme_subnet", "acme_network")

_HOSTS = "select from types.acme_host as host"
_SUBNETS = f"{_HOSTS} join types.acme_subnet as subnet on subnet.id = host.parent"
JOINS = {
    "one condition on each side": f"{_SUBNETS} where host.size = 'big' and subnet.size = 'big'",
    "two conditions on each side": f"""
        {_SUBNETS}
        where host.size = 'big' and host.zone = 'a' and subnet.size = 'big' and subnet.zone = 'a'
    """,
    "three views": f"""
        {_SUBNETS} join types.acme_network as network on network.id = subnet.parent
        where host.size = 'big' and subnet.size = 'big' and network.size = 'big'
    """,
    "exists": f"""
        {_HOSTS} where host.size = 'big' and exists (
            select from types.acme_subnet as subnet
            where subnet.id = host.parent and subnet.size = 'big'
        )
    """,
    "resources": f"""
        {_HOSTS} join kl.resources as subnet on subnet.resource_id = host.parent
        where host.size = 'big' and subnet.type = 'acme_subnet'
            and subnet.attributes ->> 'size' = 'big'
    """,
    "inventory": """
        select from kl.inventory as host
        join kl.inventory as subnet on subnet.resource_id = host.properties ->> 'parent'
        where host.type = 'acme_host' and host.properties ->> 'size' = 'big'
            and subnet.properties ->> 'size' = 'big' and subnet.properties ->> 'zone' = 'a'
    """,
    "states": f"""
        {_HOSTS} join kl.states as state using (state_name)
        where host.size = 'big' and state.serial = 1
    """,
}


def _block(number, state_no):
    """Return the objects of one type. Each has the ID of one object of the next type as parent."""
    instances = [
        {
            "index_key": key,
            "schema_version": 0,
            "attributes": {
                "id": f"{number}-{state_no}-{key}",
                "parent": f"{number + 1}-{state_no}-{key}",
                "size": "big",
                "zone": "a",
            },
        }
        for key in range(PER_STATE)
    ]
    return {
        "mode": "managed",
        "type": TYPES[number],
        "name": "all",
        "provider": f'provider["{ACME}"]',
        "instances": instances,
    }


@pytest.fixture(scope="module")
def estate(cluster):
    with cluster.clone() as database:
        for state_no in range(STATES):
            blocks = [_block(number, state_no) for number in range(len(TYPES))]
            put(database, f"s{state_no}", state(1, *blocks, lineage=f"l{state_no}"))
        schema = attributes(id="string", parent="string", size="string", zone="string")
        import_schemas(database, dict.fromkeys(TYPES, schema))
        renew(database)
        with database.connect("postgres") as conn:
            fill_cache(conn)
        yield database


@pytest.fixture(scope="module")
def analyzed(estate):
    with estate.cluster.clone(estate) as database:
        with database.connect("postgres") as conn:
            conn.execute("analyze")
        yield database


def _vain_comparisons(node):
    own = node.get("Rows Removed by Join Filter", 0) * node["Actual Loops"]
    return own + sum(_vain_comparisons(child) for child in node.get("Plans", ()))


def _check_join(database, query):
    with database.connect("kl_query") as analyst:
        [([explained],)] = analyst.execute(f"explain (analyze, timing off, format json) {query}")
    plan = explained["Plan"]
    assert plan["Actual Rows"] == OBJECTS
    assert _vain_comparisons(plan) < OBJECTS


@pytest.mark.parametrize("name", JOINS)
def test_a_join_is_linear(analyzed, name):
    _check_join(analyzed, JOINS[name])


@pytest.mark.variant
@pytest.mark.parametrize("name", JOINS)
def test_a_join_is_linear_before_analyze(estate, name):
    _check_join(estate, JOINS[name])


def test_the_inventory_of_one_state_keeps_its_nested_loops(newest_cluster):
    """kl query turns them off for a quadratic join. Here, that would read every state."""
    query = """
        select distinct region, current_setting('enable_nestloop')
        from inventory where state_name = 's0'
    """
    with newest_cluster.clone() as database, running_server(database) as server:
        put(database, "s0", state(1, queue("a", "1", arn="arn:aws:sqs:eu-west-1:111111111111:a")))
        # In a table of a few states, the planner would not use the index on their names.
        server.superuser.execute(
            "insert into kl_internal.states (environment_id, name)"
            " select environment_id, 'other-' || no"
            " from kl_internal.states, generate_series(1, 1000) as no"
        )
        settle(server.superuser)
        response = server.client.post("/v1/query", json={"sql": query}).raise_for_status()
    assert response.json()["rows"] == [["eu-west-1", "on"]]
