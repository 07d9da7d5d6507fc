"""The upgrade corrects what release 0.9.5 took for updates, and keeps the dates that it knew."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.service import Server, running_server
from tests.support.states.findings import aws, port
from tests.support.states.histories import History, day, queue

pytestmark = pytest.mark.slow

RELEASE = "1139e41"
_UPDATES = "action = 'updated'"


def _version(days, *ports, **more):
    rule = port(80) | {"type": "ingress", "security_group_id": "web"}
    return [
        queue("edited", "1", days=days, **more),
        queue("untouched", "2", key="", **more),
        aws("aws_security_group.web", ingress=list(map(port, ports))),
        aws("aws_security_group_rule.http", **rule),
    ]


def _write_histories(server):
    whole, pruned, again, scrubbed = (
        History(server.backend(name)) for name in ("whole", "pruned", "again", "scrubbed")
    )
    for history in (whole, pruned, again):
        history.import_version(1, day(1), _version(7))
        history.import_version(2, day(2), _version(14, 80))
    server.call("prune_state", state="pruned", keep="0s", apply=True)
    again.delete()
    for history in (whole, pruned, again):
        upgraded = _version(14, 80, region="eu-west-1")
        history.import_version(3, day(3), upgraded)
        upgraded[1]["instances"][0]["dependencies"] = ["aws_sqs_queue.edited"]
        history.import_version(4, day(4), upgraded)
    for pin, tags in (("first-secret", None), ("second-secret", {}), ("third", {})):
        scrubbed.apply([queue("a", "1", pin=pin, tags=tags)])
    for pin in ("first-secret", "second-secret"):
        server.rows("select kl.scrub_state('scrubbed', %(pin)s, true)", pin=pin)
    assert len(whole.select("name", "inventory", "changed_at > first_seen_at")) == 3


def test_bookkeeping_loses_its_action(newest_cluster, old_database, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with (
            Checkout(RELEASE, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            _write_histories(Server(url, database, client, superuser, conn))

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            for name in ("whole", "again"):
                history = History(server.backend(name))
                assert history.select("created_at, address", "resource_changes", _UPDATES) == [
                    (day(2), "aws_sqs_queue.edited")
                ]
                assert history.select("name, changed_at", "inventory") == [
                    ("edited", day(2)),
                    ("http", day(1)),
                    ("untouched", day(1)),
                    ("web", day(1)),
                ]
            assert history.select("properties", "inventory", "name = 'untouched'") == [
                ({"id": "2", "region": "eu-west-1"},)
            ]
            pruned = History(server.backend("pruned"))
            assert pruned.select("address", "resource_changes", _UPDATES) == []
            assert pruned.select("distinct first_seen_at", "inventory") == [(day(1),)]
            assert pruned.select("changed_at", "inventory", "name = 'edited'") == [(day(2),)]
            assert History(server.backend("scrubbed")).actions("action") == [("updated",)] * 2
