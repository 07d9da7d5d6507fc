"""Seeded comparisons with plain Terraform, in the shapes of real monoliths.

Every read returns a new ETag. The configuration has whole-object readers, computed paths, loops
over blocks and depends_on.
"""

import json
import os
import random
import re

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.loops import LOW_LIMITS
from tests.support.modules.scoped_plans import effects, is_native, kl, run, saved_plan
from tests.support.teams.branches import SKIP, Team

pytestmark = [pytest.mark.slow, pytest.mark.costly, pytest.mark.opentofu]

SEEDS = range(int(os.environ.get("KL_TEST_INSTANCE_SEEDS", "2")))
SAVE, APPLY_SAVED = "plan -changed -explain -out=plan.log", "apply plan.log"
KEYS = [f"r{number}" for number in range(8)]
CONFIGURATION = """
locals {
  topics    = { for name in fileset("repos", "*") : name => trimspace(file("repos/${name}")) }
  levels    = { for name in fileset("levels", "*") : name => trimspace(file("levels/${name}")) }
  members   = { for name in fileset("members", "*") : name => trimspace(file("members/${name}")) }
  guests    = { for name in fileset("guests", "*") : name => trimspace(file("guests/${name}")) }
  muted     = fileset("muted", "*")
  directory = yamldecode(file("directory.yml"))
  texts     = { for name in fileset("docs", "*") : name => file("docs/${name}") }
  docs      = { for name, topic in local.topics : name => try(%(doc)s, topic) }
}
resource "restapi_object" "repo" {
  for_each          = %(repos)s
  path              = "/repos"
  data              = jsonencode({ id = each.key, topic = each.value })
  ignore_changes_to = ["etag", "stars"]
}
resource "restapi_object" "team" {
  for_each          = toset(["t0", "t1", "t2", "t3"])
  path              = "/teams"
  data              = jsonencode({ id = each.key })
  ignore_changes_to = ["etag", "stars"]
}
R "doc" {
  for_each = local.docs
  input    = [lookup(restapi_object.repo, each.key, null).path, each.value]
}
R "grant" {
  for_each = restapi_object.repo
  input    = [each.value.data, lookup(local.levels, each.key, "pull")]
}
module "alert" {
  source   = "./alert"
  for_each = { for key, repo in restapi_object.repo : key => repo if !contains(local.muted, key) }
  repo     = each.value
}
R "member" {
  for_each = local.members
  input    = [try(restapi_object.repo[each.value].id, "none"), restapi_object.team["t0"].id]
}
R "guest" {
  for_each   = local.guests
  input      = each.value
  depends_on = [restapi_object.repo]
}
R "page" { input = try(%(stars)s, "0") }
output "paths" { value = toset([for repo in restapi_object.repo : repo.path]) }
-- alert/main.tf --
variable "repo" {}
R "alert" { input = var.repo.data }
-- directory.yml --
docs
-- page.tftpl --
${team.api_data.stars}
"""
CONFIGURATION += "".join(
    f"-- repos/{key} --\nold\n-- members/{key} --\n{key}\n-- guests/{key} --\nold\n" for key in KEYS
)
STARS = [
    'jsondecode(jsonencode(restapi_object.team["t0"])).api_data.stars',
    'templatefile("page.tftpl", { team = restapi_object.team["t0"] })',
    "[for team in restapi_object.team : team.api_data][0].stars",
]
EDITS = ["topic", "doc", "level", "mute", "guest", "member", "new repo", "old repo", "old member"]


@pytest.fixture
def cloud():
    with running_rest_cloud() as running:
        running.has_etags = True
        yield running


def has_computed_path(seed):
    return seed % 2 == 0


def create_team(folder, backend, cloud, seed):
    choices = {"repos": "local.topics", "doc": "local.texts[name]", "stars": STARS[seed % 3]}
    if has_computed_path(seed):
        choices |= {"repos": "local.docs", "doc": 'file("${local.directory}/${name}")'}
    text = f"{CONFIGURATION % choices}-- provider.tf --\n{PROVIDER % cloud.url}"
    team = Team(folder, backend, text, providers=["restapi"])
    run(team.main.terraform, "plan -changed -refresh -verify", fault=LOW_LIMITS)
    return team


