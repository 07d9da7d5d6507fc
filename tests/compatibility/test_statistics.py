"""Queries on a new state are planned well in new and upgraded databases, mostly without ANALYZE."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

EARLIER = "dc19124"
LINEAR = 50  # rows; with a scan of the state for each object, there would be 150 and more
_KNOWN_ROWS = "select reltuples from pg_class where oid = 'kl_internal.objects'::regclass"
_ROWS_READ = """
    select sum(pg_stat_get_xact_tuples_returned(oid))
    from pg_class where relnamespace = 'kl_internal'::regnamespace
"""


def tree(objects):
    """Return a state in which everything depends on r0, directly or not."""
    needs = [[], *([f"terraform_data.r{no // 10}"] for no in range(1, objects))]
    return state(1, *(resource(f"r{no}", instance(dependencies=n)) for no, n in enumerate(needs)))


@pytest.fixture(params=["new", "upgraded"])
def filled(request, cluster, old_database, tmp_path):
    """A database with 50 states of 10 objects, and statistics that its release has gathered."""
    source = old_database(cluster, EARLIER) if request.param == "upgraded" else None
    with cluster.clone(source) as database:
        names = [f"other{no}" for no in range(50)]
        if source:
            with Checkout(EARLIER, tmp_path).serving(database) as url, httpx.Client() as client:
                for name in names:
                    client.post(f"{url}/v1/states/{name}", json=tree(10)).raise_for_status()
        else:
            for name in names:
                put(database, name, tree(10))
        with database.connect("postgres") as root:
            root.execute("alter table kl_internal.objects set (autovacuum_enabled = off)")
            root.execute("analyze")
        if source:
            asyncio.run(install.migrate(database.conninfo("postgres")))
        yield database


def rows_for_each_dependent(root, name, objects):
    with root.transaction():
        (before,) = root.execute(_ROWS_READ).fetchone()
        affected = root.execute("select from kl.blast_radius(%s, 'terraform_data.r0')", [name])
        assert affected.rowcount == objects - 1
        (after,) = root.execute(_ROWS_READ).fetchone()
    return (after - before) / objects


def test_only_an_unusually_large_new_state_is_analyzed(filled):
    with filled.connect("postgres") as root:
        put(filled, "first", tree(150))  # replaces the statistics of the old release
        assert rows_for_each_dependent(root, "first", 150) < LINEAR
        known = root.execute(_KNOWN_ROWS).fetchone()

        put(filled, "usual", tree(150))
        assert root.execute(_KNOWN_ROWS).fetchone() == known
        assert rows_for_each_dependent(root, "usual", 150) < LINEAR

        put(filled, "large", tree(900))
        assert root.execute(_KNOWN_ROWS).fetchone() > known
        assert rows_for_each_dependent(root, "large", 900) < LINEAR
