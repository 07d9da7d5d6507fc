"""An upgrade from release 0.15.1 masks what that showed, and lists the drift that it had hidden."""

import asyncio
import json

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.service import running_server
from tests.support.states.documents import state
from tests.support.states.findings import AWS, aws
from tests.support.states.readers import query_results

pytestmark = pytest.mark.slow

RELEASE = "c0fd510"
PLANTED = "QuokkaIsland"
_SCHEMA = {"attributes": [{"name": "metadata", "type": ["map", "string"], "computed": True}]}


def document(serial, version="1"):
    secret = f"{PLANTED}{serial}"
    body = {"value": {"kind": "Secret", "data": {"a": secret}}, "type": ["object", {}]}
    metadata = {"values": json.dumps({"pin": secret})}
    return state(
        serial,
        aws("helm_release.a", marks=["set"], set=[{"value": "first"}], metadata=metadata),
        aws("kubernetes_manifest.a", manifest=body, object=body),
        aws("consul_keys.a", key=[{"path": "db/password", "value": secret}]),
        aws(
            "acme_alert.a", url="https://hooks.slack" + f".com/services/T0/B0/{PLANTED}x7Gq2Lm9Zk4T"
        ),
        aws("vault_kv_secret_v2.a", metadata={"version": version}),
    )


def leaking_queries(database):
    with database.connect("kl_query") as analyst:
        return [query for query, rows in query_results(analyst) if PLANTED in rows]


def fill_cache(conn):
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass


def push_as_refresh(client, body):
    client.post("/v1/states/app?source=refresh", json=body).raise_for_status()


def test_stored_versions_are_masked_and_computed_drift_is_listed(
    newest_cluster, old_database, tmp_path
):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        serving = Checkout(RELEASE, tmp_path).serving(database)
        with serving as url, httpx.Client(base_url=url, timeout=60) as client:
            for serial in (1, 2):
                client.post("/v1/states/app", json=document(serial)).raise_for_status()
            with database.connect("postgres") as conn:
                conn.execute(
                    "select kl.cache_provider_schema(%s, '1', '{}', %s)",
                    (AWS.split('"')[1], json.dumps({"vault_kv_secret_v2": {"block": _SCHEMA}})),
                )
            push_as_refresh(client, document(2, "2") | {"serial": 3})
        kinds = "select drift_kind from kl.findings where state_name = 'app'"
        with database.connect("postgres") as conn:
            fill_cache(conn)
            assert conn.execute(kinds).fetchall() == [("computed",)]
        assert leaking_queries(database)

        asyncio.run(install.migrate(database.conninfo("postgres")))
        assert leaking_queries(database) == []  # before the cache is filled again
        with database.connect("postgres") as conn:
            fill_cache(conn)
        assert leaking_queries(database) == []

        with running_server(database) as server:
            push_as_refresh(server.client, document(2, "2") | {"serial": 4})
            assert server.rows(kinds) == [("changed",)]
