"""The drift of earlier releases becomes findings, and acceptances and ignore rules still hold."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.servers.service import Server, running_server
from tests.support.states.findings import ANYWHERE, Team, aws, port

pytestmark = pytest.mark.slow

RELEASE = "1139e41"
NAMES = ("open", "accepted", "ignored", "settled")
_HISTORY = """
    select address, drift_kind, detected_at, settled_by from kl.drift_history
    where state_name = 'app' order by address
"""


class OldTeam(Team):
    def call(self, function, **arguments):
        known = {name: arguments[name] for name in arguments.keys() - {"blocks", "unread"}}
        return super().call(function, **known)


def group(name, *ports, **more):
    return aws(f"aws_security_group.{name}", ingress=list(map(port, ports)), **more)


def test_each_kind_of_drift_survives(newest_cluster, old_database, tmp_path):
    drifted = [group(name, 22, note="new") for name in NAMES]
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with (
            Checkout(RELEASE, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            old = Server(url, database, client, superuser, conn)
            team = OldTeam(old.backend("app"))
            team.apply(*(group(name, note="old") for name in NAMES))
            team.call("ignore_drift", address="*.ignored", attribute="*", reason="a test")
            team.refresh(*drifted)
            team.call("accept_drift", addresses=["aws_security_group.accepted"], reason="known")
            team.refresh(group("settled", note="old"))
            history = old.rows(_HISTORY)
        assert len(history) == len(NAMES)

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            assert server.rows(_HISTORY) == history
            team = Team(server.backend("app"))
            team.blocks = {f"aws_security_group.{name}": ["note"] for name in NAMES}
            for _ in range(2):
                assert team.findings() == [f"ingress + tcp 22 {ANYWHERE}", 'note "old" -> "new"']
                assert team.news() == []
                team.refresh()


def test_the_findings_of_arguments_become_fields(newest_cluster, old_database, tmp_path):
    def thing(name, path="/old", code=200, users=("ann",)):
        return aws(f"x_thing.{name}", check=[{"path": path, "code": code}], users=list(users))

    def drifted(name, path="/"):
        return thing(name, path, 499, ["ann", "bob"])

    release, names = "a4c855e", NAMES[:3]
    with newest_cluster.clone(old_database(newest_cluster, release)) as database:
        with (
            Checkout(release, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            team = Team(Server(url, database, client, superuser, conn).backend("app"))
            team.apply(*map(thing, names))
            team.call("ignore_drift", address="*.ignored", attribute="*", reason="a test")
            team.refresh(*map(drifted, names))
            team.call("accept_drift", addresses=["x_thing.accepted"], reason="known")
            assert team.news() == ["check", "users"]

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            team = Team(server.backend("app"))
            fields = ["check[0].code 200 -> 499", 'check[0].path "/old" -> "/"', 'users[1] + "bob"']
            for _ in range(2):
                assert (team.findings(), team.news()) == (fields, [])
                team.refresh()
            ignored = [row["address"] for row in team.call("list_drift", all=True)]
            assert ignored == ["x_thing.ignored", "x_thing.open"]


def test_only_the_fields_of_the_table_stay_tolerated(newest_cluster, old_database, tmp_path):
    def servers(capacity, role):
        return aws("aws_autoscaling_group.a", desired_capacity=capacity, role=role)

    release = "40ca17b"
    with newest_cluster.clone(old_database(newest_cluster, release)) as database:
        with (
            Checkout(release, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            team = Team(Server(url, database, client, superuser, conn).backend("app"))
            team.apply(servers(1, "logs"))
            team.refresh(servers(2, "admin"))
            team.sort(lambda start: start)
            assert set(team.kinds().values()) == {"tolerated"}
            team.news()

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            team = Team(server.backend("app"))
            assert team.kinds() == {
                "desired_capacity 1 -> 2": "tolerated",
                'role "logs" -> "admin"': "changed",
            }
            assert team.news() == ["role"]
