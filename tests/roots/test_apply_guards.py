"""The shortest path to each check that stops an apply. Other files have the variants."""

import uuid

import pytest

from tests.support.policies import stored


def refusal(repository, root, line):
    """Return the notices of a command that fails in a root before its apply starts."""
    done = repository.client().attempt(f"-chdir={repository.top / root}", *line.split())
    assert done.exit_code == 1, done
    assert "applying as run" not in done.err
    return done.err


def save_plan(repository, root):
    repository.plain(root, "init")
    repository.kl_in(root, "plan -out=saved")


def test_a_policy_that_is_newer_than_the_saved_plan(repository, service):
    repository.root("a", 'R "a" {}')
    save_plan(repository, "a")
    query = "select state_name, address, 'changes are frozen' as message from planned_changes"
    with stored(service, "freeze", query):
        assert "changes are frozen" in refusal(repository, "a", "apply saved")


def test_destroying_an_object_that_another_state_manages(repository, service):
    repository.root("a", 'R "db" {}')
    repository.apply()
    document = service.backend(f"{repository.prefix}/a").get().json()
    other = service.backend(f"{repository.prefix}/b")
    other.post(document | {"lineage": str(uuid.uuid4())}).raise_for_status()
    repository.root("a")
    repository.plain("a", "plan", "-out=saved")
    for line in ("apply saved", "apply -auto-approve"):
        assert f"the state {other.name} also manages" in refusal(repository, "a", line)
    result, reason = repository.apply("-allow-removed", 1).table["a"]
    assert result == "stopped"
    assert "also manages" in reason


def test_a_review_for_another_state_address(repository, service, tmp_path):
    repository.root("a", 'R "a" {}')
    repository.root("idle")  # one root must match, or kl refuses the whole file
    repository.plan(f"-out={tmp_path}/review.json")
    repository.root("a", 'R "a" {}', repository.address("other"))
    repository.clean()
    done = repository.kl(f"apply -recursive {tmp_path}/review.json", 1)
    reason = "its state address differs from the reviewed one; review again"
    assert done.table["a"] == ("stopped", reason)
    assert service.backend(f"{repository.prefix}/other").get().status_code == 404
