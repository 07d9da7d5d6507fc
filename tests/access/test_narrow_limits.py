"""A limit covers what it seems to cover, and does not blind a guard."""

import uuid

import pytest

from tests.support.modules.terraform import Terraform, programs
from tests.support.states.documents import remote_state, resource, state
from tests.support.teams.monorepo import Monorepo


@pytest.mark.costly
@pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH")
def test_a_hidden_reader_stops_the_destruction_of_a_root(guarded, tmp_path):
    team = uuid.uuid4().hex
    terraform = Terraform(tmp_path.resolve(), programs()["terraform"])
    repository = Monorepo(terraform, guarded.server.url, team)
    token = guarded.token("state:read", "state:write", state_prefix=f"{team}/")
    login = {"TF_HTTP_USERNAME": "x", "TF_HTTP_PASSWORD": token}
    repository.root("net", 'R "a" {}')
    repository.apply(**login)
    reader = guarded.server.backend(f"takeover/{team}")
    reader.post(state(1, remote_state(f"{team}/net"), resource())).raise_for_status()

    stopped = repository.kl("apply -recursive -destroy -auto-approve", 1, **login)
    assert "read by a state that this token may not view" in stopped.table["net"][1]
    assert "takeover" not in stopped.out + stopped.err

    reader.post(state(2, resource())).raise_for_status()
    done = repository.kl("apply -recursive -destroy -auto-approve", **login)
    assert done.results == {"net": "applied"}


@pytest.mark.slow
@pytest.mark.costly
@pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH")
def test_a_hidden_reader_may_be_a_root_of_the_same_run(guarded, tmp_path):
    team = uuid.uuid4().hex
    terraform = Terraform(tmp_path.resolve(), programs()["terraform"])
    repository = Monorepo(terraform, guarded.server.url, team)
    repository.root("net", 'R "a" {}')
    repository.root("web", 'READ(net)\nR "a" {}')
    for name, prefix in (("net", f"{team}/net"), ("web", f"{team}/")):
        token = guarded.token("state:read", "state:write", state_prefix=prefix)
        login = f'username = "x"\npassword = "{token}"\n'
        repository.edit(f"{name}/backend.tf", "unlock_address", f"{login}unlock_address")
    repository.edit("web/main.tf", "config = {", f"config = {{\n{login}")
    repository.apply()

    planned = repository.kl("plan -recursive -destroy")
    assert "may not view, unless this run destroys that state first" in planned.out + planned.err
    done = repository.kl("apply -recursive -destroy -auto-approve")
    assert done.results == {"web": "applied", "net": "applied"}


@pytest.mark.variant
def test_kl_delete_warns_of_a_hidden_reader(guarded, kl, monkeypatch):
    own = guarded.server.backend("deleting/net")
    own.post(state(1))
    guarded.server.backend().post(state(1, remote_state(own.name), resource()))
    monkeypatch.setenv("KL_STATE_URL", own.address)
    monkeypatch.setenv("KL_TOKEN", guarded.token("admin", state_prefix="deleting/"))
    assert "a state that you may not view reads the outputs" in kl("delete", own.name).err


def test_the_limit_of_a_group_covers_its_members(guarded):
    server, name = guarded.server, uuid.uuid4().hex
    server.call("create_workspace", name="groups")
    for environment in "abc":
        prefix = server.call("create_environment", workspace="groups", name=environment)
        server.backend(f"{prefix}/{name}/{environment}").post(state(1)).raise_for_status()
    conn = server.superuser

    def add_role(role, groups, limit=None):
        conn.execute(f'create role "{role}" in role {groups}')
        if limit:
            conn.execute("select kl.limit_analyst(%s, %s)", (role, [f"groups/{limit}"]))

    def seen_by_member(groups, limit=None):
        with conn.transaction(force_rollback=True):
            add_role("A member", groups, limit)
            return seen_by("A member")

    def seen_by(role):
        with conn.transaction(force_rollback=True):
            conn.execute(f'set local session authorization "{role}"')
            query = "select right(state_name, 1) from kl.states where state_name ^@ %s order by 1"
            return "".join(letter for (letter,) in conn.execute(query, (name,)))

    with conn.transaction(force_rollback=True):
        add_role("group_a", "kl_analyst", "a")
        add_role("group_b", "kl_analyst", "b")
        add_role("unlimited", "kl_analyst")
        add_role("inside_a", "group_a")
        add_role("c_inside_a", "group_a", "c")
        assert seen_by_member("unlimited") == "abc"
        assert seen_by_member("group_a, unlimited") == "a"
        assert seen_by_member("group_a, group_b") == "ab"
        assert seen_by_member("group_a", "c") == "c"
        assert seen_by_member("inside_a") == "a"
        assert seen_by_member("c_inside_a") == "c"

        conn.execute("select kl.limit_analyst('kl_analyst', '{groups/b}')")
        assert seen_by_member("unlimited") == "b"
        assert seen_by_member("group_a") == "a"
        assert seen_by_member("group_a, unlimited") == "ab"
        assert seen_by("kl_query") == "abc"
