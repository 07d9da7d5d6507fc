"""A pipeline may overwrite its own deployments, whoever triggers it, but not work from a desk."""

import pytest

from tests.support.teams.branches import APPLY, SKIP, STOP, WARNING, Team

pytestmark = pytest.mark.slow

APP = """
R "app" { input = { image = "v1", size = "small" } }
R "service" { input = T.app.output }
-- db.tf --
R "db" { input = "old-db" }
"""


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, APP)


def job(team, actor, **variables):
    engineer = team.clone(actor)
    engineer.terraform.variables.update(CI="true", **variables)
    engineer.shell("git checkout -qB main")
    return engineer


def test_a_rollback_by_another_person_only_warns(team):
    rollback = job(team, "bob")
    team.main.commit("main.tf", "v1", "v2")
    job(team, "alice").kl(APPLY)
    assert "nothing is left" in rollback.kl(SKIP, 1)
    assert WARNING in rollback.kl(APPLY)
    assert not team.has('"v2"')


@pytest.mark.costly
def test_a_job_overwrites_only_the_values_that_its_commit_edits(team):
    alice = team.clone("alice")
    alice.edit("main.tf", "v1", "v2")
    alice.kl(APPLY)
    team.main.commit("main.tf", "small", "large")
    assert STOP in job(team, "bob").kl(APPLY, 1)
    team.main.shell("git reset -q --hard HEAD^")
    team.main.commit("main.tf", "v1", "v3")
    deploy = job(team, "bob")
    deploy.kl("plan -changed -out=plan.log")
    assert WARNING in deploy.kl("apply plan.log")


@pytest.mark.costly
def test_pull_requests_of_one_actor_are_told_apart(team):
    first, second = (job(team, "bot", GITHUB_REF=f"refs/pull/{no}/merge") for no in (1, 2))
    first.commit("main.tf", "v1", "draft")
    first.kl(SKIP)
    first.edit("main.tf", "draft", "first-image")
    first.shell("commit amended --amend")
    first.terraform.variables["KL_ACTOR"] = "reviewer"
    first.kl(SKIP)

    second.commit("db.tf", "old-db", "second-db")
    second.terraform.variables["KL_ACTOR"] = "reviewer"
    assert "the work of reviewer in pull request 1" in second.kl(SKIP)
    assert team.has("first-image")
    assert STOP in job(team, "bot").kl(APPLY, 1)
    assert WARNING in second.kl(APPLY)  # as on a staging state for all pull requests


@pytest.mark.costly
def test_a_detached_branch_pipeline_may_amend_its_own_work(team):
    pipeline = job(team, "alice", CI_COMMIT_BRANCH="topic")
    pipeline.shell("git checkout -q --detach")
    pipeline.commit("db.tf", "old-db", "tpyo")
    pipeline.kl(SKIP)
    pipeline.edit("db.tf", "tpyo", "typo")
    pipeline.shell("commit amended --amend")
    pipeline.kl(SKIP)
    assert team.has("typo")
