"""An apply does not undo a colleague's work, and stops only on evidence."""

import re

import pytest

from tests.support.teams.branches import APPLY, STOP, WARNING, Team

pytestmark = pytest.mark.slow

MONOLITH = """
-- repos.tf --
R "repo" {
  for_each = yamldecode(file("repos.yml"))
  input    = each.value
}
-- repos.yml --
a: old-a
b: old-b
-- web.tf --
R "web" { input = "old-web" }
-- db.tf --
R "db" { input = "old-db" }
"""
PULL = "git pull -q --no-rebase --no-edit origin main"


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, MONOLITH)


@pytest.fixture
def alice(team):
    return team.clone("alice")


@pytest.fixture
def bob(team):
    return team.clone("bob")


def last_run(backend, columns):
    query = f"select {columns} from kl.apply_runs where state_name = %(name)s order by started_at"
    return backend.rows(query)[-1]


@pytest.mark.variant
@pytest.mark.opentofu
def test_an_outdated_checkout_stops_until_it_is_updated(team, alice, bob):
    alice.commit("repos.yml", "", "c: alice-repo")
    alice.kl(APPLY)
    bob.commit("db.tf", "old-db", "bob-db")
    notices = bob.kl(APPLY, 1)
    commit = alice.shell("git rev-parse HEAD")[:12]
    assert re.search(
        rf'warning: alice last applied terraform_data.repo\["c"\] at \d{{4}}-.* on branch alice'
        rf" from commit {commit}, which this checkout does not contain",
        notices,
    )
    assert STOP in notices
    assert team.has("alice-repo")
    assert last_run(team.backend, "result") == ("stopped",)

    team.merge(alice)
    bob.shell(PULL)
    bob.commit("repos.yml", "alice-repo", "bob-repo")
    assert "warning" not in bob.kl(APPLY)


@pytest.mark.costly
def test_an_apply_without_a_scope_stops_until_the_merge(team, alice, bob):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl("apply -auto-approve")
    bob.commit("db.tf", "old-db", "bob-db")
    assert STOP in bob.kl("apply -auto-approve", 1)
    bob.kl("plan -out=kl.log")
    bob.terraform("plan", "-out=terraform.log")
    for name in ("kl.log", "terraform.log"):
        assert STOP in bob.kl(f"apply {name}", 1), name
    assert team.has("alice-web")

    # Only a plan of the base can show that Bob has the edit.
    team.merge_amended(alice, "web.tf")
    bob.shell(PULL)
    bob.commit("web.tf", "alice-web", "bob-web")
    assert WARNING not in bob.kl("apply -auto-approve")
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_an_apply_without_a_scope_takes_back_abandoned_work(team, alice, bob):
    alice.commit("repos.yml", "", "c: alice-repo")
    alice.kl(APPLY)
    bob.commit("db.tf", "old-db", "bob-db")
    bob.follow(bob.kl("apply -auto-approve", 1), "alice")
    bob.kl("apply -auto-approve")
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_the_override_is_recorded(team, alice, bob):
    alice.commit("repos.yml", "b: old-b\n", "")
    alice.kl(APPLY)
    assert STOP in bob.kl("apply -f repos.yml -auto-approve", 1)
    assert WARNING in bob.kl("apply -f repos.yml -auto-approve -allow-reverts")
    assert team.has("old-b")
    assert last_run(team.backend, "overrides") == (["-allow-reverts"],)


@pytest.mark.costly
def test_every_plan_warns_and_only_a_review_or_a_destroy_goes_on(team, alice, bob):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    for scope in ("", "-changed", "-f web.tf", "-target=T.web", "-recursive", "-destroy"):
        assert WARNING in bob.kl(f"plan {scope}"), scope
    for scope in ("-target=T.web", "-destroy -target=T.web", "-recursive -changed", "-recursive"):
        assert STOP in bob.kl(f"apply {scope} -auto-approve", 1), scope
    assert "-allow-reverts, or answer yes" in bob.kl("apply -f web.tf", 1)
    assert WARNING not in bob.kl("apply -f db.tf -auto-approve")
    assert team.has("alice-web")

    bob.kl("plan -recursive -changed -out=review.json -summary=plan.md")
    assert WARNING in (bob.folder / "plan.md").read_text()
    for number, line in enumerate(("-recursive review.json", "-destroy -auto-approve")):
        assert WARNING in bob.kl(f"apply {line}"), line
        assert not team.has("alice-web")
        alice.commit("web.tf", "alice-web", f"alice-web{number}")
        alice.kl(APPLY + " -allow-reverts")


