"""A database works while it is published, as during an upgrade by logical replication."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant

LEAKED, ROTATED = "vpc-0a1b2c3d4e5f60718", "vpc-0f1e2d3c4b5a60718"


def test_the_cache_is_filled_and_a_secret_is_scrubbed(database):
    put(database, "app", state(1, resource("a", instance({"id": LEAKED}))))
    with database.connect("postgres") as root:
        root.execute("create publication upgrade for all tables")
        put(database, "app", state(2, resource("a", instance({"id": ROTATED}))))
        root.execute("select kl.scrub_state('app', %s, true)", [LEAKED])
        while root.execute("select kl.fill_cache()").fetchone() != (0,):
            pass
        indexed = root.execute("select identifier from kl_internal.identifier_cache")
        assert indexed.fetchall() == [(ROTATED,)]
        history = root.execute("select attributes::text from kl.resource_history")
        assert LEAKED not in str(history.fetchall())
