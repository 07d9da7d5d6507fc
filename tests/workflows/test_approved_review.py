"""A merge applies only the review that the bot's comment showed for its last commit."""

import pytest

from tests.support.network.comment_api import BOT
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.stub_kl import applied

pytestmark = pytest.mark.slow


def marker(run, request):
    return f"<!-- kilolock plan --><!-- review {run.number} --><!-- commit {request.head} -->"


def assert_not_applied(scripts, run):
    assert applied(scripts) == "initial"
    assert run.exit_code == 1, run.log


@pytest.mark.parametrize(
    "how",
    [
        pytest.param("squash", marks=pytest.mark.quick),
        pytest.param("merge", marks=pytest.mark.costly),
        pytest.param("rebase", marks=pytest.mark.costly),
    ],
)
def test_a_merge_applies_the_review_of_its_comment(scripts, how):
    request = scripts.propose({"main.tf": "shown"})
    shown = dict(request.comments[0])
    run = scripts.land(request, how)
    assert run.exit_code == 0, run.log
    assert applied(scripts) == "shown"
    plan, result = request.comments
    assert plan == shown
    assert result["body"].startswith("**Applied.**")


def test_the_comment_is_found_behind_a_page_of_imitations(scripts):
    other = scripts.plan(scripts.open({"main.tf": "another pull request's plan"}))
    request = scripts.open({"main.tf": "first plan"})
    scripts.push(request, {"main.tf": "shown"})
    for _ in range(100):
        scripts.api.add_comment(request, marker(other, request), author="bob")
    scripts.api.add_comment(request, f"Another workflow quotes:\n{marker(other, request)}", BOT)
    scripts.plan(request)
    scripts.plan(request)
    assert len(request.comments) == 102

    scripts.land(request)
    assert applied(scripts) == "shown"


def test_a_marker_in_a_summary_names_no_review(scripts):
    """The summary is in the comment of a failed plan, and then in the result of the merge."""
    other = scripts.plan(scripts.open({"main.tf": "another pull request's plan"}))
    request = scripts.open({"main.tf": "broken"})
    scripts.variables["SUMMARY_PREFIX"] = f"{marker(other, request)}\n"
    scripts.plan(request)
    assert marker(other, request) in request.last_comment
    run = scripts.land(request)
    assert marker(other, request) in request.last_comment
    assert_not_applied(scripts, run)


def test_the_comment_of_an_earlier_commit_approves_nothing(scripts):
    request = scripts.propose({"main.tf": "first plan"})
    scripts.push(request, {"main.tf": "never planned"})
    assert_not_applied(scripts, scripts.land(request))

    assert "never planned" in request.last_comment
    assert scripts.apply_offer(request.last_comment).exit_code == 0
    assert applied(scripts) == "never planned"


def test_a_comment_that_loses_the_race_with_the_merge_approves_nothing(scripts):
    request = scripts.open({"main.tf": "posted too late"})
    scripts.api.before_write = lambda: request.merged_at or scripts.merge(request)
    scripts.plan(request)
    assert "posted too late" in request.last_comment
    assert_not_applied(scripts, scripts.run("push", request.commits[0]))


@pytest.mark.parametrize("platform", [GitLab])
def test_a_merge_train_does_not_replace_the_approved_plan(scripts):
    request = scripts.propose({"main.tf": "shown"})
    approved = dict(request.comments[0])
    scripts.event_type = "merge_train"
    assert scripts.plan(request).exit_code == 0
    assert request.comments == [approved]


def test_a_merge_waits_until_the_platform_knows_its_pull_request(scripts):
    request = scripts.propose({"main.tf": "shown"})
    scripts.api.lagging_lookups = 2
    assert scripts.land(request).exit_code == 0
    assert applied(scripts) == "shown"


def test_a_merge_into_another_branch_approves_nothing(scripts):
    scripts.git("branch", "staging")
    commit = scripts.merge(scripts.propose({"main.tf": "for staging"}, base="staging"))
    scripts.git("merge", "--ff-only", "staging")
    assert_not_applied(scripts, scripts.run("push", commit))


def test_a_failed_plan_is_applied_neither_by_the_merge_nor_by_its_number(scripts):
    request = scripts.open({"main.tf": "broken"})
    failed = scripts.plan(request)
    assert failed.exit_code == 1
    assert_not_applied(scripts, scripts.land(request))
    assert "The plan of main has failed" in request.last_comment
    assert "with the review" not in request.last_comment

    assert_not_applied(scripts, scripts.by_hand(review=str(failed.number)))


def test_an_expired_review_is_planned_again(scripts):
    request = scripts.propose({"main.tf": "shown long ago"})
    scripts.api.expire_artifacts()
    assert_not_applied(scripts, scripts.land(request))

    assert scripts.apply_offer(request.last_comment).exit_code == 0
    assert applied(scripts) == "shown long ago"


def test_a_direct_push_only_plans(scripts):
    run = scripts.run("push", scripts.commit("pushed"))
    assert_not_applied(scripts, run)
    assert "pushed" in run.summary

    assert scripts.apply_offer(run.log).exit_code == 0
    assert applied(scripts) == "pushed"


@pytest.mark.parametrize("platform", [GitLab])
def test_a_merge_whose_tests_fail_is_not_applied(scripts):
    request = scripts.propose({"main.tf": "shown"})
    job = "tests:\n  extends: .terraform-runner\n  rules: [if: $CI_COMMIT_SHA]\n  script: [exit 1]"
    scripts.workflow_edits["\nterraform-plan:"] = f"\n{job}\nterraform-plan:"
    assert_not_applied(scripts, scripts.land(request))
    assert request.last_comment.startswith("**Not fully applied.**")
