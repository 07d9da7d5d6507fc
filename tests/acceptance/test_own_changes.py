"""A branch's own change is applied after a squash, and is never left out as a colleague's."""

import zipfile

import pytest

from tests.support.teams.branches import APPLY, BASE_PLAN, SKIP, STOP, Team

pytestmark = pytest.mark.slow

SEATS = """
R "seat" {
  for_each = yamldecode(file("seats.yml"))
  input    = each.value
}
-- seats.yml --
ann: old-ann
ben: old-ben
cy: old-cy
-- web.tf --
R "web" { input = "old-web" }
"""
GUEST = "guest: admin"


def with_guest(folder, backend, text=SEATS, providers=()):
    """Return a team, and Alice, who has applied a new seat from her branch."""
    team = Team(folder, backend, text, providers)
    alice = team.clone("alice")
    alice.commit("seats.yml", "", GUEST)
    alice.kl(APPLY)
    return team, alice


@pytest.mark.costly
def test_a_squash_beside_another_edit_needs_no_plan_of_the_base(folder, backend):
    team, alice = with_guest(folder, backend)
    team.main.commit("seats.yml", "old-ann", "new-ann")
    team.merge(alice, squash=True)
    bob = team.clone("bob")
    bob.commit("seats.yml", GUEST, "")
    assert BASE_PLAN not in bob.kl(SKIP)
    assert not team.has("guest")


@pytest.mark.variant
@pytest.mark.opentofu
def test_a_removal_after_an_amended_merge_is_applied(folder, backend):
    team, alice = with_guest(folder, backend)
    team.merge_amended(alice, "seats.yml")
    bob, carol = team.clone("bob"), team.clone("carol")
    carol.commit("seats.yml", "old-ann", "carol-ann")
    carol.kl(APPLY)
    bob.edit("seats.yml", GUEST, "")
    assert bob.kl(SKIP).count(BASE_PLAN) == 1
    assert not team.has("guest")
    assert team.has("carol-ann")
    assert bob.shell("git status --porcelain") == "M seats.yml"


@pytest.mark.costly
def test_the_base_has_its_own_modules_variable_files_and_outputs(folder, backend):
    text = """
variable "size" {}
R "web" { input = var.size }
-- size.auto.tfvars --
size = "small"
-- site/main.tf --
R "page" {
  lifecycle { prevent_destroy = true }
}
"""
    call = 'module "site" { source = "./site" }\noutput "port" { value = 1 }'
    team = Team(folder, backend, text)
    alice = team.clone("alice")
    alice.edit("size.auto.tfvars", "small", "large")
    alice.commit("site.tf", "", call)
    alice.terraform("init")
    alice.kl(APPLY)
    team.merge_amended(alice, "site.tf")

    bob = team.clone("bob")
    bob.edit("size.auto.tfvars", "large", "small")
    bob.shell("rm -r site.tf .terraform/modules; commit back")
    line = f"plan -changed -var-file={bob.folder}/size.auto.tfvars -out=plan.log"
    assert "add -allow-removed" in bob.kl(line, 1)
    assert "warning" not in bob.kl(f"{line} -allow-removed")
    bob.kl("apply plan.log")
    assert "No changes" in bob.terraform("plan")


@pytest.mark.costly
def test_the_base_builds_no_archive(folder, backend):
    text = (
        SEATS.replace("each.value", "data.archive_file.code.type")
        + """
R "function" { input = data.archive_file.code.output_md5 }
data "archive_file" "code" {
  type        = "zip"
  source_file = "code.txt"
  output_path = "code.log"
}
-- code.txt --
old-code
"""
    )
    team, _ = with_guest(folder, backend, text, ["archive"])
    bob = team.clone("bob")
    bob.commit("code.txt", "old-code", "new-code")
    printed = bob.kl(SKIP)
    assert "what is left out could not be confirmed" in printed
    assert "its plan would run data.archive_file.code" in printed
    assert "new-code" in zipfile.Path(bob.folder / "code.log", "code.txt").read_text()
    assert "may be this branch's own" in bob.kl(SKIP, 1)


@pytest.mark.costly
def test_a_plan_of_only_reverts_is_empty_on_a_branch(folder, backend):
    text = 'variable "suffix" { default = "" }' + SEATS.replace(
        "each.value", "[each.value, var.suffix]"
    )
    team, _ = with_guest(folder, backend, text)
    bob = team.clone("bob")
    bob.commit("web.tf", "", "# A comment.")
    printed = bob.kl(SKIP)
    assert "No changes" in printed
    assert BASE_PLAN not in printed
    assert "var.suffix from outside git" in bob.kl(f"{SKIP} -var=suffix=", 1)
    assert "nothing is left to apply" in team.main.kl(SKIP, 1)
    assert team.has("guest")


