"""A plan is stale after a colleague has applied another value that it reads."""

import re
import zipfile

import pytest

from tests.support.teams.branches import APPLY, PAUSE, Team

pytestmark = pytest.mark.slow

ORG = f"""
locals {{ cfg = yamldecode(file("cfg.yml")) }}
R "bucket" {{
  for_each         = toset(local.cfg.buckets)
  triggers_replace = local.cfg.acl
  {PAUSE}
}}
R "grant" {{
  for_each = toset([for pair in setproduct(local.cfg.repos, local.cfg.people) : join("-", pair)])
}}
-- cfg.yml --
acl: public
buckets: [a]
repos: [api]
people: [stayer, leaver]
"""
SAVE = "plan -changed -out=plan.log"
NEW_BUCKET = ("cfg.yml", "[a]", "[a, alices]")
PRIVATE = ("cfg.yml", "public", "private")
LEAVER = ("cfg.yml", ", leaver", "")
NEW_REPO = ("cfg.yml", "[api]", "[api, web]")


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, ORG)


def saved(team, edit):
    alice = team.clone("alice")
    alice.commit(*edit)
    alice.kl(SAVE)
    return alice


@pytest.mark.variant
def test_a_new_key_does_not_miss_an_edit_of_a_default(team):
    alice = saved(team, NEW_BUCKET)
    team.main.commit(*PRIVATE)
    team.main.kl(APPLY)
    printed = alice.kl("apply plan.log", 1)
    assert re.search(r"pipeline \(run \S+\) has applied another value of cfg.yml: acl\n", printed)
    assert "update the checkout, and plan again" in printed
    assert not team.has("public")


@pytest.mark.costly
def test_two_new_keys_in_one_file_both_apply(team):
    alice = saved(team, NEW_BUCKET)
    team.main.commit("cfg.yml", "[a]", "[a, others]")
    team.main.kl(APPLY)
    alice.kl("apply plan.log")
    assert team.has("alices")
    assert team.has("others")


@pytest.mark.costly
@pytest.mark.parametrize(("first", "second"), [(LEAVER, NEW_REPO), (NEW_REPO, LEAVER)])
def test_edits_of_different_inputs_of_a_loop(team, first, second):
    alice = saved(team, first)
    team.main.commit(*second)
    team.main.kl(APPLY)
    printed = alice.kl("apply plan.log", 1)
    assert "has applied other inputs of the loop of terraform_data.grant" in printed


@pytest.mark.costly
def test_an_apply_without_a_saved_plan_is_checked_at_its_lock(team):
    alice = team.clone("alice")
    alice.commit(*NEW_BUCKET)
    team.main.commit(*PRIVATE)
    with team.main.applying():
        printed = alice.kl("""apply -auto-approve '-target=terraform_data.bucket["alices"]'""", 1)
    assert "has applied another value of cfg.yml: acl" in printed
    assert not team.has("alices")


@pytest.mark.costly
@pytest.mark.parametrize("is_plain", [True, False])
def test_a_later_apply_of_the_whole_state_counts(team, is_plain):
    alice = saved(team, NEW_BUCKET)
    team.main.commit(*PRIVATE)
    if is_plain:
        team.main.terraform.apply()
    else:
        team.main.kl("apply -auto-approve")
    cause = "has changed terraform_data.bucket" if is_plain else "another value of cfg.yml: acl"
    assert cause in alice.kl("apply plan.log", 1)


FUNCTIONS = """
data "terraform_remote_state" "images" {
  backend = "local"
  config  = { path = "images.json" }
}
R "function" {
  for_each = toset(["a", /**/])
  input    = data.terraform_remote_state.images.outputs.base.image
}
-- images.json --
{"version": 4, "serial": 1, "lineage": "x", "outputs": {
  "base": {"value": {"image": "vulnerable"}, "type": ["map", "string"]},
  "unread": {"value": "first", "type": "string"}
}}
"""


@pytest.mark.parametrize("is_read", [True, pytest.param(False, marks=pytest.mark.costly)])
@pytest.mark.opentofu
def test_a_new_key_does_not_miss_the_new_value_of_a_data_source(folder, backend, is_read):
    team = Team(folder, backend, FUNCTIONS)
    alice = saved(team, ("main.tf", "/**/", '"alices"'))
    team.main.edit("main.tf", "/**/", '"others"')
    team.main.commit("images.json", "vulnerable" if is_read else "first", "patched")
    team.main.kl(APPLY)
    printed = alice.kl("apply plan.log", int(is_read))
    name = "data.terraform_remote_state.images.outputs.base.image"
    assert (f"has applied another value of {name}\n" in printed) == is_read
    assert team.has("alices") != is_read


ENCRYPTION = """
key_provider "pbkdf2" "k" {
  passphrase = "sixteen characters or more"
  iterations = 200000
}
method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
plan { method = method.aes_gcm.m }
"""


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("is_plain", [True, False])
def test_an_encrypted_plan_is_compared_without_naming_its_values(team, is_plain):
    alice = team.clone("alice")
    alice.terraform.variables["TF_ENCRYPTION"] = ENCRYPTION  # Terraform ignores it
    alice.commit(*NEW_BUCKET)
    alice.kl("""plan '-target=terraform_data.bucket["alices"]' -out=plan.log""")
    if not zipfile.is_zipfile(alice.folder / "plan.log"):
        assert "cfg.yml" not in (alice.folder / "plan.log").read_text()

    team.main.commit(*PRIVATE)
    if is_plain:
        team.main.terraform.apply()
    else:
        team.main.kl(APPLY)
    assert "since the plan" in alice.kl("apply plan.log", 1)
