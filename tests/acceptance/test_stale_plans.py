"""A saved plan is stale after a colleague's edit of its block, and kl names the cause."""

import re

import pytest

from tests.support.teams.branches import APPLY, PAUSE, SKIP, Team

pytestmark = pytest.mark.slow

BUCKETS = f"""
R "bucket" {{
  for_each         = toset(["a"])
  triggers_replace = "public"
  {PAUSE}
}}
R "hook" {{ input = "old-hook" }}
"""
SAVE = "plan -changed -skip-reverts -out=plan.log"


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, BUCKETS)


@pytest.fixture
def alice(team):
    """She has saved the plan of a new key."""
    engineer = team.clone("alice")
    engineer.commit("main.tf", '"a"', '"a", "alices"')
    engineer.kl(SAVE)
    return engineer


@pytest.mark.parametrize(
    "flags",
    [
        pytest.param("", marks=pytest.mark.variant),
        pytest.param("-lock=false", marks=pytest.mark.costly),
    ],
)
def test_a_new_key_does_not_miss_an_edit_of_its_block(team, alice, flags):
    team.main.commit("main.tf", "public", "private")
    team.main.kl(APPLY)
    printed = alice.kl(f"apply {flags} plan.log", 1)
    assert re.search(
        r"pipeline \(run \S+\) has applied another text of terraform_data.bucket", printed
    )
    assert not team.has("public")


@pytest.mark.costly
def test_an_apply_that_has_not_saved_yet_counts(team, alice):
    team.main.commit("main.tf", "public", "private")
    with team.main.applying():
        assert "has applied another text" in alice.kl("apply plan.log", 1)


@pytest.mark.costly
def test_another_key_and_another_block_do_not_count(team, alice):
    team.main.edit("main.tf", "old-hook", "new-hook")
    team.main.commit("main.tf", '"a"])', '"a", "other"]) # two')
    team.main.kl(APPLY)
    alice.kl("apply plan.log")
    assert team.has("alices")


@pytest.mark.costly
def test_a_changed_dependency_is_named_with_its_pull_request(team):
    bob = team.clone("bob")
    bob.terraform.variables["PULL_NUM"] = "7"
    team.main.commit("main.tf", '"old-hook"', "values(T.bucket)[0].id")
    team.main.kl(SAVE)
    bob.commit("main.tf", '"a"', '"a", "b"')
    bob.kl(SKIP)
    printed = team.main.kl("apply plan.log", 1)
    assert re.search(
        r'bob \(pull request 7, run \S+\) has changed terraform_data.bucket\["b"\]', printed
    )
