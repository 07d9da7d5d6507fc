"""The guard against reverts works with a token for only one slice."""

import uuid

import pytest

from tests.support.modules.scoped_plans import is_native
from tests.support.modules.terraform import Folders, programs
from tests.support.states.applied_state import COMMIT, A
from tests.support.states.documents import instance, resource, state
from tests.support.teams.branches import APPLY, STOP, WARNING, Team

SHOP = """
-- web.tf --
R "web" { input = "old-web" }
-- db.tf --
R "db" { input = "old-db" }
"""
PULL = "git pull -q --no-rebase --no-edit origin main"
SOURCE = {"branch": "ann", "uncommitted": ["a hash"], "files": ["a file"], "is_complete": True}


@pytest.fixture
def backend(guarded):
    backend = guarded.server.backend()
    backend.post(state(1)).raise_for_status()
    backend.slice("team", A)
    return backend


@pytest.fixture
def token_for(guarded):
    def create(**limits):
        return guarded.token("state:read", "state:write", name=str(uuid.uuid4()), **limits)

    return create


@pytest.fixture
def team_of(backend, token_for, tmp_path):
    """Return the clones of a slice's root module. All of them use a token for that slice."""
    folders = Folders(tmp_path, next(iter(programs().values())))

    def create(slice_name):
        token = token_for(slice=slice_name)

        def folder():
            terraform = folders()
            terraform.variables.update(TF_HTTP_USERNAME="kl", TF_HTTP_PASSWORD=token)
            return terraform

        return Team(folder, backend.slice(slice_name), SHOP)

    return create


@pytest.fixture
def call_as_team(guarded, token_for):
    token = token_for(slice="team")

    def call(function, **arguments):
        return guarded.request(token, "POST", f"/v1/call/{function}", json=arguments)

    return call


def finished_run(backend, slice_name, size, name="a"):
    """Record an apply of uncommitted edits, and return its ID. The size None removes the object."""
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    backend.server.call(
        "begin_scoped_apply", **run, lane="full-trunk-fallback", slice=slice_name, actor="ann",
        git_commit=COMMIT, objects=[{"address": f"terraform_data.{name}"}], source=SOURCE,
    )  # fmt: skip
    client = backend.slice(slice_name)
    document = client.get().json()
    resources = [resource(name, instance({"size": size}))] if size else []
    document |= {"serial": document["serial"] + 1, "resources": resources}
    client.post(document).raise_for_status()
    backend.server.call("finish_scoped_apply", **run, status="committed")
    return run["apply_id"]


@pytest.mark.parametrize(("slice_name", "is_own"), [("team", True), ("", False)])
def test_it_reads_only_the_finished_runs_of_its_slice(backend, call_as_team, slice_name, is_own):
    if not is_own:  # the runs predate the slice
        backend.server.call("delete_slice", state=backend.name, slice="team")
    first, last = (finished_run(backend, slice_name, size) for size in (1, 2))
    if not is_own:
        backend.slice("team", A)
    place = {"state": backend.name, "slice": "team"}

    (run,) = call_as_team("last_runs", **place, objects=[{"address": A}], actor="bob").json()
    assert run["run_id"] == last
    assert ("uncommitted" in run["source"]) == is_own
    later = call_as_team("later_runs", **place, runs=[first]).json()
    assert [each["run_id"] for each in later] == ([last] if is_own else [])
    status = call_as_team("apply_run_status", apply_id=last)
    assert status.status_code == (200 if is_own else 403)


@pytest.mark.variant
@pytest.mark.parametrize(("slice_name", "is_found"), [("team", True), ("rest", False)])
def test_it_finds_only_the_removals_of_its_slice(backend, call_as_team, slice_name, is_found):
    objects = [{"address": "terraform_data.claimed"}]
    finished_run(backend, slice_name, 1, "claimed")
    finished_run(backend, slice_name, None, "claimed")
    runs = call_as_team("last_runs", state=backend.name, slice="team", objects=objects, actor="bob")
    assert len(runs.json()) == int(is_found)


@pytest.mark.variant
def test_a_finished_run_gets_no_later_write(backend):
    run = finished_run(backend, "team", 1)
    client = backend.slice("team")
    document = client.get().json()
    client.post(document | {"serial": 99, "resources": []}).raise_for_status()
    assert backend.server.call("apply_run_status", apply_id=run)["committed_serial"] == 2
    (listed,) = backend.server.call("unfinished_runs", states=[backend.name], slices=["team"])
    assert listed["runs"] == []


@pytest.mark.costly
def test_uncommitted_edits_are_missing_only_for_others(team_of):
    team = team_of("team")
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.edit("web.tf", "old-web", "draft")
    alice.kl(APPLY)
    alice.edit("web.tf", "draft", "alice-web")
    assert "warning" not in alice.kl(APPLY)
    bob.commit("db.tf", "old-db", "bob-db")
    assert STOP in bob.kl(APPLY, 1)
    assert team.has("alice-web")

    alice.shell("commit later")
    team.merge(alice, squash=True)
    bob.shell(PULL)
    bob.edit("web.tf", "alice-web", "bob-web")
    assert "warning" not in bob.kl(APPLY)


@pytest.mark.costly
def test_an_outdated_checkout_stops_unless_reverts_are_allowed(team_of):
    team = team_of("team")
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    assert STOP in bob.kl(APPLY, 1)
    assert WARNING in bob.kl("plan -changed -out=saved")
    assert STOP in bob.kl("apply saved", 1)
    assert team.has("alice-web")
    assert WARNING in bob.kl(f"{APPLY} -allow-reverts")
    assert team.has("old-web")


@pytest.mark.costly
def test_a_removal_is_protected_after_its_block_has_left_the_slice(team_of):
    team = team_of("team")
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("web.tf", 'R "web" { input = "old-web" }', "")
    alice.kl(f"{APPLY} -allow-removed")
    bob.commit("db.tf", "old-db", "bob-db")
    assert STOP in bob.kl(APPLY, 1)
    assert not team.has("old-web")

    team.merge(alice, squash=True)
    bob.shell(PULL)
    bob.commit("web.tf", "", 'R "web" { input = "bob-web" }')
    assert "warning" not in bob.kl(APPLY)


@pytest.mark.costly
def test_it_stops_at_a_run_on_a_temporary_slice(team_of, token_for):
    team = team_of("rest")
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.terraform.variables["TF_HTTP_PASSWORD"] = token_for()
    alice.edit("web.tf", "old-web", "alice-web")
    assert is_native(alice.kl("apply -f web.tf -auto-approve"))
    assert STOP in bob.kl(APPLY, 1)
    assert team.has("alice-web")


@pytest.mark.costly
def test_a_draft_counts_as_merged_with_a_later_run_of_its_branch(team_of):
    team = team_of("team")
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.edit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    alice.commit("web.tf", "", 'R "second" {}')
    alice.kl(APPLY)
    team.merge(alice, squash=True)
    bob.shell(PULL)
    bob.edit("web.tf", "alice-web", "bob-web")
    assert "warning" not in bob.kl("plan -f web.tf")
    assert "warning" not in bob.kl(APPLY)
