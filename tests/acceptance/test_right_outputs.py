"""An apply beside a colleague's work leaves right outputs, or fails."""

import re

import pytest

from tests.support.modules.scoped_plans import run
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.slow

SERVICE = """
R "host" { input = "old-host" }
R "port" { input = "old-port" }
R "other" { input = "old-other" }
-- outputs.tf --
output "endpoint" { value = "${T.host.output}:${T.port.output}" }
"""
RECORDS = """
R "record" {
  for_each = toset(split(" ", trimspace(file("keys.txt"))))
  input    = each.key
}
output "records" { value = join(",", values(T.record)[*].output) }
-- keys.txt --
a b
"""
NOT_WRITTEN = "the resources were applied, but kl could not write"


def outputs(backend):
    return {name: each["value"] for name, each in backend.get().json()["outputs"].items()}


def ann_and_bob(team):
    return team.clone("ann"), team.clone("bob")


def follow_advice(team, printed, *engineers):
    for engineer in engineers:
        team.merge(engineer)
    (command,) = re.findall(r"has all applied edits: kl (.*)", printed)
    team.main.kl(f"{command} -auto-approve")


@pytest.mark.variant
@pytest.mark.opentofu
def test_two_applies_each_change_a_part_of_one_string(folder, backend):
    ann, bob = ann_and_bob(Team(folder, backend, SERVICE))
    bob.commit("main.tf", "old-port", "new-port")
    bob.kl("plan -changed -out=plan.log")
    ann.commit("main.tf", "old-host", "new-host")
    ann.kl(APPLY)
    bob.kl("apply plan.log")
    assert outputs(backend) == {"endpoint": "new-host:new-port"}


@pytest.mark.variant
def test_another_expression_fails_the_apply_and_the_printed_command_repairs_it(folder, backend):
    team = Team(folder, backend, SERVICE)
    ann, bob = ann_and_bob(team)
    bob.commit("main.tf", "old-port", "new-port")
    bob.kl("plan -changed -out=plan.log")
    ann.commit("outputs.tf", "}:$", "}/$")
    ann.kl(APPLY)
    printed = bob.kl("apply plan.log", 1)
    assert f"{NOT_WRITTEN} output.endpoint" in printed
    assert team.has("new-port")
    assert outputs(backend) == {"endpoint": "old-host/old-port"}
    follow_advice(team, printed, ann, bob)
    assert outputs(backend) == {"endpoint": "old-host/new-port"}


@pytest.mark.opentofu
@pytest.mark.parametrize(
    ("anns_keys", "expected"),
    [("a b c", "a,b,c,d"), pytest.param("b", "b,d", marks=pytest.mark.costly)],
)
def test_an_output_of_a_block_has_the_keys_of_both_branches(folder, backend, anns_keys, expected):
    ann, bob = ann_and_bob(Team(folder, backend, RECORDS))
    ann.commit("keys.txt", "a b", anns_keys)
    ann.kl(APPLY)
    bob.commit("keys.txt", "a b", "a b d")
    bob.kl(SKIP)
    assert outputs(backend) == {"records": expected}


@pytest.mark.costly
def test_a_saved_plan_keeps_a_key_that_was_added_after_it(folder, backend):
    ann, bob = ann_and_bob(Team(folder, backend, RECORDS))
    bob.commit("keys.txt", "a b", "a b d")
    bob.kl("plan -changed -out=plan.log")
    ann.commit("keys.txt", "a b", "a b c")
    ann.kl(APPLY)
    bob.kl("apply plan.log")
    assert outputs(backend) == {"records": "a,b,c,d"}


@pytest.mark.costly
def test_a_retry_does_not_overwrite_the_output_that_the_apply_could_not_write(folder, backend):
    text = 'output "keys" { value = trimspace(file("keys.txt")) }' + RECORDS
    team = Team(folder, backend, text)
    ann, bob = ann_and_bob(team)
    bob.commit("keys.txt", "a b", "a b d")
    bob.kl("plan -changed -out=plan.log")
    ann.commit("keys.txt", "a b", "a b c")
    ann.kl(APPLY)
    assert f"{NOT_WRITTEN} output.keys" in bob.kl("apply plan.log", 1)
    bob.commit("main.tf", "", 'R "banner" {}')
    assert f"{NOT_WRITTEN} output.keys" in bob.kl(SKIP, 1)
    assert outputs(backend)["keys"] == "a b c"


