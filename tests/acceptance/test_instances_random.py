"""Seeded comparisons of plans and applies of single instances with plain Terraform."""

import json
import os
import random
from contextlib import ExitStack

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.scoped_plans import install_providers, kl, run, write_version
from tests.support.modules.terraform import OLD_BINARIES, Folders, programs
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = [pytest.mark.slow, pytest.mark.costly]

SEEDS = range(int(os.environ.get("KL_TEST_INSTANCE_SEEDS", "2")))
BINARIES = programs() | dict(zip(["oldest"], OLD_BINARIES, strict=False))

ESTATE = """
locals {
  entries = jsondecode(file("entries.json"))
  repos   = { for name in fileset("repos", "*") : name => jsondecode(file("repos/${name}")) }
}
resource "restapi_object" "repo" {
  for_each  = local.repos
  path      = "/repos"
  force_new = [each.value.generation]
  data      = jsonencode({ id = each.key, value = each.value.topic })
}
resource "restapi_object" "access" {
  for_each = local.repos
  path     = "/access"
  data = jsonencode({
    id    = restapi_object.repo[each.key].id
    value = each.value.team
  })
}
resource "restapi_object" "node" {
  count = length(local.entries.nodes)
  path  = "/nodes"
  data  = jsonencode({ id = "n${count.index}", value = local.entries.nodes[count.index] })
}
module "service" {
  source   = "./service"
  for_each = local.entries.services
  name     = each.key
  image    = each.value
}
output "first_node" { value = restapi_object.node[0].data }
output "images" { value = { for name, service in module.service : name => service.data } }
output "repos" { value = keys(local.repos) }
-- service/main.tf --
terraform {
  required_providers {
    restapi = { source = "hashicorp/restapi" }
  }
}
variable "name" {}
variable "image" {}
resource "restapi_object" "role" {
  path = "/roles"
  data = jsonencode({ id = var.name })
}
resource "restapi_object" "task" {
  path = "/tasks"
  data = jsonencode({ id = restapi_object.role.id, value = var.image })
}
resource "restapi_object" "route" {
  path = "/routes"
  data = jsonencode({ id = var.name, value = sha1(restapi_object.task.data) })
}
output "data" { value = restapi_object.task.data }
"""
EDITS = ("topic", "team", "generation", "new repo", "old repo", "node", "new node", "image")


def new_repo(value):
    return {"topic": value, "team": value, "generation": value}


def new_entries(size):
    return {
        "repos": {f"r{number}": new_repo("old") for number in range(size)},
        "nodes": ["old"] * size,
        "services": {f"s{number}": "old" for number in range(size)},
    }


def write_entries(terraform, entries):
    """Write a file for each repository, and one for all other entries."""
    for path in list(terraform.folder.glob("repos/*")):
        path.unlink()
    for name, repo in entries["repos"].items():
        terraform.write(json.dumps(repo), f"repos/{name}")
    others = {kind: entries[kind] for kind in ("nodes", "services")}
    terraform.write(json.dumps(others), "entries.json")


def edit(entries, kind, value, chance):
    """Edit one entry, and return the path of the object that changes."""
    repo = chance.choice(sorted(entries["repos"]))
    match kind:
        case "new repo":
            entries["repos"][value] = new_repo(value)
            return f"/repos/{value}"
        case "old repo":
            del entries["repos"][repo]
        case "node":
            index = chance.randrange(len(entries["nodes"]))
            entries["nodes"][index] = value
            return f"/nodes/n{index}"
        case "new node":
            entries["nodes"].append(value)
            return f"/nodes/n{len(entries['nodes']) - 1}"
        case "image":
            service = chance.choice(sorted(entries["services"]))
            entries["services"][service] = value
            return f"/tasks/{service}"
        case _:
            entries["repos"][repo][kind] = value
    return f"/access/{repo}" if kind == "team" else f"/repos/{repo}"


def interfere(cloud, event, path):
    if event == "drift" and path in cloud.objects:
        cloud.objects[path]["value"] = "by hand"
    elif event == "refusal":
        cloud.refused.add(path)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("binary", BINARIES)
def test_the_live_objects_and_outputs_equal_those_of_terraform(binary, seed, tmp_path, service):
    chance, entries = random.Random(f"{binary} {seed}"), new_entries(20)
    folder = Folders(tmp_path, BINARIES[binary])
    ours, theirs = folder(service.backend()), folder(service.backend())
    with ExitStack() as stack:
        clouds = [stack.enter_context(running_rest_cloud()) for _ in range(2)]
        for terraform, cloud in zip((ours, theirs), clouds, strict=True):
            install_providers(terraform, "restapi")
            terraform.write(PROVIDER % cloud.url, "provider.tf")
            write_entries(terraform, entries)
            write_version(terraform, ESTATE, 1)
            terraform.apply()
        run(ours, "plan -changed -refresh")

        def apply(code=0):
            notices = run(ours, f"{APPLY} -explain", code).err
            assert theirs.attempt("apply", "-auto-approve").exit_code == code
            assert clouds[0].objects == clouds[1].objects, notices
            return notices

        partial = 0
        for step, kind in enumerate(chance.sample(EDITS, len(EDITS))):
            path = edit(entries, kind, f"v{step}", chance)
            for terraform in (ours, theirs):
                write_entries(terraform, entries)
            # The cloud refuses only writes, and the provider cannot read a half-replaced object.
            events = ["nothing", "drift", *["refusal"] * (kind not in ("old repo", "generation"))]
            event = chance.choice(events)
            print(kind, path, event)
            for cloud in clouds:
                interfere(cloud, event, path)
            if clouds[0].refused:
                apply(1)
                for cloud in clouds:
                    cloud.refused.clear()
            partial += "of its instances, which change" in apply()
            assert ours("output", "-json") == theirs("output", "-json")
    assert partial >= len(EDITS) // 2


