"""depends_on refreshes no instance of the block that it names, but locks all of them."""

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import KEYS, REPOS, Estate, repos
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

WAIT = "depends_on = [restapi_object.repo]"
LEVEL = 'lookup(jsondecode(file("levels.json")), %s, "pull")'
GRANTS = f'R "grant" {{\nfor_each = local.repos\ninput = [{LEVEL % "each.key"}, %s]\n{WAIT}\n}}\n'
SINGLE = (
    f'R "grant" {{\ncount = 1\ninput = {LEVEL % "local.key"}\n{WAIT}\n}}\nlocals {{ key = "r1" }}\n'
)
MODULES = f"""
module "grant" {{
  source   = "./grant"
  for_each = local.repos
  level    = {LEVEL % "each.key"}
  {WAIT}
}}
-- grant/main.tf --
variable "level" {{}}
R "grant" {{ input = var.level }}
"""
COUNTED = """
resource "restapi_object" "repo" {
  count = 20
  path  = "/repos"
  data  = jsonencode({ id = "r${count.index}" })
}
"""


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        yield Estate(terraform, cloud)


def edit_one_grant(estate, text):
    estate.create(f"{text}-- levels.json --\n{{}}")
    estate.terraform.write('{"r1": "push"}', "levels.json")


@pytest.mark.opentofu
def test_an_edit_reads_one_instance_but_locks_all(estate):
    edit_one_grant(estate, REPOS + GRANTS % "null")
    done = estate.kl(f"{APPLY} -explain")
    assert "0 added, 1 changed" in done.out
    assert estate.reads == repos("r0")  # one object shows the place
    assert "locks all instances, because terraform_data.grant has it in depends_on" in done.err


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (REPOS + GRANTS % "restapi_object.repo[each.key].id", ["r1"]),
        (REPOS + GRANTS % "length(restapi_object.repo)", KEYS),
        (REPOS + MODULES, ["r0"]),
        (COUNTED + SINGLE, ["r0"]),
    ],
    ids=["by key", "whole", "module", "count"],
)
def test_only_other_references_are_read(estate, text, keys):
    edit_one_grant(estate, text)
    assert "0 added, 1 changed" in estate.kl(APPLY).out
    assert estate.reads == repos(*keys)


@pytest.mark.costly
def test_a_change_of_any_instance_makes_a_saved_plan_stale(estate):
    edit_one_grant(estate, REPOS + GRANTS % "null")
    estate.kl("plan -changed -out=saved")
    estate.terraform.write("{}", "levels.json")
    estate.edit(r9="new")
    estate.kl(APPLY)
    assert 'has changed restapi_object.repo["r9"]' in estate.kl("apply saved", 1).err
