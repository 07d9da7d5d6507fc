"""After an upgrade, no cache or index keeps a secret that release 0.9.5 showed."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.states.documents import instance, resource, state
from tests.support.states.named_secrets import PLANTED, SHOWN, decoded, document
from tests.support.states.readers import marks, query_results

pytestmark = pytest.mark.slow

RELEASE = "1139e41"
_TABLES = """
    select c.oid::regclass::text from pg_class as c
    where c.relnamespace = 'kl_internal'::regnamespace and c.relkind = 'r'
"""


def tables_with_secrets(conn):
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass
    return {
        table.removeprefix("kl_internal.")
        for (table,) in conn.execute(_TABLES).fetchall()
        if conn.execute(f"select from {table} as t where t::text ~* %s", [PLANTED]).rowcount
    }


def leaking_queries(database):
    with database.connect("kl_query") as analyst:
        return [query for query, rows in query_results(analyst) if PLANTED in rows]


def test_the_cache_and_the_indexes_forget_the_secrets(newest_cluster, old_database, tmp_path):
    values = {"id": "b", "role": f"arn:aws:iam::111111111111:role/{PLANTED}"}
    indexed = state(
        1,
        resource("b", instance(values, sensitive_attributes=marks("role")), type="aws_thing"),
        resource("b", instance(values), type="aws_thing", mode="data"),
    )
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        serving = Checkout(RELEASE, tmp_path).serving(database)
        with serving as url, httpx.Client(base_url=url, timeout=60) as client:
            for name, body in (
                ("app", document(1)),
                ("app", document(2)),
                ("indexed", indexed),
                ("emptied", indexed),
                ("emptied", state(2)),
                ("deleted", indexed),
            ):
                client.post(f"/v1/states/{name}", json=body).raise_for_status()
            client.delete("/v1/states/deleted").raise_for_status()
        with database.connect("postgres") as conn:
            assert tables_with_secrets(conn) >= {"resource_cache", "identifier_cache"}

        asyncio.run(install.migrate(database.conninfo("postgres")))
        assert leaking_queries(database) == []  # before the cache is filled again
        with database.connect("postgres") as conn:
            assert tables_with_secrets(conn) == {"objects"}
            query = "select attributes from kl.resources where state_name = 'app'"
            assert decoded(conn.execute(query).fetchone()[0]) == SHOWN
        assert leaking_queries(database) == []
