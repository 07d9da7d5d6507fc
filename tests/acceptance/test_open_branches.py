"""With -skip-reverts, an open branch never leaves a wrong object, and each stop has a way on.

Every test ends with Terraform's plan of the merged code.
"""

import pytest

from tests.support.teams.branches import SKIP, Team

pytestmark = pytest.mark.slow

BUCKETS = """
locals { cfg = yamldecode(file("cfg.yml")) }
R "bucket" {
  for_each = local.cfg.buckets
  input    = [local.cfg.acl, local.cfg.sizes[each.value], "tls1"]
}
-- cfg.yml --
acl: public

sizes: {small: 1, large: 9}

buckets:
  a: small

  b: large
"""
GRANTS = """
locals {
  repos = yamldecode(file("repos.yml"))
  teams = yamldecode(file("teams.yml"))
}
R "grant" {
  for_each = merge([for r, t in local.repos : { for p in local.teams[t] : "${r}-${p}" => r }]...)
}
-- repos.yml --
shop: red
-- teams.yml --
red: [stayer, leaver]
"""
CALL = """
module "org" {
  source = "./org"
  dns    = "old-dns"

  size   = "old-size"
}
-- org/main.tf --
variable "dns" {}
variable "size" {}
R "dns" { input = var.dns }
R "vm" { input = var.size }
"""
EMPTY = """
R "user" { for_each = toset(concat(yamldecode(file("a.yml")), yamldecode(file("b.yml")))) }
-- a.yml --
[]
-- b.yml --
[]
-- other.tf --
R "other" {}
"""
DOMAIN = """
R "site" { input = { domain = "old.test", port = 5432, ping = 5432, size = 2, owner = "web-team" } }
"""
URL = '"${upper(T.site.output.domain)}:${T.site.output.port}/a:${T.site.output.size}-slim"'
MONITOR = ("monitor.tf", "", f'R "monitor" {{ input = {URL} }}')
IN_REGION = ("monitor.tf", "", 'R "monitor" { input = [T.site.id, "us-east-2"] }')
NEW_BUCKET = ("cfg.yml", "", "  c: small")
RESIZE = ("main.tf", "size = 2", "size = 3")
PRIVATE = ("cfg.yml", "public", "private")
SAVE = "plan -changed -skip-reverts -out=plan.log"
STOP = "rely on different versions of"


def backups(for_each):
    return ("backup.tf", "", f'R "backup" {{ for_each = {for_each} }}')


def pull_request(team, name, number, edit):
    engineer = team.clone(name)
    engineer.terraform.variables.update(PULL_NUM=str(number), HEAD_BRANCH_NAME=name)
    engineer.commit(*edit)
    return engineer


def open_both(folder, backend, anns, bobs, text=BUCKETS):
    """Return the team, and the pull requests 1 and 2."""
    team = Team(folder, backend, text)
    return team, pull_request(team, "ann", 1, anns), pull_request(team, "bob", 2, bobs)


def wait_for_the_merge(team, first, second):
    """Squash the first branch, and then update and apply the second one."""
    team.merge(first, squash=True)
    second.shell("git pull -q --rebase origin main")
    second.kl(SKIP)
    team.assert_applied(second)


@pytest.mark.variant
@pytest.mark.opentofu
def test_a_new_plan_does_not_repeat_the_stale_one(folder, backend):
    team, ann, bob = open_both(folder, backend, NEW_BUCKET, PRIVATE)
    ann.kl(SAVE)
    bob.kl(SKIP)
    assert "has applied another value of cfg.yml: acl" in ann.kl("apply plan.log", 1)
    printed = ann.kl(SAVE, 1)
    assert f"{STOP} cfg.yml: acl" in printed
    assert "wait for the merge of pull request 2" in printed
    wait_for_the_merge(team, bob, ann)


@pytest.mark.parametrize(
    ("text", "anns", "bobs", "name"),
    [
        (BUCKETS, backups("local.cfg.buckets"), NEW_BUCKET, "cfg.yml: buckets"),
        *(
            pytest.param(*scene, marks=pytest.mark.costly)
            for scene in [
                (BUCKETS, NEW_BUCKET, backups("local.cfg.buckets"), "cfg.yml: buckets"),
                (BUCKETS, NEW_BUCKET, backups("T.bucket"), "cfg.yml: buckets"),
                (BUCKETS, NEW_BUCKET, ("main.tf", "tls1", "tls3"), "terraform_data.bucket"),
                (
                    GRANTS,
                    ("teams.yml", ", leaver", ""),
                    ("repos.yml", "", "payroll: red"),
                    "the inputs of the loop of terraform_data.grant",
                ),
            ]
        ),
    ],
    ids=["key after new block", "new block after key", "loop over a block", "text", "offboarding"],
)
def test_edits_that_interact_wait_for_the_merge(folder, backend, text, anns, bobs, name):
    team, ann, bob = open_both(folder, backend, anns, bobs, text)
    ann.kl(SKIP)
    assert f"{STOP} {name}" in bob.kl(SKIP, 1)
    wait_for_the_merge(team, ann, bob)


