"""One edited entry of a huge loop: `kl` with `-changed` beside `terraform plan`."""

import json
from dataclasses import replace
from itertools import count

import pytest

from tests.figures.table import Table
from tests.support.branches import APPLY, SKIP, shell
from tests.support.costs import cost, in_turns
from tests.support.loops import create_monolith, resize
from tests.support.measuring import settle
from tests.support.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.scoped_plans import install_providers, kl
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

_ORGANIZATION = """
locals {
  org = yamldecode(file("organization.yml"))
  memberships = merge([
    for team, people in local.org.teams :
    { for person in people : "${team}:${person}" => { team = team, person = person } }
  ]...)
}
resource "restapi_object" "repo" {
  for_each          = local.org.repos
  path              = "/repos"
  data              = jsonencode({ id = each.key, topic = each.value.topic })
  ignore_changes_to = ["etag"]
}
resource "terraform_data" "protection" {
  for_each = restapi_object.repo
  input    = each.value.id
}
resource "terraform_data" "alerts" {
  for_each = { for name, repo in restapi_object.repo : name => repo if name != "r0" }
  input    = each.value.id
}
resource "terraform_data" "person" {
  for_each = toset(flatten(values(local.org.teams)))
  input    = each.key
}
resource "terraform_data" "team" {
  for_each = toset(keys(local.org.teams))
  input    = each.key
}
resource "terraform_data" "membership" {
  for_each = local.memberships
  input    = [terraform_data.team[each.value.team].id, terraform_data.person[each.value.person].id]
}
resource "terraform_data" "grant" {
  for_each   = local.org.repos
  input      = [each.key, terraform_data.team[local.org.repos[each.key].team].id]
  depends_on = [restapi_object.repo]
}
"""


@pytest.mark.parametrize(("shape", "objects"), [("one module", 10_000), ("ten blocks", 4_000)])
def test_one_edited_entry(service, tmp_path, shape, objects):
    backend = service.backend()
    terraform = Terraform(tmp_path / "root", programs()["terraform"], timeout=3600)
    terraform.point_at(backend.address)
    create_monolith(terraform, backend, shape, objects // 10)
    terraform.write(".terraform*\n.cache\n", ".gitignore")
    shell(terraform.folder, "git init -qb main; commit base")
    settle(service.superuser)
    client = replace(kl(terraform), timeout=terraform.timeout)

    full = cost(terraform, "plan")
    costs = {"the first kl plan -changed": cost(client, "plan", "-changed", "-refresh")}
    for actor, name, line in (("ann", "s1", APPLY), ("bob", "s5", SKIP)):
        shell(terraform.folder, f"git checkout -qb {actor} main")
        resize(terraform, name)
        shell(terraform.folder, "commit edit")
        client.variables["KL_ACTOR"] = actor
        costs[f"kl {line}"] = cost(client, *line.split())
    assert all(f"{name}-base:2" in backend.get().text for name in ("s1", "s5"))

    table = Table()
    table.note("terraform plan, CPU s", full.cpu)
    for name, each in costs.items():
        table.note(f"{name}, CPU s", each.cpu)
        table.note(f"{name} / terraform plan", each.cpu / full.cpu)
    table.show()


def test_one_edit_of_an_organization(service, tmp_path):
    """Each edit changes one repository, whose ETag is new at every read."""
    teams = {f"t{team}": [f"p{team * 8 + seat}" for seat in range(12)] for team in range(30)}
    repos = {f"r{number}": {"topic": "old", "team": f"t{number % 30}"} for number in range(150)}
    terraform = Terraform(tmp_path / "root", programs()["terraform"], timeout=3600)
    terraform.point_at(service.backend().address)
    terraform.variables["GOGC"] = "100"  # Go's default, which the tests otherwise raise
    client, edits, reads = replace(kl(terraform), timeout=terraform.timeout), count(1), {}

    def write_data():
        terraform.write(json.dumps({"teams": teams, "repos": repos}), "organization.yml")

    def plan_an_edit(name, program, *flags):
        repo = repos[f"r{next(edits)}"]
        repo["topic"] = "new"
        write_data()
        repo["topic"] = "old"
        cloud.take_reads()
        measured = cost(program, "plan", "-out=../plan", *flags)
        reads[name] = len(cloud.take_reads())
        return measured

    with running_rest_cloud() as cloud:
        cloud.has_etags = True
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % cloud.url + _ORGANIZATION)
        write_data()
        terraform("init")
        terraform.apply()
        client("plan", "-changed", "-refresh")
        settle(service.superuser)
        costs = in_turns(
            {
                "terraform plan": lambda: plan_an_edit("terraform plan", terraform),
                "kl plan": lambda: plan_an_edit("kl plan", client, "-changed"),
            }
        )
    assert 0 < reads["kl plan"] < reads["terraform plan"]

    table = Table()
    for name, each in costs.items():
        table.note(f"{name}, CPU s", each.cpu)
        table.note(f"{name}, requests", reads[name])
    table.note("kl plan / terraform plan", costs["kl plan"].cpu / costs["terraform plan"].cpu)
    table.show()
