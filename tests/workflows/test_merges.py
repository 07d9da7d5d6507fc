"""Merges with the real kl and Terraform, under the rules of the guide."""

import pytest

from tests.support.teams.github_runner import GitHub
from tests.support.teams.guides import resource, stored_inputs

pytestmark = pytest.mark.slow

A, B = {"a.tf": resource("a", "a1")}, {"b.tf": resource("b", "b1")}


def test_a_merge_applies_its_comment_and_the_rest_waits_for_its_number(server, repository):
    first, second = repository.propose(A), repository.propose(B)
    assert "terraform_data.a" in first.last_comment
    commit = repository.merge(first)
    run = repository.run("push", commit)
    assert run.exit_code == 0, run.log
    assert first.last_comment.startswith("**Applied.**")
    (version,) = server.call("state_history", state=repository.state)
    assert (version["source"], version["git_commit"]) == ("apply", commit)

    run = repository.land(second)  # its comment was planned without a.tf
    assert run.exit_code == 1, run.log
    assert stored_inputs(server, repository.state) == {"a": "a1"}
    assert "terraform_data.b" in second.last_comment

    run = repository.apply_offer(second.last_comment)
    assert run.exit_code == 0, run.log
    assert stored_inputs(server, repository.state) == {"a": "a1", "b": "b1"}


def test_a_branch_cannot_apply(server, repository):
    request = repository.open(A)
    review = str(repository.plan(request).number)
    run = repository.run("workflow_dispatch", request.head, "refs/heads/topic", review=review)
    assert run.exit_code == 1, run.log
    assert "rule" in run.log
    assert stored_inputs(server, repository.state) == {}


@pytest.mark.parametrize("platform", [GitHub])
def test_a_merge_queue_only_plans(server, repository):
    run = repository.run("merge_group", repository.open(A).head, "refs/heads/gh-readonly-queue/1")
    assert run.exit_code == 0, run.log
    assert "terraform_data.a" in run.summary
    assert stored_inputs(server, repository.state) == {}


@pytest.mark.costly
def test_a_change_that_no_comment_showed_is_not_applied(server, repository):
    repository.variables["TF_VAR_image"] = "first"
    database = 'variable "image" {}\n' + resource("db", "db", "triggers_replace = var.image")
    assert repository.land(repository.propose({"main.tf": database})).exit_code == 0
    history = server.call("state_history", state=repository.state)
    request = repository.propose(A)
    assert "terraform_data.db" not in request.last_comment

    repository.variables["TF_VAR_image"] = "second"
    assert repository.land(request).exit_code == 1
    assert server.call("state_history", state=repository.state) == history
    assert "terraform_data.db" in request.last_comment


@pytest.mark.costly
def test_a_late_run_undoes_no_later_merge(server, repository):
    request = repository.propose(A)
    late = repository.merge(request)
    assert repository.land(repository.propose(B)).exit_code == 0

    run = repository.run("push", late)
    assert run.exit_code == 0, run.log
    assert "with the review" not in request.last_comment
    assert stored_inputs(server, repository.state) == {"a": "a1", "b": "b1"}


@pytest.mark.costly
def test_a_rerun_finishes_a_failed_apply_but_restores_no_old_code(server, repository, tmp_path):
    gate = f'provisioner "local-exec" {{ command = "test -e {tmp_path}/open" }}'
    run = repository.land(repository.propose({"a.tf": resource("a", "a1", gate)}))
    assert run.exit_code == 1, run.log
    (tmp_path / "open").touch()
    assert run.rerun().exit_code == 0
    assert stored_inputs(server, repository.state) == {"a": "a1"}

    assert repository.land(repository.propose({"a.tf": ""})).exit_code == 0
    assert run.rerun().exit_code == 0
    assert stored_inputs(server, repository.state) == {}


@pytest.mark.costly
def test_a_failed_plan_has_its_summary_in_the_comment(repository):
    request = repository.open({"main.tf": 'output "a" { value = var.missing }'})
    assert repository.plan(request).exit_code == 1
    assert "| failed" in request.last_comment