@pytest.mark.costly
def test_an_emptied_plan_writes_the_branchs_own_output(folder, backend):
    team, _ = with_guest(folder, backend, SEATS + 'output "port" { value = 1 }\n')
    bob, carol = team.clone("bob"), team.clone("carol")
    bob.edit("web.tf", "value = 1", "value = 2")
    bob.commit("web.tf", "", 'output "ann" { value = T.seat["ann"].input }')
    carol.commit("web.tf", "", 'output "cy" { value = T.seat["cy"].input }')
    carol.kl("plan -changed -skip-reverts -detailed-exitcode", 2)
    carol.kl(SKIP)
    assert backend.get().json()["outputs"]["cy"]["value"] == "old-cy"
    bob.kl(SKIP)
    carol.commit("web.tf", "value = 1", "value = 3")
    assert "output.port may be this branch's own" in carol.kl(SKIP, 1)


@pytest.mark.costly
@pytest.mark.parametrize("other_release", ["old-ann", "new-ann"])
def test_a_hotfix_of_a_long_lived_branch_is_protected(folder, backend, other_release):
    team = Team(folder, backend, SEATS)
    team.main.shell("git checkout -qb staging")
    team.main.edit("seats.yml", "old-ann", other_release)
    team.main.commit("web.tf", "old-web", "broken")
    team.main.terraform.apply()
    team.main.shell("git checkout -q main")
    alice, bob = team.clone("alice"), team.clone("bob")
    for engineer in (alice, bob):
        engineer.shell("git reset -q --hard origin/staging")
    alice.commit("web.tf", "broken", "old-web")
    alice.kl(APPLY)
    bob.commit("seats.yml", "old-cy", "bob-cy")
    assert STOP in bob.kl(APPLY, 1)
    bob.kl(SKIP)
    assert not team.has("broken")


@pytest.mark.costly
def test_only_an_inherited_removal_without_a_commit_is_left_out(folder, backend):
    team = Team(folder, backend, SEATS)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("seats.yml", "", GUEST)
    alice.terraform.apply()
    bob.commit("seats.yml", "ben: old-ben\n", "")
    printed = bob.kl(SKIP)
    assert 'left out: the destruction of terraform_data.seat["guest"], which' in printed
    assert team.has('"guest"')
    assert not team.has("old-ben")
    bob.follow(printed, "guest")
    assert not team.has('"guest"')


@pytest.mark.costly
def test_git_that_refuses_the_checkout_is_named(folder, backend):
    team, _ = with_guest(folder, backend)
    bob = team.clone("bob")
    bob.commit("web.tf", "old-web", "bob-web")
    bob.shell("git config core.repositoryformatversion 99")
    printed = bob.kl("apply -f web.tf -skip-reverts -auto-approve")
    assert "reverts are not checked, because git cannot read this checkout: " in printed
    assert "found 99" in printed
    assert 'terraform_data.seat["guest"] of alice' in bob.kl(SKIP, 1)


@pytest.mark.costly
def test_a_stale_submodule_lacks_the_edits_of_a_contained_commit(folder, backend, tmp_path):
    git = "git -c protocol.file.allow=always"
    team = Team(folder, backend, SEATS)
    modules = tmp_path / "modules"
    team.main.shell(f"git init -qb main {modules}; cd {modules}; touch main.tf; commit empty")
    team.main.shell(f"{git} submodule -q add {modules} modules")
    team.main.commit("teams.tf", "", 'module "teams" { source = "./modules" }')
    team.main.terraform("init")
    bob = team.clone("bob")
    bob.shell(f"{git} submodule -q update --init")

    (modules / "main.tf").write_text('resource "terraform_data" "new_team" {}')
    team.main.shell(f"(cd {modules}; commit team); {git} submodule -q update --remote; commit bump")
    team.main.kl(APPLY)
    bob.shell(f"{git} pull -q --ff-only origin main")
    bob.edit("web.tf", "old-web", "bob-web")
    for line in (APPLY, SKIP):
        printed = bob.kl(f"{line} -allow-removed", 1)
        assert "run git submodule update" in printed
        assert "-target" not in printed
    bob.shell(f"{git} submodule -q update")
    bob.kl(APPLY)
    assert team.has("new_team")


@pytest.mark.costly
def test_the_default_branch_writes_an_output_beside_a_revert(folder, backend):
    team, _ = with_guest(folder, backend)
    team.main.commit("web.tf", "", 'output "cy" { value = T.seat["cy"].input }')
    team.main.kl(SKIP)
    assert backend.get().json()["outputs"]["cy"]["value"] == "old-cy"
    assert team.has("guest")


@pytest.mark.costly
def test_an_own_edit_that_a_colleague_has_overwritten_is_not_left_out(folder, backend):
    team, alice = with_guest(folder, backend)
    team.main.commit("web.tf", "old-web", "new-web")
    team.main.kl("apply -auto-approve -allow-reverts")
    assert "cannot leave out" in alice.kl(SKIP, 1)