def edit(engineer, kind, key, token):
    """Commit an edit that concerns the repository `key`. `token` is a new name or value."""
    member = min(path.name for path in engineer.folder.glob("members/*"))
    commands = {
        "topic": f"echo {token} >repos/{key}",
        "doc": f"mkdir -p docs; echo {token} >docs/{key}",
        "level": f"mkdir -p levels; echo {token} >levels/{key}",
        "mute": f"mkdir -p muted; rm muted/{key} 2>/dev/null || touch muted/{key}",
        "guest": f"echo {token} >guests/{key}",
        "member": f"echo {key} >members/{token}",
        "new repo": f"echo new >repos/{token}",
        "old repo": f"rm repos/{key}",
        "old member": f"rm members/{member}",
    }
    print(commands[kind])
    engineer.shell(f"{commands[kind]}; commit {token}")


def repositories(engineer):
    return sorted(path.name for path in engineer.folder.glob("repos/*"))


def changes_in(terraform, name):
    text = json.dumps(effects(saved_plan(terraform, name)))
    return json.loads(re.sub(r"W/\d+", "ETAG", text))


def full_changes(terraform):
    terraform("plan", "-out=full.log")
    return changes_in(terraform, "full.log")


def drift(cloud, chance, kind, key, token):
    """Change by hand what nothing reads, and perhaps an object that the edit makes kl refresh."""
    any_repo = chance.choice(sorted(path for path in cloud.objects if path.startswith("/repos/")))
    cloud.objects[any_repo]["stars"] = token
    if kind == "member":
        cloud.objects["/teams/t0"]["stars"] = token
    if kind in ("topic", "level") and chance.random() < 0.5:
        cloud.objects[f"/repos/{key}"]["topic"] = "by hand"


@pytest.mark.parametrize("seed", SEEDS)
def test_each_plan_equals_that_of_terraform(folder, backend, cloud, seed):
    chance, main = random.Random(seed), create_team(folder, backend, cloud, seed).main
    narrow = 0
    for step, kind in enumerate(chance.sample(EDITS, len(EDITS))):
        if nightly := chance.choice([None, None, "refresh", "plan -changed -refresh"]):
            print(nightly)
            run(main.terraform, nightly, fault=LOW_LIMITS)
        key, token = chance.choice(repositories(main)), f"v{step}"
        edit(main, kind, key, token)
        drift(cloud, chance, kind, key, token)

        cloud.take_reads()
        notices = run(main.terraform, SAVE, fault=LOW_LIMITS).err
        narrow += len({path for path in cloud.take_reads() if path.startswith("/repos/")}) <= 3
        assert is_native(notices)
        assert changes_in(main.terraform, "plan.log") == full_changes(main.terraform), notices
        main.kl(APPLY_SAVED)
    print(f"{narrow} of {len(EDITS)} plans were narrow")
    assert narrow >= len(EDITS) // 2


@pytest.mark.parametrize("seed", SEEDS)
def test_concurrent_pairs_leave_no_change_for_the_merged_code(folder, backend, cloud, seed):
    chance, team = random.Random(seed), create_team(folder, backend, cloud, seed)
    both_applied = 0
    for step in range(5):
        pair = [team.clone(f"{name}{step}") for name in ("ann", "bob")]
        keys = chance.sample(repositories(team.main), 2)  # so that both often choose the same
        for number, engineer in enumerate(pair):
            edit(engineer, chance.choice(EDITS), chance.choice(keys), f"v{step}-{number}")
            run(engineer.terraform, SAVE, fault=LOW_LIMITS)
        first, second = pair
        first.kl(APPLY_SAVED)
        team.merge(first)

        line = chance.choice([APPLY_SAVED, APPLY_SAVED, SKIP])
        done = kl(second.terraform).attempt(*line.split())
        print(line, done.exit_code, done.err)
        assert "Traceback" not in done.err
        if done.exit_code == 0:
            both_applied += 1
            team.merge(second)
        else:
            assert line == SKIP or "stale" in done.out + done.err
        assert full_changes(team.main.terraform) == {}
        if chance.random() < 0.3:
            team.main.kl("refresh")
    assert both_applied
