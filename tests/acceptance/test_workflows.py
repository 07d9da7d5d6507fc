"""The scripts of the example workflows around a stub of kl. test_docs_rollout has the real kl."""

import shlex

import pytest

from tests.support.network.comment_api import running_api
from tests.support.network.identity import running_issuer
from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab, extended

pytestmark = pytest.mark.slow

only_github = pytest.mark.parametrize("repository", [GitHub], indirect=True)
only_gitlab = pytest.mark.parametrize("repository", [GitLab], indirect=True)

# The summary of a plan is the text of main.tf.
KL = """
echo "kl $*" >&2
status=0
while [ $# -gt 0 ]; do
  case $1 in
    -summary) cat main.tf >"$2" ;;
    -out) touch "$2" ;;
    -detailed-exitcode) status=2 ;;
    -list) echo '[{"name": "a b:prod", "directory": "a b"}, {"name": "c", "directory": "c"}]' ;;
    apply) if [ -d "a b" ]; then touch "a b/errored.tfstate"; status=1; fi ;;
  esac
  shift
done
exit $status
"""


@pytest.fixture(scope="module")
def issuer():
    with running_issuer() as running:
        yield running


@pytest.fixture(params=[GitHub, GitLab])
def repository(request, issuer, tmp_path):
    with running_api() as api:
        made = request.param(tmp_path, api.url, issuer, "app", api)
        made.stub("kl", KL)
        yield made


def arguments(job, command):
    (line,) = (line for line in job.log.splitlines() if line.startswith(f"kl {command} "))
    return set(shlex.split(line))


@pytest.mark.variant
def test_a_pull_request_has_one_comment_with_the_newest_summary(repository):
    for text in ("first plan", "second plan"):
        job = repository.run("pull_request", repository.commit(text))
        assert job.exit_code == 0, job.log
    (comment,) = repository.api.comments
    assert "second plan" in comment["body"]


def test_the_comment_is_found_behind_a_page_of_imitations(repository):
    for _ in range(100):
        repository.api.add("<!-- kilolock plan -->", author="bob")
    repository.api.add("the report of another workflow")
    for text in ("first plan", "second plan"):
        repository.run("pull_request", repository.commit(text))
    (comment,) = repository.api.comments[101:]
    assert "second plan" in comment["body"]


def test_the_summary_stays_text(repository):
    text = """`a["@all $(echo b) %s \\n ü & 'c'"]`\n"""
    repository.run("pull_request", repository.commit(text))
    assert text in repository.api.comments[0]["body"]


@only_gitlab
def test_the_summary_has_no_quick_action(repository):
    repository.run("pull_request", repository.commit("/close\n"))
    assert "\n/" not in repository.api.comments[0]["body"]


def test_the_rerun_of_an_old_commit_posts_nothing(repository):
    old = repository.commit("first plan")
    repository.commit("second plan")
    repository.run("pull_request", old)
    assert repository.api.comments == []


def test_a_failure_before_the_plan_replaces_the_old_summary(repository):
    repository.run("pull_request", repository.commit("first plan"))
    repository.stub("kl", "exit 1")
    repository.run("pull_request", repository.commit("second plan"))
    (comment,) = repository.api.comments
    assert "The plan job failed" in comment["body"]


@pytest.mark.parametrize("methods", [set(), {"GET"}])
def test_a_missing_permission_fails_no_job(repository, methods):
    repository.api.allowed_methods = methods
    job = repository.run("pull_request", repository.commit("a plan"))
    assert "Cannot post the summary" in job.log
    assert job.exit_code == 0


@only_github
def test_a_fork_ends_with_a_message(repository):
    repository.head_repository = "bob/infra"
    job = repository.run("pull_request", repository.commit("a plan"))
    (line,) = job.log.splitlines()
    assert line.startswith("::error::A pull request from a fork is not planned")
    assert job.exit_code == 1


