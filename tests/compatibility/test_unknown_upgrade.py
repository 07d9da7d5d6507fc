"""The upgrade corrects what release 0.10.2 took for new objects and for edits."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.service import Server, running_server
from tests.support.states.findings import aws
from tests.support.states.histories import History, day, queue

pytestmark = pytest.mark.slow

RELEASE = "a4c855e"
_FIRST_SERIALS = {"whole": 1, "midway": 58, "pruned": 58}
_VIEW = "create view public.mine as select * from kl.diff_versions('whole', 'v1', 'v2')"


def _write_histories(server):
    for name, serial in _FIRST_SERIALS.items():
        history = History(server.backend(name))
        for number in range(3):
            policy = aws("aws_iam_policy.counted", attachment_count=number)
            later = [queue("later", "2", days=number)] if number else []
            objects = [queue("edited", "1", days=number), policy, *later]
            history.import_version(serial + number, day(1 + number), objects)
    server.call("prune_state", state="pruned", keep="0s", apply=True)
    server.superuser.execute(_VIEW)
    assert len(History(server.backend("whole")).actions("action")) == 6


def test_ages_and_edits_are_corrected(newest_cluster, old_database, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with (
            Checkout(RELEASE, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            _write_histories(Server(url, database, client, superuser, conn))

        for _ in range(2):  # the second run must keep all overloads
            asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            for name, serial in _FIRST_SERIALS.items():
                assert History(server.backend(name)).select("name, age_known", "inventory") == [
                    ("counted", serial == 1),
                    ("edited", serial == 1),
                    ("later", True),
                ]
            midway = History(server.backend("midway"))
            counted = "address like '%%.counted'"
            assert midway.select("action", "resource_changes", counted) == [
                ("found",),
                (None,),
                (None,),
            ]
            assert midway.select("changed_at", "inventory", counted) == [(day(1),)]
            assert len(server.rows("table public.mine")) == 3
            assert len(server.rows("select from kl.resources_at('whole', now())")) == 3