@pytest.mark.parametrize(
    "edit",
    [
        ("org/block.tf", "", 'R "access_block" {}'),
        pytest.param(("org/main.tf", 'R "vm" { input = var.size }', ""), marks=pytest.mark.costly),
    ],
    ids=["new block", "deleted block"],
)
def test_a_new_call_waits_for_the_blocks_of_its_module(folder, backend, edit):
    call = ("new.tf", "", 'module "new" {\n source = "./org"\n dns = 1\n size = 2\n}')
    team, ann, bob = open_both(folder, backend, edit, call, CALL)
    ann.kl(f"{SKIP} -allow-removed")
    assert f"{STOP} the inputs of the loop of the calls of org" in bob.kl(SKIP, 1)
    team.merge(ann)
    bob.shell("git pull -q --rebase origin main")
    bob.kl(SKIP)
    team.merge(bob)
    team.main.terraform("init")
    team.assert_applied()


@pytest.mark.parametrize(
    "edit",
    [
        ("port = 5432", "port = 6543"),
        pytest.param(("old.", "new."), marks=pytest.mark.costly),
        pytest.param(("size = 2", "size = 3"), marks=pytest.mark.costly),
    ],
)
def test_an_update_waits_for_a_new_object_that_has_its_old_value(folder, backend, edit):
    team, ann, bob = open_both(folder, backend, MONITOR, ("main.tf", *edit), DOMAIN)
    bob.kl(SAVE)
    ann.kl(SKIP)
    assert "has changed terraform_data.monitor" in bob.kl("apply plan.log", 1)
    assert "may need that of terraform_data.monitor" in bob.kl(SKIP, 1)
    wait_for_the_merge(team, ann, bob)


@pytest.mark.costly
def test_the_printed_command_takes_back_an_abandoned_pull_request(folder, backend):
    team, ann, bob = open_both(folder, backend, NEW_BUCKET, PRIVATE)
    ann.kl(SKIP)
    bob.follow(bob.kl(SKIP, 1), "pull request 1")
    bob.kl(SKIP)
    team.assert_applied(bob)


@pytest.mark.costly
def test_a_pull_request_that_waits_for_this_one_can_be_merged_into_it(folder, backend):
    team, ann, bob = open_both(folder, backend, PRIVATE, NEW_BUCKET)
    ann.kl(SKIP)
    assert "merge its branch into this one" in bob.kl(SKIP, 1)
    bob.shell(f"git pull -q --no-rebase --no-edit {ann.folder} ann")
    bob.kl(SKIP)
    team.assert_applied(bob)


@pytest.mark.costly
@pytest.mark.parametrize("edit", [PRIVATE, ("main.tf", "tls1", "tls3")], ids=["value", "text"])
def test_an_edit_that_was_taken_back_does_not_count(folder, backend, edit):
    path, old, new = edit
    bobs = ("cfg.yml", "  a: small", "  d: small\n  a: small")
    team, ann, bob = open_both(folder, backend, NEW_BUCKET, bobs)
    ann.commit(path, old, new)
    ann.kl(SKIP)
    ann.commit(path, new, old)
    ann.kl(SKIP)
    bob.kl(SKIP)
    team.assert_applied(ann, bob)


@pytest.mark.costly
def test_an_earlier_run_of_the_other_branch_counts(folder, backend):
    block = ("backup.tf", "", 'R "backup" {\n for_each = local.cfg.buckets\n input = "daily"\n}')
    team, ann, bob = open_both(folder, backend, block, NEW_BUCKET)
    ann.kl(SKIP)
    ann.commit("backup.tf", "daily", "hourly")
    ann.kl(SKIP)
    assert f"{STOP} cfg.yml: buckets" in bob.kl(SKIP, 1)
    wait_for_the_merge(team, ann, bob)


@pytest.mark.parametrize(
    ("text", "anns", "bobs"),
    [
        (CALL, ("main.tf", "old-dns", "new-dns"), ("main.tf", "old-size", "new-size")),
        pytest.param(BUCKETS, ("cfg.yml", "9", "8"), NEW_BUCKET, marks=pytest.mark.costly),
        (EMPTY, ("a.yml", "[]", "[ann]"), ("b.yml", "[]", "[bob]")),
        pytest.param(DOMAIN, MONITOR, ("main.tf", "web-team", "ops"), marks=pytest.mark.costly),
        pytest.param(DOMAIN, IN_REGION, RESIZE, marks=pytest.mark.costly),
    ],
    ids=[
        "two arguments of a call",
        "another row",
        "first keys",
        "a value that a new object lacks",
        "a digit of a region",
    ],
)
def test_other_edits_go_side_by_side(folder, backend, text, anns, bobs):
    team, ann, bob = open_both(folder, backend, anns, bobs, text)
    ann.kl(SKIP)
    bob.kl(SKIP)
    team.assert_applied(ann, bob)
