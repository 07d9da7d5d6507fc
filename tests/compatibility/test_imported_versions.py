"""Versions that an earlier release has imported no longer name the importer as their author."""

import asyncio

import pytest

from pyengine import install
from tests.support.project.releases import rows

BEFORE_THE_INVENTORY = "68f1387"
_EVENT = """
    insert into kl_internal.events (state_id, kind, actor, principal, detail)
    values (kl.state_id('locked'), 'migrate', 'import@ci', 'open', '{"version_no": 1}')
"""


@pytest.mark.slow
def test_only_versions_from_another_backend_count_as_imported(newest_cluster, old_database):
    old = old_database(newest_cluster, BEFORE_THE_INVENTORY)
    with newest_cluster.clone(old) as database, database.connect("postgres") as conn:
        conn.execute(_EVENT)
        asyncio.run(install.migrate(database.conninfo("postgres")))
        unknown = (
            "select state_name from kl.state_versions where actor = 'unknown' and source = 'import'"
        )
        assert rows(conn, unknown) == [{"state_name": "locked"}]
        applied = (
            "select last_apply_version_no as number from kl.freshness where state_name = 'locked'"
        )
        assert rows(conn, applied) == [{"number": 1}]
