"""An analyst's join reads and compares each row about once, although no index can serve it."""

import asyncio

import psycopg
import pytest

from pyengine.queries.user_sql import avoid_rescans
from tests.support.estates.measuring import fill_cache, settle
from tests.support.servers.typed_views import ACME, attributes, import_schemas, renew
from tests.support.servers.writing import put
from tests.support.states.documents import state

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


async def _nested_loops_for(database, query):
    """Return the setting enable_nestloop with which kl query would plan a query."""
    async with await psycopg.AsyncConnection.connect(database.conninfo("kl_query")) as conn:
        # The planner then joins by nested loops, as it does whenever it expects a single row.
        await conn.execute("set enable_hashjoin = off; set enable_mergejoin = off")
        await avoid_rescans(conn, query)
        cursor = await conn.execute("show enable_nestloop")
        [(setting,)] = await cursor.fetchall()
    return setting


@pytest.mark.variant
def test_only_a_join_of_views_loses_its_nested_loops(newest_cluster):
    """Without them, a query about one state or object would read the objects of all states."""
    of_one = "select region from kl.inventory where state_name = 's0'"
    of_id = "select region from kl.inventory where resource_id = '0-0-0'"
    with newest_cluster.clone() as database:
        put(database, "s0", state(1, _block(0, 0)))
        with database.connect("postgres") as conn:
            # Among only a few states, the planner would not use the index on their names.
            conn.execute(
                "insert into kl_internal.states (environment_id, name)"
                " select environment_id, 'other-' || no"
                " from kl_internal.states, generate_series(1, 1000) as no"
            )
            settle(conn)
        assert asyncio.run(_nested_loops_for(database, of_one)) == "on"
        assert asyncio.run(_nested_loops_for(database, of_id)) == "on"
        assert asyncio.run(_nested_loops_for(database, JOINS["inventory"])) == "off"
