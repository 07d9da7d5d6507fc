"""The real kl and kld of earlier releases, taken from the git history, beside the current ones."""

import asyncio
import os
from contextlib import ExitStack
from dataclasses import replace
from importlib.metadata import version

import pytest

from pyengine import install
from tests.support.modules.scoped_plans import kl as kl_in
from tests.support.modules.terraform import Folders, Terraform, programs
from tests.support.network.gateway import running_gateway
from tests.support.processes.waiting import wait_for
from tests.support.project.releases import FORMAT_1, FORMAT_2, LATEST, Checkout, record
from tests.support.servers.service import running_server, serving
from tests.support.states.equality import canonical
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.slow

# The last commit of 0.16, an earlier minor release than this one.
EARLIER = "9cb378a"
REFUSAL = f"has release 0.16.1, and kl has {version('kilolock')}; upgrade kld"
WITHOUT_ARGUMENT = """
create function kl.parent_arguments() returns boolean return false;
comment on function kl.parent_arguments() is 'Return false.\nTags: private.'
"""
WAITING = """
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "touch HERE/begun; cat HERE/go" }
}
"""


@pytest.fixture(scope="module")
def earlier(tmp_path_factory):
    return Checkout(EARLIER, tmp_path_factory.mktemp("earlier"))


@pytest.fixture
def earlier_database(newest_cluster, old_database):
    with newest_cluster.clone(old_database(newest_cluster, EARLIER)) as database:
        yield database


@pytest.fixture
def root(tmp_path_factory):
    return Folders(tmp_path_factory.mktemp("root"), next(iter(programs().values())))()


@pytest.mark.variant
def test_kl_refuses_an_earlier_server(earlier, earlier_database, root):
    with earlier.serving(earlier_database) as server:
        root.use(f"{server}/v1/states/app")
        root.write('resource "terraform_data" "a" {}')
        for words in ("plan", "apply -auto-approve", "delete prod -yes"):
            done = kl_in(root).attempt(*words.split())
            assert done.exit_code == 1, words
            assert f"server_too_old: the server {REFUSAL}" in done.err, words
    with earlier_database.connect() as conn:
        names = [name for (name,) in conn.execute("select name from kl.list_states()")]
    assert "prod" in names
    assert "app" not in names


@pytest.mark.variant
def test_kl_refuses_an_earlier_database(earlier_database, kl, monkeypatch):
    monkeypatch.setenv("KL_DATABASE_URL", earlier_database.conninfo())
    for words in ("list", "state pull prod", "delete prod -yes"):
        assert f"the database {REFUSAL} and run kld migrate" in kl(*words.split()).err, words


def test_kl_refuses_a_server_of_format_1(newest_cluster, old_database, kl, tmp_path_factory):
    release = Checkout(FORMAT_1, tmp_path_factory.mktemp("first"))
    with (
        newest_cluster.clone(old_database(newest_cluster, FORMAT_1)) as database,
        release.serving(database) as server,
    ):
        assert kl("state", "pull", "prod", "-state-url", server).code == "server_too_old"


def test_a_plan_of_many_roots_refuses_an_earlier_server(earlier, earlier_database, tmp_path):
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    with earlier.serving(earlier_database) as server:
        repository = Monorepo(terraform, server, "many")
        repository.root("app", 'R "a" {}')
        done = repository.client().attempt("plan", "-recursive", "-out=../review.json")
    assert done.exit_code == 1
    assert f"server_too_old: the server {REFUSAL}" in done.err


def test_the_jobs_of_many_roots_do_not_ask_for_the_release(service, tmp_path):
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    with running_gateway(service.url) as front:
        repository = Monorepo(terraform, front.url, service.backend().name)
        for name in ("one", "two"):
            repository.root(name, 'R "a" {}')
        repository.plan("-lock=false")
    assert len(front.release_requests) == 1


@pytest.mark.parametrize(
    ("change", "problem"),
    [("", 'unknown function "parent_arguments"'), (WITHOUT_ARGUMENT, 'unknown argument "types"')],
)
def test_an_earlier_kl_applies_nothing_if_a_guard_is_gone(
    newest_cluster, earlier, root, change, problem
):
    with newest_cluster.clone() as database, running_server(database) as server:
        backend = server.backend("app")
        root.use(backend.address)
        root.apply('resource "terraform_data" "a" { input = 1 }')
        root.write('resource "terraform_data" "a" { input = 2 }')
        with database.connect("postgres") as conn:
            conn.execute(change)
        old_kl = replace(kl_in(root), program=earlier.kl)
        done = old_kl.attempt("apply", "-f", "main.tf", "-auto-approve")
        assert (done.exit_code, backend.versions()) == (1, 1)
    assert problem in done.err
    assert "upgrade kl to the server's release" in done.err


@pytest.mark.parametrize("client", ["terraform", "kl"])
def test_an_apply_that_runs_across_an_upgrade_saves(
    newest_cluster, old_database, root, tmp_path, client
):
    release = Checkout(LATEST, tmp_path)
    root.write(WAITING.replace("HERE", str(tmp_path)))
    os.mkfifo(tmp_path / "go")
    with (
        newest_cluster.clone(old_database(newest_cluster, LATEST)) as database,
        ExitStack() as rest,
    ):
        with release.serving(database) as server:
            root.use(f"{server}/v1/states/app")
            words = ["apply", "-auto-approve"]
            program = root
            if client == "kl":
                program = replace(kl_in(root), program=release.kl)
                words += ["-f", "main.tf"]
            running = rest.enter_context(program.running(*words))
            wait_for((tmp_path / "begun").exists)

        asyncio.run(install.migrate(database.conninfo("postgres")))
        listen = ("--listen", server.removeprefix("http://"))
        rest.enter_context(serving(*listen, KL_DATABASE_URL=database.conninfo()))
        (tmp_path / "go").write_text("")
        done = running.finish()
        assert done.exit_code == 0, done.out
        assert "No changes" in root("plan")  # which also needs the lock


def test_a_review_of_an_earlier_release_is_planned_again(service, earlier, tmp_path):
    terraform = Terraform(tmp_path / "work", next(iter(programs().values())))
    repository = Monorepo(terraform, service.url, service.backend().name)
    repository.root("app", 'R "a" {}')
    old_kl = replace(terraform, program=(*earlier.kl, f"-chdir={repository.top}"))
    old_kl("plan", "-recursive", "-out=../old.json")
    refused = repository.client().attempt("apply", "-recursive", "../old.json")
    assert refused.exit_code == 1
    assert "is from another release of kl; plan again" in refused.err

    repository.plan("-out=../new.json")
    assert "newer release" in old_kl.attempt("apply", "-recursive", "../new.json").err


def test_an_environment_in_its_own_database_upgrades(newest_cluster, old_database, tmp_path):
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
        Checkout(FORMAT_2, tmp_path).run(place, tmp_path, KL_DATABASE_URL=main.conninfo("postgres"))
        assert asyncio.run(install.migrate(main.conninfo("postgres"))).warnings == ()
        with running_server(main) as server:
            for name, number, document in record(FORMAT_2)["documents"]:
                assert canonical(server.backend(name).get(f"v{number}").text) == canonical(document)
            (drift,) = server.call("list_drift", state="widgets")
            assert drift["address"] == "widget_thing.w"
