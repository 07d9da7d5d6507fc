"""A refreshing -changed reads the edited keys of a large block, and not their siblings."""

import json

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import KEYS, REPOS, Estate, repos
from tests.support.modules.scoped_plans import is_native, write_version
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

ACCESS = """
resource "restapi_object" "access" {
  for_each = local.repos
  path     = "/access"
  data = jsonencode({
    id   = each.key
    repo = restapi_object.repo[each.key].id
    team = lookup(jsondecode(file("teams.json")), each.key, "none")
  })
}
-- teams.json --
{}
"""
MODULES = """
module "service" {
  source   = "./service"
  for_each = jsondecode(file("repos.json"))
  name     = each.key
  topic    = each.value
}
-- service/main.tf --
terraform {
  required_providers {
    restapi = { source = "hashicorp/restapi" }
  }
}
variable "name" {}
variable "topic" {}
resource "restapi_object" "role" {
  path = "/roles"
  data = jsonencode({ id = var.name })
}
resource "restapi_object" "repo" {
  path = "/repos"
  data = jsonencode({ id = var.name, topic = var.topic, role = restapi_object.role.id })
}
"""


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        yield Estate(terraform, cloud)


@pytest.mark.quick
@pytest.mark.opentofu
def test_an_apply_reads_its_own_key_and_the_one_that_was_written_before(estate):
    estate.create(REPOS)
    estate.change_by_hand("r9")
    estate.edit(r1="new")
    done = estate.kl(f"{APPLY} -explain")
    assert is_native(done.err)
    assert estate.reads == repos("r1")
    assert "restapi_object.repo: refreshed 1 of its instances" in done.err
    assert done.out.count("Plan: ") == 1
    assert "Warning" not in done.out

    estate.edit(r2="new")
    estate.kl(APPLY)
    assert estate.reads == repos("r1", "r2")
    estate.kl(APPLY)
    assert estate.reads == repos("r2")
    assert [estate.topic(key) for key in ("r1", "r2", "r9")] == ["new", "new", "by hand"]


@pytest.mark.costly
def test_a_keyed_module_is_planned_by_instance_with_its_dependencies(estate):
    estate.create(MODULES)
    estate.edit(r1="new")
    notices = estate.kl(f"{APPLY} -explain").err
    assert estate.reads == {"/repos/r1", "/roles/r1"}, notices
    assert estate.topic("r1") == "new"


@pytest.mark.costly
@pytest.mark.parametrize("line", [APPLY, """apply -auto-approve '-target=module.service["%s"]'"""])
def test_an_output_gets_the_current_data_of_all_module_instances(estate, line):
    lookup = """
    data "restapi_object" "account" {
      path         = "/accounts"
      search_key   = "id"
      search_value = var.topic
    }
    output "summary" { value = "${data.restapi_object.account.id} ${local.response}" }
    locals { response = restapi_object.repo.api_response }
-- outputs.tf --
output "all" { value = join(",", [for each in module.service : each.summary]) }
"""
    estate.cloud.objects |= {f"/accounts/{name}": {"id": name} for name in ("old", "new")}
    estate.create(MODULES + lookup)
    for key in ("added", "r1", "r2"):
        estate.edit(**{key: "new"})
        estate.kl(line.replace("%s", key))
    assert "No changes" in estate.terraform("plan")


@pytest.mark.costly
def test_a_new_object_gets_the_current_data_of_an_older_module_instance(estate):
    lookup = """
    data "restapi_object" "account" {
      path         = "/accounts"
      search_key   = "id"
      search_value = "own"
    }
    output "account" { value = data.restapi_object.account.api_data.owner }
-- users.tf --
{{=>R "user" { input = module.service["r1"].account }
}}
"""
    estate.cloud.objects["/accounts/own"] = {"id": "own", "owner": "former"}
    estate.create(MODULES + lookup)
    estate.cloud.objects["/accounts/own"]["owner"] = "current"
    write_version(estate.terraform, MODULES + lookup, 2)
    estate.edit(added="new")
    assert '+ input  = "current"' in estate.kl(APPLY).out


