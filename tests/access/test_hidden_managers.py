"""A team's apply stops at an object that a hidden state also manages, and learns no names."""

import json
import uuid

import pytest

from tests.support.modules.terraform import Terraform, programs
from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.variant

JOBS = "terraform_data.jobs"
needs_terraform = pytest.mark.skipif(
    "terraform" not in programs(), reason="terraform is not on PATH"
)


class Teams:
    """The team's own state and a hidden one manage the same queue."""

    def __init__(self, guarded, hidden_prefix=""):
        self.guarded = guarded
        self.name, self.id = uuid.uuid4().hex, str(uuid.uuid4())
        self.own = guarded.server.backend(f"{self.name}/shop")
        self.own.post(state(1, self.queue("jobs"), resource("other"))).raise_for_status()
        self.hidden = guarded.server.backend(f"{hidden_prefix}payroll/{self.name}")
        self.hidden.post(state(1, self.queue("salaries"))).raise_for_status()
        self.token = guarded.token("state:read", "state:write", state_prefix=f"{self.name}/")

    def queue(self, name):
        return resource(name, instance({"id": self.id}))

    def call(self, token=None, **arguments):
        arguments = {"state": self.own.name, "addresses": [JOBS]} | arguments
        path = "/v1/call/hidden_object_users"
        return self.guarded.request(token or self.token, "POST", path, json=arguments)

    def found(self, token=None, **arguments):
        rows = self.call(token, **arguments).raise_for_status().json()
        return [(row["used_address"], row["relation"]) for row in rows if row["used_address"]]

    def leave(self, slice_name=""):
        source, lock = self.hidden.slice(slice_name), lock_info("leaving", "migration source state")
        source.lock(lock).raise_for_status()
        source.unlock(lock).raise_for_status()


@pytest.fixture
def teams(guarded):
    return Teams(guarded)


@pytest.fixture
def alone(newest_cluster):
    """A server that has no states of other tests."""
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {guarded.token('admin', name='root')}"
        yield guarded


def destroying_root(teams, directory, address):
    terraform = Terraform(directory.resolve(), programs()["terraform"])
    repository = Monorepo(terraform, teams.guarded.server.url, teams.name)
    repository.root("shop", "", address)
    return repository