@pytest.mark.parametrize(
    ("file", "is_harmless"), [("CHANGELOG.md", True), ("docs/a.md", True), ("boot.sh", False)]
)
def test_a_commit_after_the_plan(repository, file, is_harmless):
    review = repository.run("push", repository.commit("a plan"))
    repository.commit("later", file)
    job = review.approve()
    assert ("kl apply" in job.log) == is_harmless
    assert ("This approval is outdated" in job.log) != is_harmless


@only_github
def test_a_person_starts_the_second_review(repository):
    waits = """-out) echo '{"roots": [{"waiting": true}]}' >"$2" ;;\napply) status=1 ;;"""
    repository.stub("kl", KL.replace('-out) touch "$2" ;;', waits))
    job = repository.run("push", repository.commit("a plan")).approve()
    assert job.exit_code == 1
    assert "Start their second review" in job.summary
    assert "/actions/workflows/terraform.yml" in job.summary


def test_a_manual_run_passes_on_its_overrides(repository):
    review = repository.run(
        "workflow_dispatch",
        repository.commit("a plan"),
        accept_deletions=True,
        ignore_other_states=True,
        ignore_policies="tags -destroy",
    )
    shared = {"-accept-deletions", "-ignore-policy=tags", "-ignore-policy=-destroy"}
    assert arguments(review, "plan") >= shared
    assert arguments(review.approve(), "apply") >= shared | {"-ignore-other-states"}
    assert set(review.summary.split()) >= shared | {"-ignore-other-states"}


@pytest.mark.parametrize("event", ["pull_request", "push"])
def test_a_review_has_the_values(repository, event):
    assert "-values" in arguments(repository.run(event, repository.commit("a plan")), "plan")


def test_the_shell_does_not_interpret_a_selection(repository):
    repository.commit("", "-only=a-file")
    review = repository.run(
        "workflow_dispatch",
        repository.commit("a plan"),
        only="* $(false);`false`",
        exclude="*.tf\n-destroy",
    )
    flags = {"-only=*", "-only=$(false);`false`", "-exclude=*.tf", "-exclude=-destroy"}
    assert arguments(review, "plan") >= flags
    assert set(review.summary.split()) >= flags


@only_gitlab
def test_a_merge_takes_no_selection_from_a_variable(repository):
    review = repository.run("push", repository.commit("a plan"), only="app")
    assert "-only=app" not in arguments(review, "plan")


@only_gitlab
def test_a_merge_takes_no_override_from_a_variable(repository):
    review = repository.run("push", repository.commit("a plan"), accept_deletions=True)
    assert "-accept-deletions" not in arguments(review.approve(), "apply")


@only_gitlab
@pytest.mark.parametrize("keyword", ["tags", "image", "inherit"])
def test_the_apply_has_the_runners_of_the_plan(repository, keyword):
    jobs = repository.workflow("gitlab")
    jobs[".terraform-runner"]["tags"] = ["terraform"]
    plan, apply = extended(jobs, "terraform-review"), extended(jobs, ".terraform-apply")
    assert apply[keyword] == plan[keyword]


def test_the_nightly_run_checks_the_policies(repository):
    assert "kl check" in repository.run("schedule", repository.commit("a plan")).log


def test_a_failed_recovery_is_repeated_and_reported(repository):
    repository.stub("sleep", "")
    repository.commit("", "a b/main.tf")
    repository.commit("", "c/main.tf")
    job = repository.run("push", repository.commit("a plan")).approve()
    attempts = [line for line in job.log.splitlines() if "recover" in line.split()]
    assert attempts == ["kl recover -root=a b:prod"] * 4
    assert "The recovery failed" in job.log


@only_gitlab
def test_a_branch_that_is_behind_is_planned_with_the_later_merges(repository):
    branch = repository.commit("before the other merge")
    repository.commit("after the other merge")
    repository.api.head = branch
    repository.run("pull_request", branch)
    (comment,) = repository.api.comments
    assert "after the other merge" in comment["body"]
