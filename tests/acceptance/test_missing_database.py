"""A database that is down or not connected never counts as an empty one."""

import asyncio
from dataclasses import dataclass

import msgspec
import pytest

from pyengine import install
from pyengine.errors import KilolockError
from pyengine.install import tree
from tests.support.modules.scoped_plans import kl
from tests.support.servers.clusters import Database
from tests.support.servers.placing import fetch_rows, move_environment, outage
from tests.support.servers.service import Backend, Server, running_server
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow

_OF_ALL_STATES = (
    *("list_states", "list_deleted_states", "list_drift", "list_findings", "last_refreshes"),
    *("list_activity", "stale_states", "list_imports", "count_unmanaged", "list_unmanaged"),
    *("incomplete_notices", "search_resources"),
)
_PAGES = ("", "/activity", "/inventory", "/runs", "/drift", "/outputs", "/versions", "/held")


@dataclass(frozen=True)
class TwoDatabases:
    """A server with the state `near` in its main database, and `far` in the database `away`."""

    server: Server
    away: Database
    near: Backend
    far: Backend

    def post(self, function, **arguments):
        return self.server.client.post(f"/v1/call/{function}", json=arguments)

    def query(self, sql):
        return self.server.client.post("/v1/query", json={"sql": sql})

    def migrate(self, **options):
        return asyncio.run(install.migrate(self.server.database.conninfo("postgres"), **options))

    def releases(self):
        found = []
        for database in (self.server.database, self.away):
            with database.connect("postgres") as conn:
                found += fetch_rows(conn, "select release from kl_internal.deployed_functions")
        return [release for (release,) in found]


@pytest.fixture
def two(newest_cluster):
    with (
        newest_cluster.clone() as main,
        newest_cluster.clone() as away,
        running_server(main) as server,
    ):
        server.call("create_workspace", name="acme")
        prefix = server.call("create_environment", workspace="acme", name="prod")
        near, far = server.backend("near"), server.backend(f"{prefix}/far")
        for backend in (near, far):
            own = resource("a", instance({"id": backend.name}))
            backend.post(state(1, own, lineage=backend.name)).raise_for_status()
        assert "states moved: 1" in move_environment(main, "acme/prod", away)
        yield TwoDatabases(server, away, near, far)


def _answers_of_all_states(two):
    """Return the HTTP status of each list, page and query."""
    responses = {function: two.post(function) for function in _OF_ALL_STATES}
    responses |= {page: two.server.client.get(f"/ui{page}") for page in _PAGES}
    responses["query"] = two.query("select count(*) from inventory")
    return {name: response.status_code for name, response in responses.items()}


def _kl_without_retries(terraform):
    client = kl(terraform)
    client.variables["TF_HTTP_RETRY_MAX"] = "0"
    return client


def _locks_what_it_can(two):
    outcomes = two.server.call("lock_all_manually", reason="why")
    released = two.server.call("release_manual_locks")
    assert [(row["name"], row["outcome"]) for row in outcomes] == [
        ("near", "locked"),
        (None, "failed"),
    ]
    assert [row["outcome"] for row in released] == ["unlocked", "failed"]


@pytest.mark.costly
def test_lists_fail_during_an_outage_and_are_complete_after_it(two):
    with outage(two.away):
        assert len(two.migrate().warnings) == 2
        answers = _answers_of_all_states(two)
        assert answers == dict.fromkeys(answers, 503)
        _locks_what_it_can(two)
        (check,) = [row for row in two.server.call("health_checks") if row["name"] == "places"]
        assert check["status"] == "warning"
    assert two.query("select count(*) from inventory").json()["rows"] == [[2]]


def test_lists_are_refused_until_a_database_is_connected_again(two):
    two.server.superuser.execute("drop extension postgres_fdw cascade")  # as after a restore
    answers = _answers_of_all_states(two)
    assert answers == dict.fromkeys(answers, 409)
    assert "kld environment place acme/prod" in two.far.get().json()["message"]
    _locks_what_it_can(two)
    assert two.near.post(state(2, lineage="near")).is_success


@pytest.mark.costly
def test_commands_for_all_states_cover_both_databases(two):
    outcomes = two.server.call("lock_all_manually", reason="why")
    assert [row["name"] for row in outcomes] == ["near", two.far.name]
    assert two.far.lock(lock_info("run")).status_code == 423
    assert len(two.server.call("release_manual_locks")) == 2

    assert two.server.client.get("/ui").text.count("in another database") == 1
    two.far.delete().raise_for_status()
    assert [row["name"] for row in two.server.call("list_deleted_states")] == [two.far.name]


@pytest.mark.costly
def test_a_permanent_refusal_is_no_outage(two):
    moves = [{"from": "terraform_data.a", "to": "terraform_data.b"}]
    for response in (
        two.query("select from states cross join lateral diff_versions(state)"),
        two.post("move_resources", state="near", to_state=two.far.name, moves=moves),
        two.post("move_resources", state=two.far.name, to_state="near", moves=moves),
    ):
        assert response.status_code == 409
        assert "no call can combine the states of two" in response.json()["message"]