@pytest.mark.costly
def test_a_dependency_is_read_whole_unless_both_blocks_only_get_new_keys(estate):
    estate.create(REPOS + ACCESS.replace("restapi_object.repo[", "merge(restapi_object.repo)["))
    estate.edit(added="new")
    estate.kl(APPLY)
    assert len(estate.reads) <= 3  # a sample, which shows that the account is right
    estate.kl(APPLY)

    estate.change_by_hand("r9")
    estate.terraform.write('{"r1": "ops"}', "teams.json")
    estate.kl(APPLY)
    assert estate.reads >= repos(*KEYS)
    assert estate.cloud.objects["/access/r1"]["team"] == "ops"
    assert estate.topic("r9") == "old"


@pytest.mark.costly
def test_a_refused_call_is_repeated_after_another_key_is_edited(estate):
    estate.create(REPOS)
    estate.cloud.refused.add("/repos/r1")
    estate.edit(r1="new")
    estate.kl(APPLY, 1)
    estate.cloud.refused.clear()
    estate.edit(r2="new")
    estate.kl(APPLY)
    assert estate.reads == repos("r1", "r2")
    assert estate.topic("r1") == "new"


@pytest.mark.costly
def test_a_replaced_key_and_a_removed_one_are_read(estate):
    estate.create(REPOS)
    estate.edit(r1=None)
    done = estate.kl(f"""{APPLY} '-replace=restapi_object.repo["r2"]'""")
    assert "1 added, 0 changed, 2 destroyed" in done.out
    assert estate.reads == repos("r1", "r2")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("text", "topics", "reason"),
    [
        (REPOS.replace("path  ", "{{=>debug = false}}\npath"), {"r1": "new"}, "its own text"),
        (REPOS, dict.fromkeys([*KEYS[10:], "r1"], "new"), "so many of them"),
        (REPOS + 'output "names" { value = keys(local.repos) }', {"x": "new"}, "output.names"),
        (REPOS.replace('repos.json"))', 'repos.json")){{=> }}'), {}, None),
        (
            REPOS + '{{=>moved {\nfrom = restapi_object.repo["r1"]\n'
            'to = restapi_object.repo["x"]\n}\n}}',
            {"r1": None, "x": "old"},
            "moves or imports",
        ),
    ],
    ids=["text", "most", "output", "idle", "move"],
)
def test_a_block_is_planned_whole(estate, text, topics, reason):
    estate.create(text)
    estate.change_by_hand("r9")
    write_version(estate.terraform, text, 2)
    estate.edit(**topics)
    if reason is None:
        estate.terraform.write(json.dumps(estate.topics, indent=1), "repos.json")
    estate.kl("plan -changed")  # without a refresh, this proves nothing about the drift
    done = estate.kl("plan -changed -refresh -explain -verify")
    assert "restapi_object.repo: refreshed all instances" in done.err
    assert (reason or "changes nothing without a refresh") in done.err
    assert 'restapi_object.repo["r9"] will be updated' in done.out


@pytest.mark.costly
def test_a_refresh_that_changes_what_another_block_reads_widens_the_plan(estate):
    copy = """
    R "copy" {
      for_each = local.repos
      input    = restapi_object.repo[each.key].api_response
    }
    """
    ignoring = REPOS.replace("  path ", '  ignore_changes_to = ["extra"]\n  path ')
    estate.create(ignoring + copy)
    estate.edit(r1="new")
    estate.kl(APPLY)
    estate.cloud.objects["/repos/r1"]["extra"] = "by hand"
    estate.edit(r2="new")
    assert 'terraform_data.copy["r1"] will be updated' in estate.kl(APPLY).out
    assert "No changes" in estate.terraform("plan")


@pytest.mark.costly
def test_a_plan_of_some_keys_does_not_vouch_for_the_others(estate):
    estate.create(REPOS)
    estate.topics = dict.fromkeys(KEYS, "new")
    estate.edit()
    estate.terraform.apply()  # so that no key has been read since
    estate.change_by_hand("r9")
    estate.kl("plan -changed")
    estate.edit(r1="newer")
    estate.kl(APPLY)
    assert estate.topic("r9") == "new"