@pytest.mark.costly
def test_a_colleagues_new_output_fails_only_the_apply_that_outdates_it(folder, backend):
    team = Team(folder, backend, SERVICE)
    ann, bob = ann_and_bob(team)
    ann.commit("outputs.tf", "", 'output "port" { value = T.port.output }')
    ann.kl(APPLY)
    bob.commit("main.tf", "old-other", "new-other")
    bob.kl(SKIP)
    bob.commit("main.tf", "old-port", "new-port")
    assert f"{NOT_WRITTEN} output.port" in bob.kl(SKIP, 1)
    assert outputs(backend) == {"endpoint": "old-host:new-port", "port": "old-port"}


@pytest.mark.costly
def test_the_fallback_computes_an_output_that_its_targets_leave_out(folder, backend):
    bob = Team(folder, backend, SERVICE).clone("bob")
    bob.terraform.variables["KL_PROTOCOL"] = "http"
    bob.commit("main.tf", "old-port", "new-port")
    bob.kl("apply -target=T.port -auto-approve")
    assert outputs(backend) == {"endpoint": "old-host:new-port"}

    bob.edit("main.tf", "old-host", "new-host")
    bob.commit("main.tf", "new-port", "newer-port")
    printed = bob.kl("apply -target=T.port -auto-approve", 1)
    assert "output.endpoint (this checkout would also change terraform_data.host)" in printed


@pytest.mark.costly
def test_an_apply_fails_if_it_cannot_learn_which_outputs_were_written(folder, backend):
    outage = """
from pyengine.client.applying.outputs.pending import PendingOutputs
from pyengine.errors import KilolockError

def read(*args):
    raise KilolockError("database_unavailable", "the database is unreachable")

PendingOutputs.read = read
"""
    bob = Team(folder, backend, SERVICE).clone("bob")
    bob.commit("main.tf", "old-other", "new-other")
    run(bob.terraform, APPLY, 0, outage)  # no output reads this block
    bob.kl("recover")
    bob.commit("main.tf", "old-port", "new-port")
    assert f"{NOT_WRITTEN} output.endpoint" in run(bob.terraform, APPLY, 1, outage).err


USERS = """
locals { users = toset(yamldecode(file("users.yml"))) }
R "user" { for_each = local.users }
output "seats" { value = length(T.user) }
-- users.yml --
- a
- b
"""
LISTED = 'output "listed" { value = length(local.users) }'


def with_third_users(folder, backend, text):
    team = Team(folder, backend, text)
    ann, bob = ann_and_bob(team)
    ann.commit("users.yml", "- a", "- ann\n- a")
    bob.commit("users.yml", "", "- bob")
    return team, ann, bob


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_count_of_objects_has_the_keys_of_both_branches(folder, backend):
    team, ann, bob = with_third_users(folder, backend, USERS)
    ann.kl(SKIP)
    bob.kl(SKIP)
    assert outputs(backend) == {"seats": 4}
    team.assert_applied(ann, bob)


@pytest.mark.costly
@pytest.mark.parametrize("is_saved", [False, True])
def test_a_count_that_two_branches_raise_alike_fails_the_apply(folder, backend, is_saved):
    text = USERS.replace('output "seats" { value = length(T.user) }', LISTED)
    team, ann, bob = with_third_users(folder, backend, text)
    if is_saved:
        bob.kl("plan -changed -skip-reverts -out=plan.log")
    ann.kl(SKIP)
    printed = bob.kl("apply plan.log" if is_saved else SKIP, 1)
    assert f"{NOT_WRITTEN} output.listed" in printed
    follow_advice(team, printed, ann, bob)
    assert outputs(backend) == {"listed": 4}
    team.assert_applied()


@pytest.mark.costly
def test_the_printed_setting_lets_an_output_lag_until_the_merge(folder, backend):
    team, ann, bob = with_third_users(folder, backend, LISTED + USERS)
    ann.kl(SKIP)
    (line,) = re.findall(r"set in .kl.toml: (.*)", bob.kl(SKIP, 1))
    assert line == 'lagging_outputs = ["listed"]'

    bob.edit(".kl.toml", "", line)
    bob.commit("users.yml", "", "- carol")
    printed = bob.kl(SKIP)
    assert "possibly not up to date: output.listed" in printed
    assert outputs(backend) == {"listed": 3, "seats": 5}
    follow_advice(team, printed, ann, bob)
    team.assert_applied()
