"""A pull request has one comment with the plan of its newest commit."""

import pytest

from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.stub_kl import arguments

pytestmark = pytest.mark.slow


def test_a_pull_request_has_one_comment_with_the_newest_summary(scripts):
    request = scripts.propose({"main.tf": "first plan"})
    scripts.push(request, {"main.tf": "second plan"})
    run = scripts.plan(request)
    assert run.exit_code == 0, run.log
    assert "-values" in arguments(run, "plan")
    (comment,) = request.comments
    assert "second plan" in comment["body"]


def test_the_summary_stays_text(scripts):
    text = """`a["@all $(echo b) %s \\n ü & 'c'"]`\n"""
    assert text in scripts.propose({"main.tf": text}).last_comment


@pytest.mark.parametrize("platform", [GitLab])
def test_the_summary_has_no_quick_action(scripts):
    assert "\n/" not in scripts.propose({"main.tf": "/close\n"}).last_comment


def test_the_run_of_an_old_commit_posts_nothing(scripts):
    request = scripts.open({"main.tf": "first plan"})
    old = request.head
    scripts.push(request, {"main.tf": "second plan"})
    assert scripts.plan(request, old).exit_code == 0
    assert request.comments == []


def test_the_comment_does_not_change_after_the_merge(scripts):
    request = scripts.propose({"main.tf": "first plan"})
    scripts.push(request, {"main.tf": "second plan"})
    scripts.merge(request)
    assert scripts.plan(request).exit_code == 0
    (comment,) = request.comments
    assert "first plan" in comment["body"]


def test_a_failure_before_the_plan_replaces_the_old_summary(scripts):
    request = scripts.propose({"main.tf": "first plan"})
    scripts.stub("kl", "exit 1")
    scripts.plan(request)
    (comment,) = request.comments
    assert "The plan job failed" in comment["body"]
    assert "first plan" not in comment["body"]


@pytest.mark.parametrize("methods", [set(), {"GET"}])
def test_a_plan_that_cannot_be_posted_fails_the_run(scripts, methods):
    scripts.api.allowed_methods = methods
    run = scripts.plan(scripts.open({"main.tf": "a plan"}))
    assert "This job needs" in run.log
    assert run.exit_code == 1


@pytest.mark.parametrize("platform", [GitHub])
def test_a_fork_ends_with_a_message(scripts):
    scripts.head_repository = "bob/infra"
    run = scripts.plan(scripts.open({"main.tf": "a plan"}))
    (line,) = run.log.splitlines()
    assert line.startswith("::error::A pull request from a fork is not planned")
    assert run.exit_code == 1


def test_a_branch_that_is_behind_is_planned_with_the_later_merges(scripts):
    request = scripts.open({"README.md": "a note"})
    scripts.commit("after the other merge")
    scripts.plan(request)
    assert "after the other merge" in request.last_comment
