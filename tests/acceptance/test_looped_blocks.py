"""An instance of a loop over another block refreshes and locks only its own key of that block."""

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import REPOS, Estate, repos
from tests.support.modules.scoped_plans import write_version
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.slow

SAVE, APPLY_SAVED = "plan -changed -out=plan.log", "apply plan.log"
LOOPS = """
R "repo" {
  for_each = { for name in fileset("repos", "*") : name => trimspace(file("repos/${name}")) }
  input    = each.value
}
R "grant" {
  for_each = T.repo
  input    = [each.value.input, try(file("levels/${each.key}.txt"), "pull")]
}
R "alert" {
  for_each = { for name, grant in T.grant : name => grant if name != "b" }
  input    = each.value.id
}
-- repos/a --
old
-- repos/b --
old
"""


def save(team, actor, edit):
    engineer = team.clone(actor)
    engineer.shell(f"{edit}; commit edit")
    engineer.kl(SAVE)
    return engineer


@pytest.mark.opentofu
def test_two_new_keys_both_apply(folder, backend):
    team = Team(folder, backend, LOOPS)
    for engineer in [save(team, name, f"echo new >repos/{name}") for name in ("ann", "bob")]:
        assert "3 added" in engineer.kl(APPLY_SAVED)


@pytest.mark.costly
def test_a_change_of_its_own_key_makes_a_plan_stale(folder, backend):
    team = Team(folder, backend, LOOPS)
    ann = save(team, "ann", "mkdir levels; echo push >levels/a.txt")
    save(team, "bob", "echo new >repos/a").kl(APPLY_SAVED)
    assert 'terraform_data.repo["a"]' in ann.kl(APPLY_SAVED, 1)


NEW_LOOP = """echo 'resource "terraform_data" "rule" {
  for_each = { for name, repo in terraform_data.repo : name => 1 if name != "b" }
}' >rule.tf"""


@pytest.mark.costly
@pytest.mark.parametrize("edit", ["sed -i s/pull/push/ main.tf", NEW_LOOP], ids=["all", "new"])
def test_a_plan_for_the_whole_loop_is_stale_after_a_new_key(folder, backend, edit):
    team = Team(folder, backend, LOOPS)
    ann = save(team, "ann", edit)
    save(team, "bob", "echo new >repos/bob").kl(APPLY_SAVED)
    assert 'terraform_data.repo["bob"]' in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
@pytest.mark.parametrize("edit", ["echo new >repos/bob", "rm repos/a", "echo new >repos/a"])
def test_skip_reverts_keeps_a_colleagues_key_in_all_loops(folder, backend, edit):
    team = Team(folder, backend, LOOPS)
    ann, bob = team.clone("ann"), team.clone("bob")
    bob.shell(f"{edit}; commit edit")
    bob.kl(APPLY)
    ann.shell("echo new >repos/ann; commit edit")
    assert "3 added, 0 changed, 0 destroyed" in ann.kl(SKIP)
    team.merge(ann)
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


GRANTS = """
R "grant" {
  for_each = { for key, repo in restapi_object.repo : key => repo if %s }
  input    = [each.value.id, lookup(jsondecode(file("levels.json")), each.key, "pull")]
}
-- levels.json --
{}
"""


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        yield Estate(terraform, cloud)


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_edit_reads_and_repairs_only_its_own_key(estate):
    estate.create(REPOS + GRANTS % "true")
    estate.terraform.write('{"r1": "push"}', "levels.json")
    assert "0 added, 1 changed" in estate.kl(APPLY).out
    assert estate.reads == repos("r1")

    estate.change_by_hand("r2")
    estate.terraform.write('{"r1": "push", "r2": "push"}', "levels.json")
    estate.kl(APPLY)
    assert estate.topic("r2") == "old"


@pytest.mark.costly
def test_drift_that_the_condition_reads_removes_the_instance(estate):
    ignoring = REPOS.replace("  path ", '  ignore_changes_to = ["archived"]\n  path ')
    # The condition is unknown until the repositories exist.
    text = ignoring + GRANTS % '{{true=>!can(repo.api_data["archived"])}}'
    estate.create(text)
    write_version(estate.terraform, text, 2)
    estate.kl("plan -changed -refresh")
    estate.cloud.objects["/repos/r1"]["archived"] = True
    estate.terraform.write('{"r1": "push"}', "levels.json")
    assert "0 added, 0 changed, 1 destroyed" in estate.kl(APPLY).out


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_outdated_value_in_the_condition_removes_nothing(estate):
    ignoring = REPOS.replace("  path ", '  ignore_changes_to = ["archived"]\n  path ')
    text = ignoring + GRANTS % '{{true=>!can(repo.api_data["archived"])}}'
    estate.create(text)
    write_version(estate.terraform, text, 2)
    estate.cloud.objects["/repos/r1"]["archived"] = True
    estate.kl("refresh")
    del estate.cloud.objects["/repos/r1"]["archived"]
    estate.terraform.write('{"r2": "push"}', "levels.json")
    assert "0 added, 1 changed, 0 destroyed" in estate.kl(APPLY).out


COUNTED_IN_MODULE = """
module "grants" {
  for_each = local.repos
  source   = "./grants"
  archived = {{false=>can(restapi_object.repo[each.key].api_data["archived"])}}
}
-- grants/main.tf --
variable "archived" {}
R "grant" { count = var.archived ? 0 : 1 }
"""


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_outdated_value_in_a_modules_count_removes_nothing(estate):
    ignoring = REPOS.replace("  path ", '  ignore_changes_to = ["archived"]\n  path ')
    estate.create(ignoring + COUNTED_IN_MODULE)
    write_version(estate.terraform, ignoring + COUNTED_IN_MODULE, 2)
    estate.kl(APPLY)
    estate.cloud.objects["/repos/r1"]["archived"] = True
    estate.kl("refresh")
    del estate.cloud.objects["/repos/r1"]["archived"]
    estate.terraform.write('resource "terraform_data" "added" {}', "added.tf")
    assert "1 added, 0 changed, 0 destroyed" in estate.kl(APPLY).out


ALERTS = """
locals { ids = { for key in keys(local.repos) : key => %s[key].id } }
resource "restapi_object" "alert" {
  for_each = local.repos
  path     = "/alerts"
  data     = jsonencode({ id = each.key, repo = local.ids[each.key] })
}
"""
LOCAL_REPOS = """
locals { repos = jsondecode(file("repos.json")) }
R "repo" { for_each = local.repos }
"""


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize(
    "text",
    [REPOS + ALERTS % "restapi_object.repo", LOCAL_REPOS + ALERTS % "terraform_data.repo"],
    ids=["one provider", "two providers"],
)
def test_the_check_of_the_account_accepts_a_new_key(estate, text):
    estate.create(text)
    estate.edit(added="new")
    assert "2 added, 0 changed, 0 destroyed" in estate.kl(APPLY).out
    assert len(estate.reads - {"/repos/added", "/alerts/added"}) == 3
