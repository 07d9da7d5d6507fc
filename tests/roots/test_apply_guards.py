"""The shortest path to checks that stop an apply. Other files have the variants."""

import uuid

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, item, use_account
from tests.support.states.policies import stored

pytestmark = pytest.mark.variant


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


def test_a_file_that_was_edited_after_the_review(repository, tmp_path):
    """The reviewed change is the same, so only the file's digest shows the new value."""
    repository.root("a", 'R "a" { input = 1 }')
    repository.plan(f"-out={tmp_path}/review.json")
    repository.edit("a/main.tf", "1", "2")
    done = repository.kl(f"apply -recursive {tmp_path}/review.json", 1)
    reason = "its files differ from the reviewed ones: main.tf; review again"
    assert done.table["a"] == ("stopped", reason)


def test_a_plan_that_was_saved_for_another_state(repository):
    repository.root("a", 'R "a" {}')
    save_plan(repository, "a")
    repository.root("b", 'R "a" {}')
    repository.plain("b", "init")
    assert "was planned for another backend" in refusal(repository, "b", "apply ../a/saved")


def test_a_scope_that_would_break_a_dependent(repository):
    repository.root("a", 'R "db" { triggers_replace = 1 }')
    repository.write("a/app.tf", 'R "app" {\nlifecycle { replace_triggered_by = [T.db] }\n}')
    repository.apply()
    repository.edit("a/main.tf", "1", "2")
    assert "-allow-incomplete" in refusal(repository, "a", "apply -f main.tf -auto-approve")


def test_credentials_for_another_account(repository):
    install_disk(repository.terraform)
    repository.root("a", REQUIRED + item("a"))
    repository.apply()
    other = use_account(repository.terraform, "other")
    assert "another account" in repository.kl("apply -recursive -auto-approve", 1).table["a"][1]
    assert list(other.iterdir()) == []
