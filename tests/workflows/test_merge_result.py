"""A merge's run is red only if it leaves work for a person, and its comment says which."""

import shutil

import pytest

from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.guides import resource, stored_inputs
from tests.support.teams.stub_kl import applied, before_apply

pytestmark = pytest.mark.slow


def assert_nothing_is_left(run, request):
    assert run.exit_code == 0, run.log
    assert request.last_comment.startswith("**Applied.**")
    assert "with the review" not in request.last_comment + run.summary + run.log


def test_a_direct_push_without_changes_is_green(scripts):
    run = scripts.run("push", scripts.commit("a note", "README.md"))
    assert run.exit_code == 0, run.log
    assert "with the review" not in run.summary + run.log


def test_an_expired_review_without_changes_is_green(scripts):
    request = scripts.propose({"README.md": "a note"})
    scripts.api.expire_artifacts()
    assert_nothing_is_left(scripts.land(request), request)


def test_a_late_run_that_stops_is_green_if_a_later_merge_has_done_its_work(scripts):
    request = scripts.propose({"main.tf": "first"})
    late = scripts.merge(request)
    scripts.land(scripts.propose({"main.tf": "first and second"}))
    before_apply(scripts, "exit 1")
    assert_nothing_is_left(scripts.run("push", late), request)


@pytest.mark.costly
def test_an_unapplied_update_of_an_unbound_attribute_is_offered(repository):
    """It may be an image's tag, and the nightly job does not report it."""
    repository.variables["TF_VAR_job"] = "first"
    request = repository.propose(
        {
            "main.tf": 'variable "job" {}\n' + resource("a", "${var.job}"),
            ".kl.toml": 'unbound_attributes = ["terraform_data.input", "var.job"]\n',
        }
    )
    assert repository.land(request).exit_code == 0
    repository.variables["TF_VAR_job"] = "second"
    request = repository.open({"README.md": "a note"})
    assert repository.land(request).exit_code == 1
    assert repository.apply_offer(request.last_comment).exit_code == 0


def test_a_failed_apply_is_red_although_the_next_plan_is_empty(repository):
    """A provider stores an update, and then fails while it waits for the rollout."""
    real = shutil.which("terraform")
    repository.stub("terraform", f'{real} "$@" || exit; case " $* " in *" apply "*) exit 1 ;; esac')
    request = repository.propose({"main.tf": resource("a", "a1")})
    run = repository.land(request)
    assert run.exit_code == 1
    assert request.last_comment.startswith("**The apply job failed.")
    assert "a new plan finds nothing to do" in request.last_comment


def test_a_first_attempt_applies_its_own_commit_and_a_rerun_the_newest(scripts):
    commit = scripts.merge(scripts.propose({"main.tf": "old"}))
    scripts.commit("new")
    before_apply(scripts, 'echo "the checkout is $(cat main.tf)"')
    run = scripts.run("push", commit)
    assert "the checkout is old" in run.log
    assert "the checkout is new" in run.rerun().log


@pytest.mark.parametrize("platform", [GitLab])
def test_a_gitlab_that_counts_no_retries_applies_the_newest_commit(scripts):
    scripts.counts_retries = False
    commit = scripts.merge(scripts.propose({"main.tf": "old"}))
    scripts.commit("new")
    before_apply(scripts, 'echo "the checkout is $(cat main.tf)"')
    assert "the checkout is new" in scripts.run("push", commit).log


def test_a_result_that_cannot_be_posted_fails_no_run(scripts):
    request = scripts.propose({"main.tf": "shown"})
    scripts.api.allowed_methods = {"GET"}
    assert scripts.land(request).exit_code == 0
    assert applied(scripts) == "shown"


@pytest.mark.parametrize("platform", [GitHub])
@pytest.mark.parametrize("signal", ["INT", "TERM"])
def test_the_signal_that_cancels_the_apply_reaches_kl(scripts, signal):
    """The step must also wait for kl, or the recovery would miss the file."""
    on_signal = f"echo kl got {signal}; touch errored.tfstate; exit 1"
    before_apply(scripts, f"trap '{on_signal}' {signal}; kill -{signal} $PPID; while :; do :; done")
    run = scripts.land(scripts.propose({"main.tf": "shown"}))
    assert f"kl got {signal}" in run.log
    assert "The recovery failed" in run.log


def test_a_failed_recovery_is_red_although_nothing_is_left(scripts):
    before_apply(scripts, 'touch "a b/errored.tfstate"; exit 1')
    request = scripts.propose({"a b/main.tf": "", "c/main.tf": ""})
    run = scripts.land(request)
    attempts = [line for line in run.log.splitlines() if "recover" in line.split()]
    assert attempts == ["kl recover -root=a b:prod"] * 4
    assert "The recovery failed" in run.log
    assert run.exit_code == 1
    assert request.last_comment.startswith("**The apply job failed.")


@pytest.mark.costly
@pytest.mark.parametrize(("platform", "is_declared"), [(GitHub, True), (GitLab, False)])
def test_a_workflow_recovers_a_state_that_was_not_saved(server, repository, is_declared):
    # The server rejects this method, so the apply can neither save nor unlock, as in an outage.
    outage = "export TF_HTTP_UPDATE_METHOD=PATCH TF_HTTP_UNLOCK_METHOD=PATCH"
    real = shutil.which("terraform")
    repository.stub("terraform", f'case " $* " in *" apply "*) {outage} ;; esac; exec {real} "$@"')
    backend = repository.backend()
    repository.git("rm", "backend.tf", "main.tf")
    if is_declared:
        backend = 'terraform {\nbackend "http" {}\n}'
        address = f"{server.url}/v1/states/{repository.state}"
        table = f'[[root]]\ndirectory = "app"\nname = "prod"\naddress = "{address}"\n'
        repository.commit(table, ".kl.toml")
    repository.commit(backend, "app/backend.tf")
    # The recovery lists all roots, also those that the run has left out.
    repository.commit('terraform {\nbackend "http" {}\n}', "broken/backend.tf")
    repository.commit("resource {", "broken/main.tf")
    repository.commit(resource("a", "a1"), "app/main.tf")
    review = repository.by_hand(exclude="broken")

    run = repository.apply_offer(review.summary, exclude="broken")
    assert "saved errored.tfstate" in run.log, run.log
    assert "The state was recovered" in run.log
    assert run.exit_code == 1
    assert stored_inputs(server, repository.state) == {"a": "a1"}
    assert "kl -chdir=app unlock" in run.log