@pytest.mark.costly
def test_an_outage_stops_only_unattended_applies_that_destroy(two, folder):
    terraform = folder(two.server.backend("app"))
    terraform.apply('resource "terraform_data" "a" {}\noutput "o" { value = 1 }')
    client = _kl_without_retries(terraform)
    with outage(two.away):
        terraform.write('resource "terraform_data" "a" { input = 1 }\noutput "o" { value = 2 }')
        assert "cannot list the states that read" in client.attempt("apply", "-auto-approve").err
        terraform("plan", "-detailed-exitcode")

        terraform.write('resource "terraform_data" "a" { triggers_replace = 1 }')
        stopped = client.attempt("apply", "-auto-approve")
        assert stopped.exit_code == 1
        assert "a database cannot be reached" in stopped.err
        assert "1 destroyed" in client.apply(None, "-ignore-other-states")


@pytest.mark.costly
def test_a_recursive_apply_goes_on_during_an_outage(two, folder):
    terraform = folder()
    address = two.server.backend("app").address
    backend = "\n".join(f'{kind}address = "{address}"' for kind in ("", "lock_", "unlock_"))
    terraform.write(f'terraform {{\nbackend "http" {{\n{backend}\n}}\n}}', "backend.tf")
    terraform.write('resource "terraform_data" "a" {}\noutput "o" { value = 1 }')
    client = _kl_without_retries(terraform)
    client.apply(None, "-recursive")
    with outage(two.away):
        terraform.write('resource "terraform_data" "a" { input = 1 }\noutput "o" { value = 2 }')
        done = client.attempt("apply", "-recursive", "-auto-approve")
        assert done.exit_code == 0, done

        terraform.write('output "o" { value = 2 }')
        done = client.attempt("apply", "-recursive", "-auto-approve")
        assert done.exit_code == 1, done
        assert "a database cannot be reached" in done.out + done.err


@pytest.mark.costly
def test_the_search_for_a_slice_reports_an_outage(two):
    two.near.slice("part", "terraform_data.a")
    arguments = {"state": "near", "addresses": ["terraform_data.a"], "slice": "part"}
    assert two.server.call("hidden_object_users", **arguments) == []
    with outage(two.away):
        (row,) = two.server.call("hidden_object_users", **arguments)
    assert row["relation"] == "unknown"


@pytest.mark.costly
def test_a_migration_brings_no_state_of_the_other_database(two):
    lock = lock_info("switch", "migration destination state")
    for source, target in ((two.near, two.far), (two.far, two.near)):
        own = resource("b", instance({"id": target.name}))
        target.post(state(2, own, lineage=target.name)).raise_for_status()
        target.lock(lock).raise_for_status()
        refused = target.post(source.get().json(), "switch")
        assert refused.status_code == 409
        assert "-reconfigure" in refused.json()["message"]


def _next_release():
    """Return this release's SQL as that of a later release."""
    sql = tree.load()
    functions = sql.functions | {tree.GRANTS: f"{sql.functions[tree.GRANTS]}\n-- changed\n"}
    return msgspec.structs.replace(sql, functions=functions, release=[99, 0, 0])


@pytest.mark.costly
@pytest.mark.parametrize("blocked", ["main", "other"])
def test_a_blocked_upgrade_changes_no_database(two, blocked):
    before = two.releases()
    database = two.server.database if blocked == "main" else two.away
    with database.connect("postgres", autocommit=False) as analyst:
        analyst.execute("select from kl.error_codes")
        with pytest.raises(KilolockError, match=r"Nothing was changed\. Blocked by") as error:
            two.migrate(sql=_next_release(), wait_seconds=0, lock_timeout_ms=200)
    assert (two.away.name in error.value.message) == (blocked == "other")
    assert two.releases() == before

    assert two.migrate(sql=_next_release()).warnings == ()
    assert two.releases() == [[99, 0, 0], [99, 0, 0]]


@pytest.mark.costly
def test_an_upgrade_that_fails_halfway_names_the_upgraded_databases(two):
    two.server.superuser.execute("""
        create function public.fail() returns trigger language plpgsql
            as $$ begin raise disk_full; end $$;
        create constraint trigger at_commit after update on kl_internal.deployed_functions
            initially deferred for each row execute function public.fail()
    """)
    upgraded = rf"Upgraded: \S+/{two.away.name}\. Not upgraded: the main database"
    with pytest.raises(KilolockError, match=upgraded):
        two.migrate(sql=_next_release())
    assert two.releases() == [tree.load().release, [99, 0, 0]]


@pytest.mark.costly
def test_commands_for_one_state_work_during_an_outage(two, folder):
    terraform = folder(two.server.backend("app"))
    terraform.apply('resource "terraform_data" "a" {}\noutput "o" { value = 1 }')
    terraform.apply('resource "terraform_data" "a" { input = 1 }\noutput "o" { value = 1 }')
    client = _kl_without_retries(terraform)
    commands = """
        status; history; diff; output; graph; drift app; verify app; tag list; slice list;
        state list; state show terraform_data.a; state pull; refresh; plan -changed;
        plan -target terraform_data.a; apply -changed -auto-approve; check;
        state mv terraform_data.a terraform_data.b; rollback -to 2; state rm terraform_data.a;
        delete app -yes; undelete app
    """
    with outage(two.away):
        results = {words.strip(): client.attempt(*words.split()) for words in commands.split(";")}
    assert {words: done.err for words, done in results.items() if done.exit_code} == {}


@pytest.mark.costly
def test_a_policy_check_and_a_deletion_say_what_they_could_not_see(two, folder):
    terraform = folder(two.near)
    terraform.write("select state_name, address from inventory where false", "none.sql")
    client = _kl_without_retries(terraform)
    with outage(two.away):
        checked = client.attempt("check", "-policy", "none.sql")
        assert "a database cannot be reached" in checked.out + checked.err
        assert "could not list the states that depend" in client.attempt("delete", "near").err
