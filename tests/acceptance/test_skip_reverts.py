"""-skip-reverts applies a checkout's own edits, and leaves a colleague's work as it is."""

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.slow

MONOLITH = """
-- repos.tf --
locals { repos = yamldecode(file("repos.yml")) }
R "repo" {
  for_each = local.repos
  input    = each.value
}
R "access" {
  for_each = local.repos
  input    = T.repo[each.key].id
}
-- repos.yml --
a: { topic: old-topic-a, owner: old-owner-a }
b: { topic: old-topic-b, owner: old-owner-b }
c: { topic: old-topic-c, owner: old-owner-c }
-- main.tf --
R "db" { triggers_replace = "old-db" }
R "replica" { input = [T.db.id, "old-replica"] }
R "web" { input = "old-web" }
"""
OUTPUTS = """
-- outputs.tf --
output "repos" { value = { for name, repo in T.repo : name => repo.output.topic } }
output "names" { value = keys(local.repos) }
output "both" { value = [T.db.triggers_replace, T.web.output] }
"""
NEW_KEY = ("repos.yml", "a: {", "new-of-{who}: {{ topic: {who}-topic }}\na: {{")


def by(engineer, name, edit):
    """Commit an edit, in whose new text {who} stands for a name."""
    file, old, new = edit
    engineer.commit(file, old, new.format(who=name))


def after_alice(folder, backend, alices, bobs, text=MONOLITH):
    """Apply Alice's edit, and return the team, Alice, and Bob with his edit."""
    team = Team(folder, backend, text)
    alice, bob = team.clone("alice"), team.clone("bob")
    by(alice, "alice", alices)
    alice.kl(f"{APPLY} -allow-removed")
    by(bob, "bob", bobs)
    return team, alice, bob


def assert_merged_code_is_applied(team, *engineers):
    for engineer in engineers:
        team.merge(engineer)
    assert "No changes" in team.main.terraform("plan")


def outputs(backend):
    return {name: each["value"] for name, each in backend.get().json()["outputs"].items()}


TOPIC_A = ("repos.yml", "old-topic-a", "{who}-topic")
TOPIC_C = ("repos.yml", "old-topic-c", "{who}-topic")
LAST_KEY = ("repos.yml", "", "last-of-{who}: {{ topic: {who}-topic }}")
REMOVED_KEY = ("repos.yml", "a: { topic: old-topic-a, owner: old-owner-a }\n", "")
WEB = ("main.tf", "old-web", "{who}-web")
DB = ("main.tf", "old-db", "{who}-db")


@pytest.mark.variant
@pytest.mark.opentofu
def test_two_branches_each_add_an_entry(folder, backend):
    team, alice, bob = after_alice(folder, backend, NEW_KEY, LAST_KEY)
    assert "-skip-reverts" in bob.kl(APPLY, 1)
    printed = bob.kl(SKIP)
    assert (
        'left out: terraform_data.access["new-of-alice"], terraform_data.repo["new-of-alice"],'
        " which would revert the work of alice"
    ) in printed
    assert printed.count("Plan: ") == 1
    assert "2 added, 0 changed, 0 destroyed" in printed
    assert "Warning" not in printed
    # What was left out has no receipt.
    assert "alice last applied" in bob.kl("plan -changed")
    assert_merged_code_is_applied(team, alice, bob)


@pytest.mark.parametrize(
    ("alices", "bobs"),
    [
        (TOPIC_A, TOPIC_C),
        (DB, WEB),
        pytest.param(REMOVED_KEY, TOPIC_C, marks=pytest.mark.costly),
        pytest.param(TOPIC_A, LAST_KEY, marks=pytest.mark.costly),
        pytest.param(("new.tf", "", 'R "new" {{}}'), WEB, marks=pytest.mark.costly),
        pytest.param(WEB, REMOVED_KEY, marks=pytest.mark.costly),
        pytest.param(REMOVED_KEY, LAST_KEY, marks=pytest.mark.costly),
    ],
    ids=[
        "update",
        "replacement",
        "removed key",
        "update beside new key",
        "block",
        "removal",
        "new key beside removed one",
    ],
)
def test_both_edits_are_live(folder, backend, alices, bobs):
    team, alice, bob = after_alice(folder, backend, alices, bobs)
    assert "left out: " in bob.kl(SKIP)
    assert_merged_code_is_applied(team, alice, bob)