BRANCHES = """
locals {
  repos = merge([for file in fileset(".", "*.yml") : yamldecode(file(file))]...)
}
R "repo" {
  for_each         = local.repos
  input            = each.value.topic
  triggers_replace = each.value.generation
}
R "access" {
  for_each = local.repos
  input    = [T.repo[each.key].id, each.value.team]
}
R "site" {
  count = 2
  input = file("site${count.index}.txt")
}
output "topics" { value = { for name, repo in T.repo : name => repo.output } }
-- site0.txt --
old
-- site1.txt --
old
"""
# Empty lines between the values let git merge any two edits of different ones.
ENTRY = "{0}:\n\n  topic: topic-{1}\n\n  team: team-{1}\n\n  generation: generation-{1}\n"


@pytest.mark.parametrize("seed", range(len(SEEDS) * 2))
def test_the_merged_code_has_no_change_for_an_edit_that_was_applied(folder, backend, seed):
    chance = random.Random(seed)
    names = [f"r{number}" for number in range(4)]
    files = "".join(f"-- {name}.yml --\n{ENTRY.format(name, 'old')}" for name in names)
    team = Team(folder, backend, BRANCHES + files)
    edits = [(f"{name}.yml", field) for name in names for field in ("topic", "team", "generation")]
    edits += [("site0.txt", ""), ("site1.txt", ""), *((f"new{no}.yml", None) for no in range(4))]

    engineers = [team.clone(f"engineer{number}") for number in range(6)]
    for number, (file, field) in enumerate(chance.sample(edits, len(engineers))):
        if field is None:
            engineers[number].commit(file, "", ENTRY.format(f"new{number}", "new"))
        else:
            old = f"{field}-old" if field else "old"
            engineers[number].commit(file, old, old.replace("old", f"of-{number}"))

    applied = []
    for pair in zip(engineers[::2], engineers[1::2], strict=True):
        with ExitStack() as stack:
            words = [*SKIP.split(), "-lock-timeout=2m"]
            running = [stack.enter_context(kl(each.terraform).running(*words)) for each in pair]
            for engineer, done in zip(pair, [each.finish() for each in running], strict=True):
                print(done.out, done.err)
                assert "Traceback" not in done.err
                if done.exit_code == 0:
                    applied.append(engineer)

    assert len(applied) >= len(engineers) // 2
    for engineer in applied:
        team.merge(engineer)
    team.main.terraform("plan", "-out=merged.log")
    planned = json.loads(team.main.terraform("show", "-json", "merged.log"))["resource_changes"]
    assert [each["address"] for each in planned if each["change"]["actions"] != ["no-op"]] == []


SEATS = """
locals { seats = yamldecode(file("seats.yml")) }
R "seat" {
  for_each = local.seats
  input    = each.value
}
-- seats.yml --
"""


def write_seats(engineer, seats, note=""):
    lines = "".join(f"{name}: {role}\n" for name, role in seats.items())
    (engineer.folder / "seats.yml").write_text(lines + note)
    engineer.shell("commit seats")


def with_edits(seats, edits):
    return {name: role for name, role in (seats | edits).items() if role}


def stored_seats(backend):
    (block,) = backend.get().json()["resources"]
    return {each["index_key"]: each["attributes"]["input"]["value"] for each in block["instances"]}


@pytest.mark.parametrize("seed", SEEDS)
def test_no_edit_is_left_out_after_squashes_and_amends(folder, backend, seed):
    """Each branch adds a seat, and edits or removes a merged one. No plan runs on main."""
    chance, merged = random.Random(seed), {"founder": "owner"}
    team = Team(folder, backend, f"{SEATS}founder: owner\n")
    live, unmerged = dict(merged), []
    for number in range(8):
        edits = {f"user{number}": "member"}
        taken = {"founder"}.union(*unmerged)
        if free := sorted(merged.keys() - taken):
            edits[chance.choice(free)] = chance.choice([None, None, f"role{number}"])
        engineer = team.clone(f"engineer{number}")
        write_seats(engineer, with_edits(merged, edits))
        printed = engineer.kl(SKIP)
        live = with_edits(live, edits)
        assert stored_seats(backend) == live, printed

        unmerged.append(edits)
        while len(unmerged) > chance.randint(1, 2):
            merged = with_edits(merged, unmerged.pop(chance.randrange(len(unmerged))))
            amendment = chance.choice(["", f"# review {number}\n"])
            write_seats(team.main, merged, amendment)