@pytest.mark.costly
def test_a_saved_plan_still_reverts_after_a_pull(team, alice, bob):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    assert WARNING in bob.kl("plan -changed -out=saved")
    team.merge(alice)
    bob.shell(PULL)
    assert STOP in bob.kl("apply saved", 1)
    bob.kl("apply -allow-reverts saved")
    assert team.has("old-web")


@pytest.mark.costly
def test_a_saved_plan_records_the_edits_that_it_was_made_from(alice, bob):
    alice.edit("web.tf", "old-web", "alice-web")
    alice.kl("plan -changed -out=saved")
    alice.shell("git stash -q")
    alice.kl("apply saved")
    assert STOP in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_uncommitted_edits_are_missing_only_for_others(team, alice, bob):
    alice.edit("web.tf", "old-web", "draft")
    alice.kl(APPLY)
    alice.edit("web.tf", "draft", "alice-web")
    assert "warning" not in alice.kl(APPLY)
    assert "from uncommitted edits of commit" in bob.kl(APPLY, 1)

    alice.shell("commit later")
    team.merge(alice, squash=True)
    bob.shell(PULL)
    bob.edit("web.tf", "alice-web", "bob-web")
    assert "warning" not in bob.kl("plan")


@pytest.mark.costly
def test_no_view_has_the_hash_of_an_uncommitted_file(team, alice):
    alice.edit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    run, shown = last_run(team.backend, "apply_id, to_jsonb(apply_runs)::text")
    ((hashes,),) = team.backend.server.rows(
        f"select source -> 'uncommitted' from kl_internal.apply_runs where id = '{run}'"
    )
    assert len(hashes) == 1
    assert hashes[0] not in shown


@pytest.mark.costly
def test_files_that_the_plan_does_not_read_do_not_count(alice, bob):
    alice.edit("NOTES.md", "", "first draft")
    alice.commit("web.tf", "old-web", "alice-web")
    alice.edit("db.tf", "old-db", "unfinished")
    alice.edit("scratch.txt", "", "untracked")
    alice.kl("apply -f web.tf -auto-approve")
    bob.commit("web.tf", "old-web", "alice-web")
    bob.edit("web.tf", "alice-web", "bob-web")
    assert "warning" not in bob.kl("plan")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_clean_plan_vouches_for_an_amended_branch(team, alice, bob):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    alice.edit("web.tf", "", "# reviewed")
    alice.shell("commit amended --amend")
    alice.kl("plan -changed")  # so the plan of the merge has a receipt, and skips the block
    team.merge(alice, squash=True)
    outdated = team.clone("carol")
    outdated.shell("git reset -q --hard HEAD^")
    bob.shell(PULL)
    bob.commit("web.tf", "alice-web", "bob-web")
    assert "planning the base" in bob.kl("plan")  # only that shows the edit to be his own

    assert "planned 0 of 3 blocks" in team.main.kl("plan -changed")
    assert WARNING in outdated.kl("plan -f web.tf")
    notices = bob.kl("plan")
    assert "warning" not in notices
    assert "planning the base" not in notices


@pytest.mark.costly
def test_a_skipped_root_vouches_too(team, alice, bob):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    alice.commit("web.tf", "", "# reviewed")
    alice.kl("plan -recursive -changed")
    team.merge(alice, squash=True)
    assert "1 skipped" in team.main.kl("plan -recursive -changed")
    bob.shell(PULL)
    bob.commit("web.tf", "alice-web", "bob-web")
    assert "warning" not in bob.kl("plan")


@pytest.mark.costly
def test_a_plan_with_uncommitted_edits_or_a_change_vouches_for_nothing(team, alice, bob):
    alice.commit("repos.yml", "old-a", "alice-a")
    alice.kl(APPLY)
    team.main.kl("plan -changed")
    team.main.kl("plan -f db.tf")
    team.main.edit("repos.yml", "old-a", "alice-a")
    team.main.kl("plan -changed")
    assert STOP in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_another_object_of_the_block_is_no_revert(team, alice):
    alice.commit("repos.yml", "old-a", "alice-a")
    alice.kl(APPLY)
    team.main.commit("repos.yml", "old-b", "bob-b")
    team.main.commit("repos.yml", "old-a", "alice-a")
    assert "warning" not in team.main.kl(APPLY)


@pytest.mark.costly
@pytest.mark.parametrize(
    "actors",
    [
        ({"KL_ACTOR": "deploy@runner-1"}, {"KL_ACTOR": "deploy@runner-2"}),
        ({"CI": "true"}, {"TF_BUILD": "True"}),
    ],
    ids=["named", "unnamed"],
)
def test_a_pipeline_on_two_hosts_only_warns(team, actors):
    first, second, person = (team.clone("") for _ in range(3))
    first.terraform.variables.update(actors[0])
    second.terraform.variables.update(actors[1])
    first.commit("web.tf", "old-web", "preview")
    first.kl(APPLY)
    assert STOP in person.kl(APPLY, 1)
    assert WARNING in second.kl(APPLY)


