"""The real kl and kld of earlier releases, taken from the git history, with the current ones."""

import asyncio
import json
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import httpx
import pytest

from pyengine import install
from pyengine._workflows.conflicts.decision import UserChange, decide_conflicts
from pyengine._workflows.conflicts.identity import Identity
from pyengine._workflows.conflicts.links import Link, Relation
from pyengine._workflows.planning.preparing.state_client import StateClient
from pyengine._workflows.policies.checking import stored_policies
from pyengine.settings import load
from tests.support import releases
from tests.support.documents import lock_info, resource, state
from tests.support.equality import canonical
from tests.support.monorepo import Monorepo
from tests.support.releases import (
    FORMAT_1,
    FORMAT_2,
    RELEASES,
    Checkout,
    lost_fields,
    record,
)
from tests.support.service import running_server, serving
from tests.support.terraform import Folders, Terraform, programs

pytestmark = pytest.mark.slow

KL = (str(Path(sys.executable).with_name("kl")),)


@pytest.fixture(scope="module")
def checkouts(tmp_path_factory):
    return {commit: Checkout(commit, tmp_path_factory.mktemp(commit)) for commit in RELEASES}


@pytest.mark.parametrize("commit", releases.as_params())
def test_an_old_kl_works_with_this_server(
    newest_cluster, old_database, checkouts, commit, tmp_path
):
    releases.write_inputs(tmp_path)
    # The kl of format 1 needed a database URL for refreshes.
    without_server = ("kld", "kl refresh", "kl provider") if commit == FORMAT_1 else "kld"
    with newest_cluster.clone(old_database(newest_cluster, commit)) as database:
        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            url = server.backend("prod").address
            for line, old in record(commit)["commands"]:
                if not line.startswith(without_server):
                    new = json.loads(checkouts[commit].run(line, tmp_path, KL_STATE_URL=url))
                    assert lost_fields(old, new) == [], line


def test_a_plan_saved_before_the_upgrade_applies_after_it(newest_cluster, checkouts, tmp_path):
    terraform = Folders(tmp_path, next(iter(programs().values())))()
    old_kl, new_kl = (replace(terraform, program=kl) for kl in (checkouts[FORMAT_2].kl, KL))
    for name in "abcd":
        terraform.write(f'resource "terraform_data" "{name}" {{}}\n', f"{name}.tf")
    with newest_cluster.empty_database() as database:
        url = {"KL_DATABASE_URL": database.conninfo("postgres")}
        checkouts[FORMAT_2].run("kld migrate", tmp_path, **url)
        with checkouts[FORMAT_2].serving(database) as server:
            terraform.point_at(f"{server}/v1/states/app")
            terraform("init")
            old_kl("plan", "-f", "a.tf", "-out=a.plan")
            old_kl("plan", "-f", "b.tf", "-out=b.plan")
        with serving("--listen", server.removeprefix("http://"), **url):
            assert "terraform_data.a will be created" in new_kl("show", "a.plan")
            new_kl("apply", "a.plan")
            assert terraform("state", "list").split() == ["terraform_data.a"]
            old_kl("apply", "b.plan")
            old_kl("apply", "-f", "c.tf", "-auto-approve")
            old_kl("plan", "-out=all.plan")
            new_kl("apply", "all.plan")
            assert terraform("state", "list").split() == [f"terraform_data.{n}" for n in "abcd"]


@pytest.mark.costly
def test_a_review_with_values_across_the_upgrade(newest_cluster, checkouts, tmp_path):
    old = checkouts["a753d16"]  # the last release without kl.review_keys
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    old_kl, new_kl = (replace(terraform, program=(*kl, "-chdir=repository")) for kl in (old.kl, KL))
    plan = ("plan", "-recursive", "-values", "-out")
    with newest_cluster.empty_database() as database:
        url = {"KL_DATABASE_URL": database.conninfo("postgres")}
        old.run("kld migrate", tmp_path, **url)
        with old.serving(database) as server:
            Monorepo(terraform, server, "s").root("app", 'R "a" { input = 1 }')
            old_kl(*plan, "old.json")
            assert "server_too_old" in new_kl.attempt(*plan, "new.json").err
            assert not list(tmp_path.rglob("new.json"))
        with serving("--listen", server.removeprefix("http://"), **url):
            new_kl(*plan, "new.json")
            assert "newer release" in old_kl.attempt("apply", "-recursive", "new.json").err
            assert "1 root: 1 applied" in new_kl("apply", "-recursive", "old.json")


def test_an_environment_in_its_own_database_upgrades(
    newest_cluster, old_database, checkouts, tmp_path
):
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_2)) as main,
        newest_cluster.empty_database() as other,
    ):
        newest_cluster.execute(f"grant create on database {main.name} to kl_owner")
        with main.connect() as conn:
            conn.execute("select kl.force_unlock('locked'), kl.force_unlock('unwritten')")
        place = (
            f"kld environment place default/default --database-url '{other.conninfo('postgres')}'"
        )
        checkouts[FORMAT_2].run(place, tmp_path, KL_DATABASE_URL=main.conninfo("postgres"))
        assert asyncio.run(install.migrate(main.conninfo("postgres"))).warnings == ()
        with running_server(main) as server:
            for name, number, document in record(FORMAT_2)["documents"]:
                assert canonical(server.backend(name).get(f"v{number}").text) == canonical(document)
            assert server.rows("select count(*) from kl.drift_findings") == [(7,)]
            (drift,) = server.client.get("/v1/admin/drift?name=widgets").json()
            assert drift["address"] == "widget_thing.w"


