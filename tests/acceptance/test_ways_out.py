"""The command that a stop prints applies one branch's objects, and spares the other branches."""

import pytest

from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.slow

MONOLITH = """
locals { repos = yamldecode(file("repos.yml")) }
R "repo" {
  for_each = local.repos
  input    = each.value
}
module "site" {
  source   = "./site"
  for_each = local.repos
  repo     = T.repo[each.key].id
}
-- site/main.tf --
variable "repo" {}
R "page" { input = var.repo }
-- hook.tf --
R "hook" { input = ["old-hook", T.repo["a"].id] }
-- repos.yml --
a: old-a
b: old-b
"""


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, MONOLITH)


def applied(team, actor, *edit):
    engineer = team.clone(actor)
    engineer.commit(*edit)
    engineer.kl(SKIP)
    return engineer


def test_an_abandoned_key_is_removed_beside_an_open_one(team):
    applied(team, "alice", "repos.yml", "", "abandoned: x")
    carol = applied(team, "carol", "repos.yml", "", "open: x")
    printed = team.main.kl(APPLY, 1)
    assert "update the checkout" not in printed
    team.main.follow(printed, "alice")
    assert "No changes" in carol.terraform("plan")


@pytest.mark.costly
def test_a_fix_from_a_review_is_applied_although_its_dependency_has_open_work(team):
    alice = applied(team, "alice", "hook.tf", "old-hook", "tpyo")
    carol = applied(team, "carol", "repos.yml", "b: old-b", "open: x")
    alice.commit("hook.tf", "tpyo", "typo")
    team.merge(alice, squash=True)
    bob = team.clone("bob")
    bob.commit("new.tf", "", 'R "new" {}')
    printed = bob.kl(SKIP, 1)
    assert "update the checkout" not in printed
    bob.follow(printed, "alice")
    bob.kl(SKIP)
    team.merge(carol)
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_an_abandoned_output_is_removed(team):
    applied(team, "alice", "hook.tf", "", 'output "abandoned" { value = 1 }')
    team.main.follow(team.main.kl(SKIP, 1), "alice")
    assert not team.has("abandoned")


@pytest.mark.costly
def test_the_command_has_the_variable_files_and_no_value(team):
    applied(team, "alice", "hook.tf", "old-hook", "alice-hook")
    team.main.edit("my prod.tfvars", "", "")
    team.main.commit("variables.tf", "", 'variable "token" {}')
    team.main.kl("plan -changed '-var-file=my prod.tfvars' -var token=hunter2 -out=plan.log")
    printed = team.main.kl("apply plan.log", 1)
    assert """'-var-file=my prod.tfvars' -var=token="${TF_VAR_token?}" -allow-reverts""" in printed
    assert "hunter2" not in printed


@pytest.mark.costly
def test_a_stop_in_a_shallow_clone_names_that_cause(team):
    team.merge(applied(team, "alice", "hook.tf", "old-hook", "alice-hook"), squash=True)
    bob = team.clone("bob", depth=1)
    bob.shell("git update-ref -d refs/remotes/origin/main")
    bob.commit("hook.tf", "alice-hook", "bob-hook")
    assert "this clone is shallow" in bob.kl(SKIP, 1)


@pytest.mark.costly
def test_a_checkout_that_lacks_a_fetched_merge_gets_no_command(team):
    bob = team.clone("bob")
    team.merge(applied(team, "alice", "hook.tf", "old-hook", "alice-hook"), squash=True)
    bob.shell("git fetch -q")
    printed = bob.kl(APPLY, 1)
    assert "update the checkout" in printed
    assert "-target" not in printed


@pytest.mark.costly
def test_an_abandoned_replacement_is_taken_back_with_its_dependent_and_output(folder, backend):
    text = """
locals { image = "old-image" }
R "vm" { triggers_replace = local.image }
R "dns" { input = T.vm.id }
output "image" { value = local.image }
"""
    team = Team(folder, backend, text)
    applied(team, "alice", "main.tf", "old-image", "new-image")
    team.main.follow(team.main.kl(SKIP, 1), "alice")
    assert "No changes" in team.main.terraform("plan")
