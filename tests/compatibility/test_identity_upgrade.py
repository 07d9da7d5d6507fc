"""An upgrade finds the unique IDs and the manifests' names in objects that are already cached."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.states.documents import state
from tests.support.states.old_states import block
from tests.support.states.references import fill, rows

pytestmark = pytest.mark.variant

RELEASE = "9cb378a"
DUPLICATES = "select state_name, identifier from kl.duplicate_resources order by 1"
MANIFESTS = "select distinct resource_id from kl.{} where type = 'kubernetes_manifest'"


def check(conn):
    assert rows(conn, DUPLICATES) == [("new", "kv_0a1b2c3d"), ("old", "kv_0a1b2c3d")]
    for view in ("inventory", "resource_changes"):
        assert rows(conn, MANIFESTS.format(view)) == [("shop/web",)]


def test_cached_objects_get_their_identities(newest_cluster, old_database, tmp_path):
    metadata = {"name": "web", "namespace": "shop"}
    manifest = {"value": {"apiVersion": "v1", "kind": "Service", "metadata": metadata}, "type": "x"}
    body = state(
        1,
        block("vault_mount", {"id": "apps", "accessor": "kv_0a1b2c3d"}),
        block("kubernetes_manifest", {"manifest": manifest}),
    )
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        serving = Checkout(RELEASE, tmp_path).serving(database)
        with serving as url, httpx.Client(base_url=url, timeout=60) as client:
            for name in ("old", "new"):
                client.post(f"/v1/states/{name}", json=body).raise_for_status()
        with database.connect("postgres") as conn:
            fill(conn)
            assert rows(conn, DUPLICATES) == []

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with database.connect("postgres") as conn:
            check(conn)
            fill(conn)
            check(conn)