@pytest.mark.costly
def test_a_file_that_each_job_generates_is_not_missing(alice, bob):
    for job in (alice, bob):
        job.edit("generated.tf", "", 'R "generated" { input = T.web.output }')
    alice.kl(APPLY)
    bob.commit("db.tf", "", "")
    bob.shell("git rm -q --cached generated.tf; git commit -q --amend --no-edit")
    bob.edit("web.tf", "old-web", "bob-web")
    assert "warning" not in bob.kl("plan")


@pytest.mark.costly
def test_no_stop_without_a_history(team, alice):
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    team.main.commit("README.md", "", "later")
    shallow, unrelated, outside = team.clone("bob", depth=1), team.clone("carol"), team.clone("dan")
    unrelated.shell("git checkout -q --orphan new; commit again")
    outside.shell("rm -rf .git")
    for engineer in (unrelated, outside):
        assert "warning" not in engineer.kl("plan -changed")
    assert "warning" not in shallow.kl("plan -f web.tf")
    assert WARNING in shallow.kl(APPLY)


@pytest.mark.costly
def test_skip_reverts_outside_git_names_a_way_on(team, alice):
    alice.edit("web.tf", "old-web", "alice-web")
    alice.shell("rm -rf .git")
    printed = alice.kl(f"{APPLY} -skip-reverts", 1)
    assert "kl: stopped: -skip-reverts needs git" in printed
    assert "or omit -skip-reverts" in printed
    alice.kl(APPLY)
    assert team.has("alice-web")
    assert "No changes" in alice.terraform("plan")


@pytest.mark.costly
def test_edits_that_could_not_be_recorded_only_warn(alice, bob):
    alice.shell("git remote rename origin elsewhere")
    alice.commit("web.tf", "old-web", "alice-web")
    alice.kl(APPLY)
    assert WARNING in bob.kl(APPLY)


@pytest.mark.costly
def test_a_move_an_output_and_a_new_block_are_protected(alice, bob):
    alice.edit("web.tf", '"web"', '"site"')
    alice.edit("web.tf", "", "moved {\nfrom = T.web\nto = T.site\n}")
    alice.commit("db.tf", "", 'output "port" { value = 1 }\nR "new" {}')
    alice.kl(APPLY)
    notices = bob.kl(APPLY + " -allow-removed", 1)
    assert "output.port, terraform_data.new, terraform_data.site, terraform_data.web at" in notices
    for line, code in (("plan -changed -out=saved", 1), ("plan -f db.tf", 0)):
        notices = bob.kl(line, code)
        assert "does not contain; update the checkout" in notices
        assert not re.search("add -allow-removed|name it with -target", notices)
    assert "add -allow-removed" in bob.kl(APPLY + " -allow-reverts", 1)


@pytest.mark.costly
def test_a_failed_apply_protects_what_it_has_changed(alice, bob):
    alice.edit("web.tf", "old-web", "alice-web")
    alice.edit("db.tf", '"old-db"', "T.broken.id")
    fails = 'provisioner "local-exec" { command = "false" }'
    alice.commit("db.tf", "", f'R "broken" {{\ninput = T.web.output\n{fails}\n}}')
    alice.kl(APPLY, 1)
    assert STOP in bob.kl("apply -f web.tf -auto-approve", 1)
    bob.edit("db.tf", "old-db", "bob-db")
    assert WARNING not in bob.kl("apply -f db.tf -auto-approve")


@pytest.mark.costly
def test_no_hint_leads_to_a_revert(folder, backend):
    rules = """
        -- rules.tf --
        R "rule" {
          for_each = yamldecode(file("repos.yml"))
          input    = [T.repo[each.key].id, each.value]
        }
        module "service" {
          source   = "./service"
          for_each = yamldecode(file("repos.yml"))
          image    = each.value
        }
        -- service/main.tf --
        variable "image" {}
        R "task" { input = var.image }
    """
    team = Team(folder, backend, MONOLITH + re.sub(r"(?m)^ +", "", rules))
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("repos.yml", "", "c: alice-repo")
    alice.kl(APPLY)
    bob.commit("repos.yml", "old-a", "bob-a")
    for target in ('T.rule["a"]', 'module.service["a"]'):
        notices = bob.kl(f"plan '-target={target}'", 1)
        assert re.search(r'too; alice last applied \S+\["c"\].*; update the checkout', notices)
        assert "add -target" not in notices