@pytest.mark.costly
@pytest.mark.parametrize("line", ["apply -f repos.tf -auto-approve", "plan -changed -out=plan.log"])
def test_it_works_with_a_file_and_with_a_saved_plan(folder, backend, line):
    team, alice, bob = after_alice(folder, backend, TOPIC_A, TOPIC_C)
    bob.kl(f"{line} -skip-reverts")
    if "-out" in line:
        assert "Warning" not in bob.kl("apply plan.log")
    assert_merged_code_is_applied(team, alice, bob)


@pytest.mark.costly
def test_an_object_that_both_have_edited_stops(folder, backend):
    team, _, bob = after_alice(folder, backend, TOPIC_A, ("repos.yml", "old-owner-a", "bob-owner"))
    printed = bob.kl(SKIP, 1)
    assert 'cannot leave out the changes to terraform_data.repo["a"] of alice' in printed
    assert team.has("alice-topic")
    assert not team.has("bob-owner")


@pytest.mark.costly
def test_a_change_that_needs_a_removed_object_stops(folder, backend):
    user = ("user.tf", "", 'R "user" {{ input = T.repo["a"].id }}')
    team, _, bob = after_alice(folder, backend, REMOVED_KEY, user)
    assert 'terraform_data.repo["a"] of alice; update the checkout' in bob.kl(SKIP, 1)
    assert not team.has("old-topic-a")


@pytest.mark.costly
def test_an_object_that_a_colleagues_new_one_uses_is_not_destroyed(folder, backend):
    user = ("user.tf", "", 'R "user" {{ input = T.repo["a"].id }}')
    team, _, bob = after_alice(folder, backend, user, REMOVED_KEY)
    assert "may need that of terraform_data.user" in bob.kl(SKIP, 1)
    assert team.has("old-topic-a")


@pytest.mark.costly
def test_prevent_destroy_protects_only_against_the_checkouts_own_edits(folder, backend):
    text = MONOLITH.replace("  input    = each.value", "lifecycle { prevent_destroy = true }")
    team, _, bob = after_alice(folder, backend, NEW_KEY, LAST_KEY, text)
    bob.kl(SKIP)
    assert team.has("new-of-alice")
    assert team.has("last-of-bob")
    bob.commit("repos.yml", "b: { topic: old-topic-b, owner: old-owner-b }\n", "")
    assert "Instance cannot be destroyed" in bob.kl(SKIP, 1)


@pytest.mark.costly
def test_an_amended_commit_is_applied_again(folder, backend):
    team, _, bob = after_alice(folder, backend, TOPIC_A, TOPIC_C, MONOLITH + OUTPUTS)
    bob.kl(SKIP)
    bob.edit("repos.yml", "bob-topic", "amended")
    bob.shell("git commit -qa --amend --no-edit")
    bob.kl(SKIP)
    assert outputs(backend)["repos"] == {"a": "alice-topic", "b": "old-topic-b", "c": "amended"}
    assert not team.has("bob-topic")
    bob.edit("repos.yml", "amended", "old-topic-c")
    bob.shell("git commit -qa --amend --no-edit --allow-empty")
    bob.kl(SKIP)
    assert not team.has("amended")


@pytest.mark.costly
def test_an_edit_inside_an_unknown_value_of_a_removed_object_stops(folder, backend):
    text = MONOLITH.replace("T.repo[each.key].id", '"${T.repo[each.key].id} ${each.value.owner}"')
    text = text.replace("= each.value\n", "= each.value.topic\n")
    edit = ("repos.yml", "old-owner-a", "bob-owner")
    team, _, bob = after_alice(folder, backend, REMOVED_KEY, edit, text)
    bob.commit("main.tf", "old-web", "bob-web")
    assert "of alice; update the checkout" in bob.kl(SKIP, 1)
    assert not team.has("bob-web")


@pytest.mark.costly
def test_own_work_of_another_branch_is_left_out_even_if_it_was_not_committed(folder, backend):
    team = Team(folder, backend, MONOLITH)
    alice = team.clone("alice")
    alice.edit("repos.yml", "old-topic-a", "first-task")
    alice.kl(APPLY)
    alice.shell("commit first; git checkout -qb second origin/main")
    alice.commit("main.tf", "old-web", "second-task")
    alice.kl(SKIP)
    assert team.has("first-task")
    assert team.has("second-task")


