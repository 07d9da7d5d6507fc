"""With -changed, an instance refreshes and locks only the keys that it reads."""

import json
import os
import random
import re

import pytest

from tests.support.modules.scoped_plans import (
    UNTESTED_RELEASE,
    effects,
    full_plan,
    kl,
    run,
    write_version,
)
from tests.support.modules.terraform import OLD_BINARIES, Folders, programs, require_opentofu_1_12
from tests.support.teams.branches import APPLY, PAUSE, Team

pytestmark = pytest.mark.slow

SEEDS = range(int(os.environ.get("KL_TEST_INSTANCE_SEEDS", "2")))
SAVE, APPLY_SAVED = "plan -changed -explain -out=plan.log", "apply plan.log"
GRANTS = """
locals { names = toset([for number in range(20) : "k${number}"]) }
module "team" {
  source   = "./team"
  for_each = local.names
}
R "repo" {
  for_each = local.names
  input    = module.team[each.key].id
}
R "grant" {
  for_each = jsondecode(file("${path.module}/grants.json"))
  input    = [%s, each.value]
}
-- team/main.tf --
R "group" {}
output "id" { value = T.group.id }
-- grants.json --
"""
GRANTS += json.dumps({f"k{number}": "pull" for number in range(20)} | {"k3": "{{pull=>push}}"})
BY_KEY = "T.repo[each.key].id"
CHAIN = {'grant["k3"]', 'repo["k3"]', 'module.team["k3"].group'}


def edit_one_grant(terraform, reference, fault=None):
    """Return the objects that the apply refreshes, and its notices."""
    write_version(terraform, GRANTS % reference, 1)
    terraform.apply()
    run(terraform, "plan -changed -refresh")
    write_version(terraform, GRANTS % reference, 2)
    done = run(terraform, f"{APPLY} -explain -no-color", fault=fault)
    assert "0 added, 1 changed, 0 destroyed" in done.out
    refreshed = re.findall(r"(\S+): Refreshing", done.out.replace("terraform_data.", ""))
    return set(refreshed), done.err


@pytest.mark.variant
@pytest.mark.opentofu
def test_an_edit_refreshes_the_keys_that_it_reads_in_turn(terraform):
    refreshed, notices = edit_one_grant(terraform, BY_KEY)
    assert refreshed == CHAIN
    assert "locks all instances" not in notices


@pytest.mark.costly
@pytest.mark.parametrize("binary", OLD_BINARIES, ids=lambda binary: binary[0].rpartition("/")[2])
def test_the_oldest_binaries_evaluate_keys(binary, tmp_path, service):
    assert edit_one_grant(Folders(tmp_path, binary)(service.backend()), BY_KEY)[0] == CHAIN


@pytest.mark.costly
def test_an_untested_release_evaluates_keys(terraform):
    assert edit_one_grant(terraform, BY_KEY, UNTESTED_RELEASE)[0] == CHAIN


@pytest.mark.costly
@pytest.mark.parametrize("folder", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_keys_are_evaluated_with_json_into(terraform, tmp_path):
    require_opentofu_1_12(terraform)
    log = tmp_path / "apply.log"
    terraform.variables["TF_CLI_ARGS_apply"] = f"-json-into {log}"
    assert edit_one_grant(terraform, BY_KEY)[0] == CHAIN
    assert "0 added, 1 changed, 0 destroyed" in log.read_text()


@pytest.mark.costly
def test_a_plan_file_whose_marks_are_misread_is_not_trusted(terraform):
    fault = "from pyengine.client.planning.keys import cells; cells._read_step = lambda _: ''"
    refreshed, notices = edit_one_grant(terraform, BY_KEY, fault)
    assert len(refreshed) == 41
    assert "the keys in terraform_data.grant could not be evaluated" in notices


@pytest.mark.costly
@pytest.mark.parametrize(
    ("reference", "reason"),
    [
        ("length(T.repo)", "terraform_data.grant refers to it without a key (main.tf:13)"),
        (
            "T.repo[sensitive(each.key)].id",
            'terraform_data.grant["k3"] has a key that is sensitive',
        ),
    ],
)
def test_explain_names_the_reference_that_needs_a_whole_block(terraform, reference, reason):
    refreshed, notices = edit_one_grant(terraform, reference)
    assert len(refreshed) == 41
    assert f"terraform_data.repo: an apply locks all instances, because {reason}" in notices


MEMBERS = """
R "team" {
  for_each         = { for name in fileset("teams", "*") : name => file("teams/${name}") }
  triggers_replace = each.value
}
R "member" {
  for_each = { for name in fileset("members", "*") : name => trimspace(file("members/${name}")) }
  input    = %s
}
"""
MEMBERS += "".join(f"-- teams/{name} --\n1\n" for name in ("red", "blue", "empty"))
MEMBERS += "-- members/carol --\nred\n-- members/dave --\nblue\n"
TEAM_ID = "T.team[each.value].id"


def save(team, actor, edit):
    engineer = team.clone(actor)
    engineer.shell(f"{edit}; commit edit")
    assert "(native-slice)" in engineer.kl(SAVE)
    return engineer


@pytest.mark.costly
def test_two_new_entries_both_apply(folder, backend):
    team = Team(folder, backend, MEMBERS % TEAM_ID)
    edit = "echo 1 >teams/{0}; echo {0} >members/{0}"
    for engineer in [save(team, name, edit.format(name)) for name in ("ann", "bob")]:
        assert "2 added" in engineer.kl(APPLY_SAVED)


@pytest.mark.costly
def test_an_absent_key_is_a_dependency(folder, backend):
    team = Team(folder, backend, MEMBERS % f"try({TEAM_ID}, null)")
    ann = save(team, "ann", "echo green >members/ann")
    save(team, "bob", "echo 1 >teams/green").kl(APPLY_SAVED)
    assert 'has changed terraform_data.team["green"]' in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("edit", "code"),
    [
        ("echo empty >members/carol", 1),
        ("echo blue | tee members/carol members/bob", 0),
        ("echo empty >members/carol; rm members/dave", 1),
        ("echo red >members/bob; rm members/dave", 0),
    ],
)
def test_a_removed_key_is_stale_only_with_a_new_reader(folder, backend, edit, code):
    """The members store only a hash of the ID, so the evidence must come from the run's keys."""
    team = Team(folder, backend, MEMBERS % f"sha1({TEAM_ID})")
    ann = save(team, "ann", "rm teams/empty")
    save(team, "bob", edit).kl(APPLY_SAVED)
    assert ("has new dependents" in ann.kl(APPLY_SAVED, code)) == bool(code)