def test_a_server_of_format_1_gives_no_wrong_result(newest_cluster, old_database, checkouts, kl):
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_1)) as database,
        checkouts[FORMAT_1].serving(database) as server,
    ):
        url = f"{server}/v1/states/prod"
        for line in (
            "state pull -version v1",
            "state pull -slice a",
            "state push state.json",
            "list",
        ):
            assert kl(*line.split(), "-state-url", url).code == "server_too_old", line

        asyncio.run(install.migrate(database.conninfo("postgres")))
        # Terraform would take 404 for an empty state.
        for method, body in (
            ("GET", None),
            ("POST", state(9)),
            ("LOCK", lock_info("late")),
            ("DELETE", None),
        ):
            assert httpx.request(method, url, json=body, timeout=60).status_code >= 500, method


def test_an_old_server_has_no_policies(invocation, newest_cluster, old_database, checkouts, kl):
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_2)) as database,
        checkouts[FORMAT_2].serving(database) as server,
    ):
        assert stored_policies(invocation, load({"state_url": server})) == []
        assert "kl: server_too_old" in kl("check", "-state-url", server).err


def test_an_old_server_ends_no_conflict(invocation, newest_cluster, old_database, checkouts):
    user = Link(Relation.USES, "queue.a", "app", "worker.a", "queue")
    queue = Identity.of("queue.a", {"id": "jobs"})
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_2)) as database,
        checkouts[FORMAT_2].serving(database) as server,
    ):
        client = StateClient(invocation, load({"state_url": f"{server}/v1/states/prod"}))
        decide = partial(decide_conflicts, client.call, "", users=[user], destroyed=[queue])
        # There is nothing to decide, so no request fails.
        assert decide(changes=[UserChange("app", "worker.other", "delete")]) == [user]

        kept, notice = decide(changes=[UserChange("app", "worker.a", "delete")])
        assert kept == user
        assert "upgrade kld" in notice.address
        assert not notice.stops_apply

        _, refusal = decide(imported=[("app", queue)])
        assert refusal.stops_apply


@pytest.mark.costly
def test_a_review_needs_a_server_that_binds_masked_values(newest_cluster, checkouts, tmp_path):
    old = checkouts["1139e41"]  # the last release that leaves them free
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    old_kl, new_kl = (replace(terraform, program=(*kl, "-chdir=repository")) for kl in (old.kl, KL))
    plan = ("plan", "-recursive", "-values", "-var=pin=1", "-out")
    app = 'variable "pin" {}\nR "a" { input = sensitive(var.pin) }'
    with newest_cluster.empty_database() as database:
        url = {"KL_DATABASE_URL": database.conninfo("postgres")}
        old.run("kld migrate", tmp_path, **url)
        with old.serving(database) as server:
            Monorepo(terraform, server, "s").root("app", app)
            old_kl(*plan, "old.json")
            refused = new_kl.attempt(*plan, "new.json")
            assert "cannot bind masked values" in refused.out + refused.err
        with serving("--listen", server.removeprefix("http://"), **url):
            old_kl(*plan, "mixed.json")
            new_kl(*plan, "new.json")
            assert "newer release" in old_kl.attempt("apply", "-recursive", "new.json").err
            assert "stopped" in new_kl.attempt("apply", "-recursive", "-var=pin=2", "new.json").out
            assert "1 applied" in new_kl("apply", "-recursive", "-var=pin=2", "old.json")


@pytest.mark.costly
def test_an_older_review_with_a_loop_applies_as_before(service, checkouts, tmp_path):
    old = checkouts["a4c855e"]  # the last release that binds all that a loop mentions
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    old_kl, new_kl = (replace(terraform, program=(*kl, "-chdir=repository")) for kl in (old.kl, KL))
    app = """variable "job" {}
        locals { runs = [{ tag = "v1", job = var.job }] }
        R "queue" {}
        R "a" { input = jsonencode([T.queue.id, [for run in local.runs : run.tag]]) }"""
    Monorepo(terraform, service.url, "older-review").root("app", app)
    old_kl("plan", "-recursive", "-values", "-var=job=1", "-out", "old.json")
    assert "ones: var.job;" in new_kl.attempt("apply", "-recursive", "-var=job=2", "old.json").out
    assert "1 applied" in new_kl("apply", "-recursive", "-var=job=1", "old.json")


@pytest.mark.costly
def test_a_repair_in_a_slice_warns_of_an_old_server(newest_cluster, old_database, checkouts, kl):
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_2)) as database,
        checkouts[FORMAT_2].serving(database) as server,
    ):
        address = f"{server}/v1/states/sliced"
        httpx.post(address, json=state(1, resource("a")), timeout=60).raise_for_status()
        url = f"-state-url={address}?slice=net"
        assert kl("slice", "create", "-name=net", "terraform_data.a", url).exit_code == 0
        moved = kl("state", "mv", "terraform_data.a", "terraform_data.b", url)
        assert moved.exit_code == 0, moved.err
        assert "too old to keep objects in their slice" in moved.err
        deleted = kl("slice", "delete", "net", url)
        assert deleted.exit_code == 0, deleted.err
        assert "could not list the objects" in deleted.err
