"""An upgrade hides the words that are not plain in the versions that are already stored."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.states.documents import output, state
from tests.support.states.old_states import block
from tests.support.states.readers import query_results

pytestmark = pytest.mark.variant

RELEASE = "9cb378a"
# A Route 53 zone has this form too, so the index of identifiers has both words.
WORDS = ("K7QX9LM2VB8RT4ZP6HN3", "P2WD7YC4KS9FJ3GU8EA5")
_CACHES = """
    select concat(
        (select json_agg(cached) from kl_internal.resource_cache as cached),
        (select json_agg(cached) from kl_internal.identifier_cache as cached)
    )
"""


def filled_caches(database):
    with database.connect("postgres") as conn:
        while conn.execute("select kl.fill_cache()").fetchone() != (0,):
            pass
        return conn.execute(_CACHES).fetchone()[0]


def leaking_queries(database):
    with database.connect("kl_query") as analyst:
        results = query_results(analyst)
        return [query for query, rows in results if any(word in rows for word in WORDS)]


def test_stored_words_are_hidden_at_once(newest_cluster, old_database, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        serving = Checkout(RELEASE, tmp_path).serving(database)
        with serving as url, httpx.Client(base_url=url, timeout=60) as client:
            for serial, word in enumerate(WORDS, start=1):
                agent = block("acme_agent", {"id": "a", "script": f"agent join {word}"})
                body = state(serial, agent, outputs={"code": output(word)})
                client.post("/v1/states/agents", json=body).raise_for_status()
        assert WORDS[1] in filled_caches(database)

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with database.connect("postgres") as conn:
            assert WORDS[1] not in conn.execute(_CACHES).fetchone()[0]
        assert leaking_queries(database) == []
        caches = filled_caches(database)
        assert WORDS[1] not in caches
        assert "agent join (sensitive value)" in caches
        assert leaking_queries(database) == []
