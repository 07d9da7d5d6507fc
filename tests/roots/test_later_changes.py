"""The apply of a review file stops if another run has changed a reviewed object since."""

import json

import pytest

pytestmark = pytest.mark.slow

APPLY = "apply -recursive ../review.json"


def rules(firewall, other="1"):
    return f'R "firewall" {{ input = {firewall} }}\nR "other" {{ input = {other} }}'


def review(repository, text):
    repository.root("app", text)
    repository.plan("-out ../review.json")


def apply_between(repository, text, command=None):
    """Let a colleague run a command on another configuration."""
    main = repository.top / "app/main.tf"
    reviewed = main.read_text()
    repository.write("app/main.tf", text)
    if command:
        repository.kl_in("app", command)
    else:
        repository.plain("app", "apply", "-auto-approve")
    main.write_text(reviewed)


def history(repository):
    return json.loads(repository.kl_in("app", "history -json").out)


@pytest.fixture
def reviewed(repository):
    repository.root("app", rules('"office"'))
    repository.apply()
    review(repository, rules('"vpn"'))
    return repository


@pytest.mark.variant
@pytest.mark.opentofu
def test_a_hotfix_of_plain_terraform_is_not_reverted(reviewed):
    apply_between(reviewed, rules('"hotfix"'))
    hotfix = history(reviewed)[0]
    done = reviewed.kl(APPLY, 1)
    result, detail = done.table["app"]
    assert result == "stopped"
    assert f"since the review, {hotfix['actor']} (v{hotfix['version_no']}, apply, " in detail
    assert f"run {hotfix['run_id']}) changed terraform_data.firewall;" in detail
    assert "apply" not in done.runs["app"]
    review(reviewed, rules('"vpn"'))
    assert reviewed.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_a_hotfix_of_kl_is_not_reverted(reviewed):
    apply_between(reviewed, rules('"hotfix"'), "apply -changed -auto-approve")
    assert "changed terraform_data.firewall" in reviewed.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
def test_an_older_review_does_not_undo_one_that_differs_only_in_a_value(repository):
    repository.root("app", 'variable "v" {}\nR "a" { input = var.v }')
    repository.apply("-var=v=first")
    for name in ("older", "newer"):
        repository.plan(f"-var=v={name} -out ../{name}.json")
    repository.kl("apply -recursive -var=v=newer ../newer.json")
    done = repository.kl("apply -recursive -var=v=older ../older.json", 1)
    assert "this apply could undo that" in done.table["app"][1]


@pytest.mark.costly
def test_a_rollback_counts_even_after_a_later_refresh(reviewed):
    assert reviewed.kl(APPLY).results == {"app": "applied"}
    apply_between(reviewed, rules('"vpn"'), "rollback -to previous")
    reviewed.kl("refresh -recursive")
    assert ", rollback, " in reviewed.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
def test_other_objects_and_bookkeeping_do_not_count(reviewed):
    bookkeeping = rules('"office"\nlifecycle { create_before_destroy = true }\n', "2")
    apply_between(reviewed, bookkeeping.replace("{ input", "{\ninput", 1))
    apply_between(reviewed, rules('"office"'))
    reviewed.kl("refresh -recursive")
    assert reviewed.kl(APPLY).table == {"app": ("applied", "1 to update")}


@pytest.mark.costly
def test_a_change_that_another_run_has_made_already_stops_nothing(reviewed):
    apply_between(reviewed, rules('"vpn"'))
    assert "were already applied" in reviewed.kl(APPLY).err


@pytest.mark.costly
def test_a_move_counts_only_with_a_change(repository):
    repository.root("app", 'R "a" { input = 1 }\nR "c" { input = 1 }')
    repository.apply()
    moves = "\n".join(f"moved {{\nfrom = T.{old}\nto = T.{new}\n}}" for old, new in ("ab", "cd"))
    review(repository, f'R "b" {{ input = 2 }}\nR "d" {{ input = 2 }}\n{moves}')
    apply_between(repository, 'R "a" { input = 1 }\nR "c" { input = 3 }')
    apply_between(repository, "", "state mv terraform_data.a terraform_data.b")
    assert ") changed terraform_data.d; this" in repository.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
def test_a_state_that_was_created_since_counts(repository):
    review(repository, 'R "a" { input = 1 }')
    apply_between(repository, 'R "a" { input = "theirs" }')
    assert ") changed terraform_data.a;" in repository.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
def test_a_preview_is_guarded(repository):
    repository.root("net", 'output "v" { value = 1 }')
    repository.root("app", 'READ(net)\nR "a" { input = O.net.v }')
    repository.apply()
    repository.edit("net/main.tf", "1", "2")
    repository.plan("-out ../review.json")
    apply_between(repository, 'R "a" { input = "hotfix" }')
    assert repository.kl(APPLY, 1).results == {"net": "applied", "app": "stopped"}


@pytest.mark.costly
def test_a_later_change_of_an_output_stops_the_apply(repository):
    repository.root("app", 'output "v" { value = "first" }')
    repository.apply()
    repository.edit("app/main.tf", "first", "reviewed")
    repository.plan("-out=../review.json")
    repository.edit("app/main.tf", "reviewed", "hotfix")
    repository.apply()
    repository.edit("app/main.tf", "hotfix", "reviewed")
    done = repository.kl(APPLY, 1)
    assert done.results == {"app": "stopped"}
    assert "changed output.v" in done.out
