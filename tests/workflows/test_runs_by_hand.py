"""A run by hand only plans, unless it gets a review's number. Its inputs serve both."""

import pytest

from tests.support.states.policies import HIDDEN, stored
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.guides import resource, stored_inputs
from tests.support.teams.stub_kl import applied, arguments, before_apply

pytestmark = pytest.mark.slow


def test_a_run_by_hand_plans_and_then_applies_with_its_inputs(scripts):
    scripts.commit("a plan")
    inputs = {"only": "a b", "exclude": "c", "ignore_policies": "tags -destroy"}
    inputs |= {"accept_deletions": True, "ignore_other_states": True}
    flags = {"-only=a", "-only=b", "-exclude=c", "-accept-deletions"}
    flags |= {"-ignore-policy=tags", "-ignore-policy=-destroy"}

    review = scripts.by_hand(**inputs)
    assert review.exit_code == 0, review.log
    assert applied(scripts) == "initial"
    assert arguments(review, "plan") >= flags
    assert set(review.summary.split()) >= flags

    run = scripts.apply_offer(review.summary, **inputs)
    assert run.exit_code == 0, run.log
    assert applied(scripts) == "a plan"
    assert arguments(run, "apply") >= flags | {"-ignore-other-states"}


def test_an_apply_by_number_that_stops_offers_a_new_number(scripts):
    scripts.commit("a plan")
    review = scripts.by_hand()
    before_apply(scripts, "exit 1")
    stopped = scripts.apply_offer(review.summary)
    assert stopped.exit_code == 1, stopped.log

    before_apply(scripts, "")
    assert scripts.apply_offer(stopped.summary).exit_code == 0
    assert applied(scripts) == "a plan"


def test_a_failed_plan_offers_no_number(scripts):
    scripts.commit("broken")
    run = scripts.by_hand()
    assert run.exit_code == 1
    assert "with the review" not in run.summary + run.log


def test_the_review_must_be_a_number(scripts):
    number = scripts.plan(scripts.open({"main.tf": "a plan"})).number
    run = scripts.by_hand(review=f"1/../{number}")
    assert "must be a number" in run.log
    assert run.exit_code == 1
    assert applied(scripts) == "initial"


def test_the_shell_does_not_interpret_a_selection(scripts):
    scripts.commit("a plan", "-only=a-file")
    review = scripts.by_hand(only="* $(false);`false`", exclude="*.tf\n-destroy")
    flags = {"-only=*", "-only=$(false);`false`", "-exclude=*.tf", "-exclude=-destroy"}
    assert arguments(review, "plan") >= flags
    assert set(review.summary.split()) >= flags


@pytest.mark.parametrize("platform", [GitLab])
def test_a_merge_takes_no_input_from_a_variable(scripts):
    other = scripts.plan(scripts.open({"main.tf": "another merge request's plan"}))
    commit = scripts.merge(scripts.propose({"main.tf": "shown"}))
    inputs = {"only": "app", "accept_deletions": True, "ignore_other_states": True}
    run = scripts.run("push", commit, review=str(other.number), **inputs)
    assert applied(scripts) == "shown"
    assert not arguments(run, "apply") & {"-only=app", "-accept-deletions", "-ignore-other-states"}


@pytest.mark.costly
def test_a_run_by_hand_overrides_a_policy(server, repository):
    request = repository.open({"main.tf": resource("a", "a1")})
    policy = "select state_name, address, 'ask first' as message from planned_changes"
    with stored(server, "freeze", policy):
        assert repository.plan(request).exit_code == 1
        assert "policy freeze: terraform_data.a" in request.last_comment
        assert HIDDEN in request.last_comment  # the job's token is limited to a prefix
        repository.merge(request)
        inputs = {"ignore_policies": "freeze", "accept_deletions": True}
        inputs["ignore_other_states"] = True
        run = repository.apply_offer(repository.by_hand(**inputs).summary, **inputs)
    assert run.exit_code == 0, run.log
    assert stored_inputs(server, repository.state) == {"a": "a1"}


@pytest.mark.costly
def test_a_run_by_hand_leaves_out_a_broken_root(server, repository):
    valid = resource("a", "a1")
    for name, text in {"prod-app": valid, "prod-broken": "resource {", "dev": valid}.items():
        repository.commit(repository.backend(f"-{name}"), f"{name}/backend.tf")
        repository.commit(text, f"{name}/main.tf")

    inputs = {"only": "prod-*", "exclude": "prod-broken"}
    run = repository.apply_offer(repository.by_hand(**inputs).summary, **inputs)
    assert run.exit_code == 0, run.log
    assert stored_inputs(server, f"{repository.state}-prod-app") == {"a": "a1"}
    assert stored_inputs(server, f"{repository.state}-dev") == {}