@pytest.mark.costly
def test_an_output_that_is_written_after_the_apply_is_a_change_of_its_run(folder, backend):
    _, _, bob = after_alice(folder, backend, TOPIC_A, TOPIC_C, MONOLITH + OUTPUTS)
    assert "updated from this checkout after the apply: output.repos" in bob.kl(SKIP)
    objects = [{"address": "output.repos"}]
    (run,) = backend.server.call("last_runs", state=backend.name, objects=objects, actor="carol")
    assert run["actor"] == "bob"


@pytest.mark.costly
def test_a_count_that_both_have_changed_stops(folder, backend):
    text = 'R "node" { count = 3 }'
    longer, shorter = ("main.tf", "3", "4"), ("main.tf", "3", "2")
    _, _, bob = after_alice(folder, backend, longer, shorter, text)
    assert "may need that of terraform_data.node[3]" in bob.kl(SKIP, 1)


@pytest.mark.costly
def test_a_new_module_instance_does_not_need_a_removed_one(folder, backend):
    text = """
module "service" {
  source   = "./service"
  for_each = yamldecode(file("repos.yml"))
}
-- service/main.tf --
R "role" {}
R "app" { input = T.role.id }
-- repos.yml --
a: { topic: old-topic-a, owner: old-owner-a }
b: {}
"""
    team, alice, bob = after_alice(folder, backend, REMOVED_KEY, LAST_KEY, text)
    bob.kl(SKIP)
    assert_merged_code_is_applied(team, alice, bob)


@pytest.mark.costly
def test_a_removed_block_is_destroyed_in_a_module_instance_that_has_a_revert(folder, backend):
    text = """
module "service" {
  source   = "./service"
  for_each = yamldecode(file("repos.yml"))
  topic    = each.value
}
-- service/main.tf --
variable "topic" {}
R "app" { input = var.topic }
R "legacy" {}
-- repos.yml --
a: old-topic-a
c: old-topic-c
"""
    team, _, bob = after_alice(folder, backend, TOPIC_A, TOPIC_C, text)
    bob.commit("service/main.tf", 'R "legacy" {}', "")
    assert "1 changed, 2 destroyed" in bob.kl(f"{SKIP} -allow-removed")
    assert team.has("alice-topic")


@pytest.mark.costly
def test_an_output_gets_both_changes(folder, backend):
    team, alice, bob = after_alice(folder, backend, TOPIC_A, TOPIC_C, MONOLITH + OUTPUTS)
    bob.kl(SKIP)
    assert outputs(backend)["repos"] == {"a": "alice-topic", "b": "old-topic-b", "c": "bob-topic"}
    assert_merged_code_is_applied(team, alice, bob)


@pytest.mark.costly
def test_an_output_that_would_lose_a_new_key_keeps_its_value(folder, backend):
    _, _, bob = after_alice(folder, backend, NEW_KEY, LAST_KEY, MONOLITH + OUTPUTS)
    assert "kl could not write output.names" in bob.kl(SKIP, 1)
    assert outputs(backend)["names"] == ["a", "b", "c", "new-of-alice"]
    assert {"new-of-alice", "last-of-bob"} <= outputs(backend)["repos"].keys()


@pytest.mark.parametrize(
    "line", ["plan -recursive", "plan", "plan -target=T.web", "apply -changed -allow-reverts"]
)
def test_it_is_refused_elsewhere(terraform, line):
    done = kl(terraform).attempt(*line.replace("T.", "terraform_data.").split(), "-skip-reverts")
    assert done.exit_code != 0
    assert "-skip-reverts" in done.err


@pytest.mark.costly
def test_a_new_key_waits_for_the_merge_of_a_rename(folder, backend):
    text = 'R "user" { for_each = toset(["a"]) }'
    rename = ("main.tf", 'R "user"', 'moved {{\nfrom = T.user\nto = T.member\n}}\nR "member"')
    _, _, bob = after_alice(folder, backend, rename, ("main.tf", '"a"', '"a", "b"'), text)
    assert 'may need that of terraform_data.user["a"]' in bob.kl(SKIP, 1)
