"""Applies of different keys of one block run side by side."""

import pytest

from tests.support.teams.branches import APPLY, PAUSE, SKIP, Team

pytestmark = pytest.mark.slow

RECORDS = f"""
R "record" {{
  for_each         = yamldecode(file("records.yml"))
  triggers_replace = each.value
  {PAUSE}
}}
-- records.yml --
a: old-a
b: old-b
"""
SERVICES = f"""
module "service" {{
  source   = "./service"
  for_each = yamldecode(file("records.yml"))
  image    = each.value
}}
-- service/main.tf --
variable "image" {{}}
R "role" {{}}
R "record" {{
  triggers_replace = [var.image, T.role.id]
  {PAUSE}
}}
-- records.yml --
a: old-a
b: old-b
"""
LOCKED = "Error acquiring the state lock"


def two_edits(team):
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("records.yml", "old-a", "alice-a")
    bob.commit("records.yml", "old-b", "bob-b")
    return alice, bob


def written(backend):
    """Return the addresses that the only running apply may write."""
    (lock,) = backend.server.call("state_status", state=backend.name)["locks"]
    slices = backend.server.call("list_slices", state=backend.name)
    return next(each["writes"] for each in slices if each["slice"] == lock["slice"])


@pytest.mark.parametrize(
    ("text", "locked"),
    [
        pytest.param(RECORDS, 'terraform_data.record["a"]', marks=pytest.mark.variant),
        (SERVICES, 'module.service["a"].terraform_data.record'),
    ],
    ids=["block", "module"],
)
def test_a_sibling_applies_meanwhile(folder, backend, text, locked):
    team = Team(folder, backend, text)
    alice, bob = two_edits(team)
    with alice.applying():
        assert written(backend) == [locked]
        bob.kl(APPLY)
    assert team.has("alice-a")
    assert team.has("bob-b")


@pytest.mark.costly
def test_a_siblings_change_leaves_a_saved_plan_valid_but_the_same_keys_does_not(folder, backend):
    team = Team(folder, backend, RECORDS)
    alice, bob = two_edits(team)
    bob.kl("plan -changed -out=first.log")
    bob.kl("plan -changed -out=second.log")
    alice.kl(APPLY)
    bob.kl("apply first.log")
    assert "stale" in bob.kl("apply second.log", 1)
    assert team.has("alice-a")
    assert team.has("bob-b")


@pytest.mark.costly
def test_an_output_keeps_a_siblings_change_from_after_the_plan(folder, backend):
    output = """output "all" {
      value = { for k, v in yamldecode(file("records.yml")) : k => [v, T.record[k].id] }
    }"""
    team = Team(folder, backend, output + RECORDS)
    alice, bob = two_edits(team)
    bob.kl("plan -changed -out=plan.log")
    alice.kl(APPLY)
    assert "output.all (it keeps its stored value" in bob.kl("apply plan.log", 1)
    assert backend.get().json()["outputs"]["all"]["value"]["a"][0] == "alice-a"


@pytest.mark.costly
@pytest.mark.parametrize("flags", ["", "-refresh=false", "-skip-reverts"])
def test_the_same_key_waits(folder, backend, flags):
    team = Team(folder, backend, RECORDS)
    alice, bob = two_edits(team)
    bob.commit("records.yml", "old-a", "bob-a")
    with alice.applying():
        assert LOCKED in bob.kl(f"{APPLY} {flags}", 1)
    assert not team.has("bob-")


@pytest.mark.costly
def test_a_keyed_target_locks_its_instance(folder, backend):
    team = Team(folder, backend, RECORDS)
    alice, bob = two_edits(team)
    with alice.applying('apply -auto-approve -target=terraform_data.record["a"]'):
        assert written(backend) == ['terraform_data.record["a"]']
        bob.kl("""apply -auto-approve '-target=T.record["b"]'""")
        assert LOCKED in bob.kl("""apply -auto-approve '-target=T.record["a"]'""", 1)
    assert team.has("alice-a")
    assert team.has("bob-b")


@pytest.mark.costly
def test_a_dependency_is_locked_whole(folder, backend):
    alias = """
    R "alias" {
      for_each = merge(T.record)
      input    = [each.value.id, file("alias.txt")]
    }
    -- alias.txt --
    old
    """.replace("    --", "--")
    team = Team(folder, backend, RECORDS.replace("-- records.yml", f"{alias}\n-- records.yml"))
    alice, bob = two_edits(team)
    with alice.applying():
        assert LOCKED in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_a_saved_change_of_a_running_apply_can_be_left_out(folder, backend):
    team = Team(folder, backend, RECORDS)
    alice, bob = two_edits(team)
    with alice.applying(code=1):  # this save in Terraform's name takes the serial of its own
        (lock,) = backend.server.call("state_status", state=backend.name)["locks"]
        locked = backend.slice(lock["slice"])
        document = locked.get().json()
        document["serial"] += 1
        first = document["resources"][0]["instances"][0]
        first["attributes"]["triggers_replace"]["value"] = "alice-a"
        locked.post(document, lock["lock_id"]).raise_for_status()

        assert LOCKED in bob.kl(APPLY, 1)
        assert 'left out: terraform_data.record["a"]' in bob.kl(SKIP)
        assert team.has("alice-a")
        assert team.has("bob-b")
