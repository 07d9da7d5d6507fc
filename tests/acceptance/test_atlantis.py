"""Pull requests on one root module apply side by side with the commands of examples/atlantis."""

import os

import pytest

from tests.support.teams.atlantis import Pull, apply_merged
from tests.support.teams.branches import Team

pytestmark = pytest.mark.slow

MONOLITH = """
R "repo" {
  for_each = yamldecode(file("repos.yml"))
  input    = [each.value, "public"]
}
output "repos" { value = keys(T.repo) }
-- repos.yml --
a: old-a
b: old-b
"""
FIRST_KEY = ("repos.yml", "a: old-a", "first: x\na: old-a")
LAST_KEY = ("repos.yml", "", "last: x")


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, MONOLITH)


@pytest.mark.variant
def test_two_pull_requests_are_planned_and_then_applied(team):
    pulls = Pull(team, 1, *FIRST_KEY), Pull(team, 2, *LAST_KEY)
    for pull in pulls:
        pull.plan()
    for pull in pulls:
        assert "1 added, 0 changed, 0 destroyed" in pull.apply(USER_NAME="dan")
        assert not pull.plan_file.exists()
        pull.merge()
    apply_merged(team)
    assert "No changes" in team.main.terraform("plan")

    query = """
        select distinct version.actor, run.branch, run.pull_request_url, run.has_uncommitted_edits
        from kl.apply_runs as run
        join kl.state_versions as version on version.run_id = run.apply_id::text
        where run.state_name = %(name)s and run.pull_request = 2
    """
    assert team.backend.rows(query) == [("dan", "topic-2", pulls[1].variables["PULL_URL"], False)]


@pytest.mark.costly
def test_the_default_branch_spares_a_pull_request_until_it_is_taken_back(team):
    closed, merged = Pull(team, 1, *FIRST_KEY), Pull(team, 2, *LAST_KEY)
    closed.deliver()
    merged.deliver()
    assert "No changes. Your infrastructure matches" in merged.deliver()
    merged.merge()
    printed = apply_merged(team)
    assert '["first"], which would revert the work of carol in pull request 1' in printed
    assert "would stop" not in printed
    team.main.follow(printed, "pull request 1")
    apply_merged(team)
    assert "No changes" in team.main.terraform("plan")

    team.main.commit("main.tf", "each.value", "each.typo")
    assert "Error" in apply_merged(team, 1)


def test_it_names_the_setting_that_it_needs(team):
    pull = Pull(team, 1, *FIRST_KEY)
    assert "repos.yaml" in pull.plan(1, COMMENT_ARGS=r"\-\d\e\s\t\r\o\y")
    assert "repos.yaml" in pull.apply(1, COMMENT_ARGS=r"\-\x")
    assert "workspace" in pull.plan(1, WORKSPACE="prod")
    assert "--checkout-strategy=merge" in Pull(team, 2, *LAST_KEY, depth=1).plan(1)


@pytest.mark.costly
def test_it_uses_the_projects_version_and_variable_file(team, tmp_path):
    team.main.shell("""mkdir env; echo 'size = "large"' >env/default.tfvars; commit variables""")
    text = 'variable "size" { default = "small" }\nR "web" { input = var.size }'
    pull = Pull(team, 1, "web.tf", "", text)
    binary = tmp_path / f"{pull.variables['ATLANTIS_TERRAFORM_DISTRIBUTION']}1.0.0"
    real = pull.clone.terraform.program[0]
    binary.write_text(f'#!/bin/sh\necho "$@" >>{tmp_path}/calls\nexec {real} "$@"\n')
    binary.chmod(0o755)
    pull.variables["PATH"] = f"{os.environ['PATH']}:{tmp_path}"
    pull.deliver()
    assert {"plan", "apply"} <= set((tmp_path / "calls").read_text().split())
    pull.merge()
    apply_merged(team)
    assert team.has("large")


@pytest.mark.costly
def test_a_stacked_pull_request_does_not_restore_what_its_parent_has_removed(team):
    parent, child = Pull(team, 1, *LAST_KEY), Pull(team, 2, "web.tf", "", 'R "web" {}')
    parent.deliver()
    child.clone.shell(f"git pull -q --rebase {parent.clone.folder} topic")
    parent.clone.shell("git checkout -q topic")
    parent.clone.commit("repos.yml", "last: x", "other: x")
    parent.deliver()
    child.deliver()
    assert not team.has('"last"')


@pytest.mark.costly
def test_a_pull_request_that_renames_a_file_after_its_apply_counts_as_merged(team):
    pull = Pull(team, 1, "tpyo.tf", "", 'R "web" {}')
    pull.deliver()
    pull.clone.shell("git checkout -q topic; git mv tpyo.tf web.tf; commit rename")
    pull.deliver()
    pull.merge()
    team.main.shell("rm web.tf; commit removal; touch README.md; commit later")
    printed = apply_merged(team, 2)
    assert "terraform_data.web: delete" in printed
    assert team.has('"web"')
    team.main.kl(f"{printed.rpartition('run: kl ')[2]} -auto-approve")
    assert not team.has('"web"')


@pytest.mark.costly
def test_the_job_prints_changes_of_resources_without_the_values_of_variables(team):
    team.main.commit("web.tf", "", 'variable "a" {}\nvariable "b" {}\nR "web" { input = var.a }')
    printed = apply_merged(team, 2, "-var 'a=top secret' --var=b=secret=2")
    assert "terraform_data.web: create" in printed
    assert printed.endswith('-allow-removed -var=a="${TF_VAR_a?}" -var=b="${TF_VAR_b?}"\n')
    assert "secret" not in printed
    assert not team.has('"web"')


@pytest.mark.costly
def test_the_job_spares_an_import_of_an_open_pull_request(team):
    pull = Pull(team, 1, "db.tf", "", 'R "db" {}')
    pull.clone.terraform("import", "terraform_data.db", "production")
    team.main.commit("README.md", "", "words")
    assert "left out: the destruction of terraform_data.db" in apply_merged(team)
    assert team.has("production")


@pytest.mark.costly
def test_the_author_takes_back_a_rename_and_an_import(folder, backend):
    team = Team(folder, backend, 'R "db" {}\nR "web" {}')
    text = 'R "main" {}\nmoved {\nfrom = T.db\nto = T.main\n}\n'
    text += 'R "logs" {}\nimport {\nto = T.logs\nid = "x"\n}'
    Pull(team, 1, "main.tf", 'R "db" {}', text).deliver()
    team.main.terraform.variables["KL_ACTOR"] = "carol@laptop"
    lines = team.main.kl("plan -changed").splitlines()
    position = next(n for n, line in enumerate(lines) if "only if pull request 1" in line)
    assert "destroys terraform_data.logs, terraform_data.main;" in lines[position - 1]
    assert "kl state mv or kl state rm" in lines[position - 1]
    team.main.kl("state mv terraform_data.main terraform_data.db")
    team.main.kl("state rm terraform_data.logs")
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_a_drift_check_reads_every_object_and_cannot_be_applied(team):
    check = Pull(team, -1, "README.md", "", "words")
    assert 'terraform_data.repo["b"]: Refreshing state' in check.plan()
    assert "needs a pull request" in check.apply(1)