@needs_terraform
@pytest.mark.parametrize("in_slice", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_an_unattended_apply_stops(teams, tmp_path, in_slice):
    backend, token = teams.own, teams.token
    if in_slice:
        backend = backend.slice("jobs", JOBS)
        token = teams.guarded.token("state:read", "state:write", slice="jobs")
    repository = destroying_root(teams, tmp_path, backend.address)
    login = {"TF_HTTP_USERNAME": "x", "TF_HTTP_PASSWORD": token}

    stopped = repository.kl("apply -recursive -auto-approve", 1, **login)
    printed = stopped.out + stopped.err
    assert f"a state hidden from you also manages: {JOBS};" in printed
    assert "payroll" not in printed
    assert "salaries" not in printed
    assert teams.id in teams.own.get().text

    repository.kl("apply -recursive -auto-approve -ignore-other-states", **login)
    assert teams.id not in teams.own.get().text


@pytest.mark.costly
@needs_terraform
def test_a_leftover_of_a_migration_only_warns(alone, tmp_path):
    teams = Teams(alone)
    teams.leave()
    repository = destroying_root(teams, tmp_path, teams.own.address)
    login = {"TF_HTTP_USERNAME": "x", "TF_HTTP_PASSWORD": teams.token}

    done = repository.kl("apply -recursive -auto-approve", **login)
    assert f"also has: {JOBS}; that state was migrated elsewhere" in done.out + done.err
    assert "incomplete" not in done.out + done.err

    teams.own.post(state(9, teams.queue("jobs"))).raise_for_status()
    teams.hidden.post(json.loads(ENCRYPTED)).raise_for_status()
    done = repository.kl("apply -recursive -auto-approve", **login)
    assert "is incomplete: a state hidden from you could not be searched" in done.out + done.err


def test_a_state_that_was_written_after_it_left_is_in_use(teams):
    teams.leave()
    assert teams.found() == [(JOBS, "left_behind")]
    teams.hidden.post(state(2, teams.queue("salaries"), resource("new"))).raise_for_status()
    assert teams.found() == [(JOBS, "manages")]


def test_a_slice_leaves_with_its_own_objects(teams):
    def add(backend, name):
        document = backend.get().json()
        document["serial"] += 1
        document["resources"].append(resource(name))
        backend.post(document).raise_for_status()

    add(teams.hidden, "other")
    pay = teams.hidden.slice("pay", "terraform_data.salaries")
    teams.leave("rest")
    assert teams.found() == [(JOBS, "manages")]

    teams.leave("pay")
    add(teams.hidden.slice("rest"), "of_rest")
    assert teams.found() == [(JOBS, "left_behind")]
    add(pay, "of_pay")
    assert teams.found() == [(JOBS, "manages")]


def test_only_hidden_states_count(teams):
    user = resource("worker", instance({"id": "worker", "queue": teams.id}))
    teams.hidden.post(state(2, user)).raise_for_status()
    visible = teams.guarded.server.backend(f"{teams.name}/copy")
    visible.post(state(1, teams.queue("copy"))).raise_for_status()

    assert teams.found() == [(JOBS, "uses")]
    assert teams.found(teams.guarded.token("state:view")) == []
    assert teams.call(state=teams.hidden.name).status_code == 403


def test_a_slice_learns_nothing_of_other_slices(teams):
    teams.own.slice("other", "terraform_data.other")
    token = teams.guarded.token("state:read", slice="other")
    assert teams.found(token, slice="other") == []
    assert teams.call(token, slice="rest").status_code == 403
    assert teams.call(token).status_code == 403


def test_the_wider_grant_ends_with_the_call(teams):
    conn = teams.guarded.server.kl_server
    with conn.transaction():
        conn.execute("select set_config('kl.token', %s, true)", (teams.token,))
        conn.execute("select kl.hidden_object_users(%s, %s)", (teams.own.name, [JOBS]))
        assert conn.execute("select state_name from kl.states").fetchall() == [(teams.own.name,)]


@pytest.mark.costly
def test_a_hidden_state_in_another_database(alone, newest_cluster):
    alone.server.call("create_environment", workspace="default", name="far")
    prefix = alone.server.call("state_prefix", environment="default/far")
    teams = Teams(alone, prefix)
    teams.hidden.slice("jobs", "terraform_data.unused")
    with newest_cluster.empty_database() as other:
        move_environment(alone.server.database, "default/far", other)
        assert alone.server.rows("select count(*) from kl_internal.states") == [(1,)]
        assert teams.found() == [(JOBS, "manages")]
        teams.own.slice("jobs", JOBS)
        of_slice = alone.token("state:read", slice="jobs")
        assert teams.found(of_slice, slice="jobs") == [(JOBS, "manages")]
        teams.leave()
        assert teams.found() == [(JOBS, "left_behind")]


@pytest.mark.costly
@needs_terraform
def test_a_slice_in_another_database_stops_only_at_a_shared_object(alone, newest_cluster, tmp_path):
    alone.server.call("create_environment", workspace="default", name="far")
    teams = Teams(alone, alone.server.call("state_prefix", environment="default/far"))
    shared = "terraform_data.salaries"
    teams.hidden.post(state(2, teams.queue("salaries"), resource("own"))).raise_for_status()
    token = alone.token("state:read", "state:write", slice="pay")
    pay = teams.hidden.slice("pay", "terraform_data.own")
    repository = destroying_root(teams, tmp_path, pay.address)
    login = {"TF_HTTP_USERNAME": "x", "TF_HTTP_PASSWORD": token}
    search = {"state": teams.hidden.name, "addresses": [shared]}

    with newest_cluster.empty_database() as other:
        move_environment(alone.server.database, "default/far", other)
        assert teams.found(token, slice="pay", **search) == []  # the object of another slice
        assert teams.call(token, slice="rest", **search).status_code == 403
        unchecked = alone.request(token, "POST", "/v1/call/slice_object_users", json=search)
        assert not unchecked.is_success

        repository.kl("apply -recursive -auto-approve", **login)
        assert pay.get().json()["resources"] == []

        alone.server.call("extend_slice", state=teams.hidden.name, slice="pay", writes=[shared])
        stopped = repository.kl("apply -recursive -auto-approve", 1, **login)
        assert f"a state hidden from you also manages: {shared};" in stopped.out + stopped.err