@pytest.mark.costly
def test_a_new_reader_through_a_local_value(folder, backend):
    lead = 'locals { lead = T.team["red"].id }\nR "lead" { input = sha1(local.lead) }'
    team = Team(folder, backend, lead + MEMBERS % TEAM_ID)
    ann = save(team, "ann", "rm teams/empty")
    save(team, "bob", "sed -i s/red/empty/ main.tf").kl(APPLY_SAVED)
    assert "has new dependents: terraform_data.lead" in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
def test_an_edit_of_an_earlier_reader_leaves_a_replacement_valid(folder, backend):
    page = 'R "page" { input = [T.team["empty"].input, "draft"] }'
    team = Team(folder, backend, page + MEMBERS % TEAM_ID)
    ann = save(team, "ann", "echo 2 >teams/empty")
    save(team, "bob", "sed -i s/draft/final/ main.tf").kl(APPLY_SAVED)
    assert "1 destroyed" in ann.kl(APPLY_SAVED)


SERVICES = f"""
module "service" {{
  source   = "./service"
  for_each = yamldecode(file("images.yml"))
  image    = each.value
}}
R "grant" {{
  for_each = yamldecode(file("grants.yml"))
  input    = [module.service[each.key].id, each.value]
}}
-- service/main.tf --
variable "image" {{}}
R "repo" {{}}
R "task" {{
  triggers_replace = var.image
  {PAUSE}
}}
output "id" {{ value = T.repo.id }}
-- images.yml --
{{a: old, b: 1, c: 1}}
-- grants.yml --
a: pull
b: read
"""


@pytest.mark.costly
def test_the_rest_of_a_module_stops_no_reader_of_its_output(folder, backend):
    team = Team(folder, backend, SERVICES)
    ann = save(team, "ann", "sed -i s/old/new/ images.yml")
    bob = save(team, "bob", "sed -i s/pull/push/ grants.yml")
    carol = save(team, "carol", "echo c: pull >>grants.yml")
    dave = save(team, "dave", "sed -i s/read/write/ grants.yml")
    bob.kl(APPLY_SAVED)
    carol.kl(APPLY_SAVED)
    with ann.applying(APPLY_SAVED):
        dave.kl(APPLY_SAVED)


def choose_edit(chance, directory, token):
    """Return a shell command that leaves a valid configuration."""
    members = {path.name: path.read_text().strip() for path in sorted(directory.glob("members/*"))}
    teams = sorted(path.name for path in directory.glob("teams/*"))
    team, member = chance.choice(teams), chance.choice(list(members))
    edits = [
        f"echo 1 >teams/{token}; echo {token} >members/{token}",
        f"echo {team} >members/{token}",
        f"echo {token} >teams/{team}",
    ]
    if members[member] != team:
        edits.append(f"echo {team} >members/{member}")
    leavers = [f"members/{name}" for name in members if members[name] == team]
    if "members/carol" not in leavers:  # so that one member always stays
        edits += [f"rm teams/{team} {' '.join(leavers)}"] * 2
    return chance.choice(edits)


@pytest.mark.costly
@pytest.mark.parametrize("seed", SEEDS)
def test_concurrent_runs_leave_no_reference_to_a_destroyed_object(folder, backend, seed):
    chance, team = random.Random(seed), Team(folder, backend, MEMBERS % TEAM_ID)
    both_passed = 0
    for step in range(5):
        edits = {
            name: choose_edit(chance, team.main.folder, name) for name in (f"a{step}", f"b{step}")
        }
        first, second = (save(team, name, edit) for name, edit in edits.items())
        first.kl(APPLY_SAVED)
        team.merge(first)
        done = kl(second.terraform).attempt(*APPLY_SAVED.split())
        print(edits, done.exit_code)
        if done.exit_code == 0:
            both_passed += 1
            team.merge(second)
        else:
            assert "stale" in done.out + done.err

        stored = {block["name"]: block["instances"] for block in backend.get().json()["resources"]}
        used = {each["attributes"]["input"]["value"] for each in stored["member"]}
        assert used <= {each["attributes"]["id"] for each in stored["team"]}
        team.main.kl(APPLY)
        assert effects(full_plan(team.main.terraform)) == {}
        team.main.shell("rm full.plan")
    assert both_passed