@pytest.mark.costly
def test_a_removal_from_a_branch_that_was_applied_at_a_desk_is_not_left_out(folder, backend):
    _, alice = with_guest(folder, backend)
    alice.edit("seats.yml", GUEST, "# none")
    alice.shell("commit amended --amend")
    alice.terraform.variables.update(KL_ACTOR="bot", PULL_NUM="1", HEAD_BRANCH_NAME="alice")
    assert "cannot leave out" in alice.kl(SKIP, 1)


@pytest.mark.costly
def test_the_base_of_a_declared_root_has_its_variables(folder, backend):
    text = 'variable "stage" { default = "" }' + SEATS.replace("each.value", "var.stage")
    team, _ = with_guest(folder, backend, text)
    table = f'name = "prod"\naddress = "{backend.address}"\nvariables = {{ stage = "" }}'
    team.main.commit(".kl.toml", "", f"[[root]]\n{table}")
    bob = team.clone("bob")
    bob.terraform.variables["KL_STATE_URL"] = backend.server.url
    bob.commit("seats.yml", "ann: old-ann", "ann: unused")
    assert "warning" not in bob.kl(f"{SKIP} -root=prod")
    for line in (f"{APPLY} -root=prod", f"{APPLY} -recursive"):
        printed = bob.kl(line, 1)
        assert "run: kl apply -root=prod '-target=" in printed
        assert "TF_VAR_" not in printed


@pytest.mark.costly
def test_the_merge_of_a_branchs_last_run_counts_for_its_earlier_ones(folder, backend):
    team, alice = with_guest(folder, backend)
    alice.commit("seats.yml", "", "second: x")
    alice.kl(APPLY)
    assert 'seat["guest"] at' in team.main.kl("plan")
    team.merge(alice, squash=True)
    team.main.commit("seats.yml", GUEST, "")
    team.main.commit("web.tf", "old-web", "new-web")
    team.main.kl(SKIP)
    assert not team.has("guest")


@pytest.mark.costly
def test_an_open_edit_of_an_amended_merge_is_left_out(folder, backend):
    team, alice = with_guest(folder, backend)
    team.merge_amended(alice, "seats.yml")
    bob, carol = team.clone("bob"), team.clone("carol")
    bob.commit("seats.yml", "admin", "bob-role")
    bob.kl(SKIP)
    carol.commit("web.tf", "old-web", "carol-web")
    carol.kl(SKIP)
    assert team.has("bob-role")


@pytest.mark.costly
def test_own_uncommitted_runs_of_another_branch_are_spared(folder, backend):
    team = Team(folder, backend, SEATS)
    alice = team.clone("alice")
    for old, new in (("old-ann", "draft"), ("draft", "first-task")):
        alice.edit("seats.yml", old, new)
        alice.kl(SKIP)
    alice.shell("commit first; git checkout -qb second origin/main")
    alice.commit("web.tf", "old-web", "second-task")
    alice.kl(SKIP)
    alice.commit("seats.yml", "old-ann", "conflict")
    assert "cannot leave out" in alice.kl(SKIP, 1)
    assert team.has("first-task")


@pytest.mark.costly
def test_a_plan_that_skips_reverts_vouches_only_for_the_other_objects(folder, backend):
    team, alice = with_guest(folder, backend)
    team.merge_amended(alice, "seats.yml")
    carol = team.clone("carol")
    carol.commit("seats.yml", "old-ann", "carol-ann")
    carol.kl(APPLY)
    team.main.kl(SKIP, 1)
    team.main.commit("seats.yml", GUEST, "")
    team.main.commit("web.tf", "old-web", "new-web")
    assert "only if the work of carol" in team.main.kl(SKIP)
    assert not team.has("guest")
    assert team.has("carol-ann")


@pytest.mark.costly
def test_the_first_scoped_apply_of_a_team_leaves_out_reverts(folder, backend):
    team = Team(folder, backend, SEATS, caches_results=False)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("seats.yml", "", GUEST)
    alice.kl("apply -auto-approve")
    bob.commit("web.tf", "old-web", "bob-web")
    assert "use -skip-reverts with -changed" in bob.kl("apply -auto-approve", 1)
    assert 'left out: terraform_data.seat["guest"]' in bob.kl(SKIP)
    team.assert_applied(alice, bob)


@pytest.mark.costly
def test_a_file_is_compared_with_branches_outside_its_scope(folder, backend):
    text = 'locals { acl = "public" }\nR "bucket" { input = local.acl }'
    team = Team(folder, backend, text)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("main.tf", "public", "private")
    alice.kl(SKIP)
    bob.commit("web.tf", "", 'R "web" {}')
    bob.kl("apply -f web.tf -skip-reverts -auto-approve")

    apply_logs = "apply -f logs.tf -skip-reverts -auto-approve"
    bob.commit("logs.tf", "", 'R "logs" { input = local.acl }')
    assert "rely on different versions of local.acl" in bob.kl(apply_logs, 1)
    team.merge(alice, squash=True)
    bob.shell("git pull -q --rebase origin main")
    bob.kl(apply_logs)
    team.assert_applied(bob)
