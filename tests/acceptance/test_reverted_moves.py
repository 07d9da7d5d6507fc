"""A checkout that predates a state mv does not create the moved objects again."""

import pytest

from tests.support.branches import APPLY, Team

pytestmark = pytest.mark.slow

FILES = """
-- disk.tf --
R "disk" { count = 1 }
-- web.tf --
R "web" { input = "old-web" }
"""
OLD, NEW = "terraform_data.disk[0]", "terraform_data.volume[0]"
STOP = "would undo a state mv by"


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, FILES)


@pytest.fixture
def bob(team):
    team.main.kl(f"state mv {OLD} {NEW}")
    engineer = team.clone("bob")
    engineer.commit("web.tf", "old-web", "bob-web")
    return engineer


@pytest.mark.quick
def test_an_old_checkout_stops(team, bob):
    printed = bob.kl(APPLY, 1)
    assert f"moved {OLD} to {NEW}" in printed
    assert STOP in printed
    assert f"'{NEW}' '{OLD}'" in printed
    assert team.has("volume")


@pytest.mark.costly
def test_every_scope_stops_and_the_advice_works(bob):
    assert STOP in bob.kl(f"{APPLY} -skip-reverts", 1)
    bob.kl("plan -f disk.tf -out saved.log")
    assert STOP in bob.kl("apply saved.log", 1)
    bob.kl("apply -f web.tf -auto-approve")
    bob.kl(f"state mv {NEW} {OLD}")
    assert STOP not in bob.kl(APPLY)


def test_a_checkout_with_both_addresses_applies(bob):
    bob.commit("volume.tf", "", 'resource "terraform_data" "volume" { count = 1 }')
    assert "old address" not in bob.kl("apply -f disk.tf -auto-approve")


def test_a_move_by_terraform_counts(team):
    team.main.terraform("state", "mv", OLD, NEW)
    assert STOP in team.clone("bob").kl(APPLY, 1)
