"""A checkout that predates a state mv does not create the moved objects again."""

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.teams.branches import APPLY, Team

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


@pytest.mark.variant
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


@pytest.mark.costly
def test_a_checkout_with_both_addresses_applies(bob):
    bob.commit("volume.tf", "", 'resource "terraform_data" "volume" { count = 1 }')
    assert "old address" not in bob.kl("apply -f disk.tf -auto-approve")


@pytest.mark.costly
def test_a_move_by_terraform_counts(team):
    team.main.terraform("state", "mv", OLD, NEW)
    assert STOP in team.clone("bob").kl(APPLY, 1)


KEYED = """
variable "keys" {}
resource "terraform_data" "disk" { for_each = toset(split(",", var.keys)) }
"""
OLD_KEY, NEW_KEY = 'terraform_data.disk["old"]', 'terraform_data.disk["new"]'


@pytest.fixture
def at_old_key(terraform):
    """Run kl as Bob, with a target on the key that Alice has moved."""
    terraform.apply(KEYED, "-var=keys=old")
    kl(terraform)("state", "mv", OLD_KEY, NEW_KEY, "-actor=alice")
    terraform.variables["KL_ACTOR"] = "bob"
    return lambda *words: kl(terraform).attempt(*words, f"-target={OLD_KEY}")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_target_on_the_old_key_needs_the_new_key(terraform, at_old_key):
    assert STOP in at_old_key("apply", "-auto-approve", "-var", "keys=old").err
    assert terraform("state", "list").split() == [NEW_KEY]

    reused = at_old_key("apply", "-auto-approve", "-var", "keys=old,new")
    assert "old address" not in reused.err
    assert terraform("state", "list").split() == [NEW_KEY, OLD_KEY]


@pytest.mark.costly
@pytest.mark.parametrize(("keys", "exit_code"), [("old", 1), ("old,new", 0)])
def test_a_saved_plan_remembers_whether_it_has_the_new_key(terraform, at_old_key, keys, exit_code):
    assert at_old_key("plan", "-out=saved", f"-var=keys={keys}").exit_code == 0
    done = kl(terraform).attempt("apply", "saved")
    assert (done.exit_code, STOP in done.err) == (exit_code, bool(exit_code))


@pytest.mark.costly
def test_a_failed_check_of_the_new_address_prints_the_error(bob):
    bob.commit("volume.tf", "", 'resource "terraform_data" "volume" { count = -1 }')
    printed = bob.kl("apply -f disk.tf -auto-approve", 1)
    assert "Invalid count argument" in printed
    assert STOP in printed
