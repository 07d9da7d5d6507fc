"""Applies that may rewrite one object take turns, with real providers and services."""

from contextlib import ExitStack

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.processes.waiting import wait_for
from tests.support.teams.branches import APPLY, PAUSE, Team
from tests.support.teams.parents import Company

pytestmark = pytest.mark.slow

SAVE = "plan -changed -out=plan.log"


@pytest.fixture
def groups(folder, backend, vault):
    return Company(folder, backend, vault=vault)


def start_waiting(stack, engineer, line):
    """Start an apply, and return it once it has said that it waits, or has ended."""
    running = stack.enter_context(kl(engineer.terraform).running(*line.split()))
    wait_for(lambda: "waiting for" in running.log.read_text() or running.process.poll() is not None)
    return running


@pytest.mark.costly
@pytest.mark.opentofu
def test_the_second_apply_waits_and_loses_no_member(groups):
    bob = groups.engineer("bob", "members", "red-cat", True)
    bob.kl(SAVE)
    ann = groups.engineer("ann", "members", "red-ben", False)
    ann.kl(SAVE)
    with ExitStack() as stack:
        with groups.hanging(ann, "apply plan.log"):
            waiting = start_waiting(stack, bob, "apply plan.log")
        done = waiting.finish()

    assert done.exit_code == 0, done.out
    members = groups.live()["members"]
    assert (members["red-amy"], members["red-ben"], members["red-cat"]) == (True, False, True)
    assert done.out.count("kl: waiting for ann (run ") == 1
    assert "both applies may rewrite the same object of the provider vault." in done.out
    assert "They change vault_identity_group_member_entity_ids. If these types" in done.out
    assert "kl unlock" not in done.out


@pytest.mark.costly
def test_only_a_turn_of_the_same_parent_is_waited_for(groups):
    same = groups.engineer("bob", "members", "red-ben", False)
    other = groups.engineer("dan", "members", "blue-cat", True)
    parent = groups.engineer("carol", "groups", "red", "audit")
    ann = groups.engineer("ann", "members", "red-cat", True)
    groups.commit(parent, "members", "red-amy", False)
    for engineer in (same, other, parent):
        engineer.kl(SAVE)

    with groups.hanging(ann, APPLY):
        other.kl("apply -lock-timeout=0s plan.log")
        assert "holds provider vault (turn)" in same.kl("apply -lock-timeout=0s plan.log", 1)
        # This apply needs the turn too, but its ordinary conflict fails at once.
        assert 'holds vault_identity_group.all["red"] (read)' in parent.kl("apply plan.log", 1)
    assert groups.live()["members"]["blue-cat"]


ROLE = """
resource "consul_acl_policy" "all" {
  for_each = toset(["read", "write"])
  name     = each.key
  rules    = ""
}
resource "consul_acl_role" "app" {
  name = "app"
  lifecycle { ignore_changes = [policies] }
}
"""
ATTACHMENT = """
resource "consul_acl_role_policy_attachment" "{0}" {{
  role_id = "{1}"
  policy  = "{0}"
}}"""


@pytest.mark.costly
def test_a_parent_that_is_named_by_a_literal_has_a_turn(folder, backend, consul):
    team = Team(folder, backend, ROLE, services=[consul])
    role_id = consul.api.get("/v1/acl/role/name/app").json()["ID"]
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("read.tf", "", ATTACHMENT.format("read", role_id))
    bob.commit("write.tf", "", ATTACHMENT.format("write", role_id))

    with ExitStack() as stack:
        with consul.link.holding_write("acl/role/") as arrived:
            first = stack.enter_context(kl(ann.terraform).running(*APPLY.split()))
            wait_for(arrived.is_set)
            second = start_waiting(stack, bob, APPLY)
        assert (first.finish().exit_code, second.finish().exit_code) == (0, 0)
    policies = consul.api.get("/v1/acl/role/name/app").json()["Policies"]
    assert {policy["Name"] for policy in policies} == {"read", "write"}


MODULES = f"""
module "m" {{
  source   = "./m"
  for_each = {{ "a.1" = "old-a", "b.2" = "old-b" }}
  size     = each.value
}}
output "sizes" {{ value = {{ for key, each in module.m : key => each.size }} }}
-- m/main.tf --
variable "size" {{}}
R "x" {{
  triggers_replace = var.size
  {PAUSE}
}}
output "size" {{ value = T.x.triggers_replace }}
-- .kl.toml --
take_turns = ["terraform_*"]
independent_types = ["terraform_data"]
"""


@pytest.mark.costly
def test_take_turns_adds_types(folder, backend):
    team = Team(folder, backend, MODULES)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("main.tf", "old-a", "new-a")
    bob.commit("main.tf", "old-b", "new-b")
    with ExitStack() as stack:
        with ann.applying():
            waiting = start_waiting(stack, bob, APPLY)
            assert not team.has("new-b")
        done = waiting.finish()
    assert done.exit_code == 0, done.out
    assert "may rewrite the same terraform_*" in done.out
    assert team.has("new-a")
    assert team.has("new-b")


SCRIPTS = f"""
R "a" {{
  triggers_replace = "old-a"
  {PAUSE}
}}
R "created" {{
  input            = "old-input"
  triggers_replace = "old-trigger"
  provisioner "local-exec" {{ command = "true" }}
}}
R "destroyed" {{
  count = 1
  provisioner "local-exec" {{
    when    = destroy
    command = "true"
  }}
}}
-- .kl.toml --
# No type is independent.
"""


@pytest.mark.variant
@pytest.mark.opentofu
def test_provisioners_share_one_turn(folder, backend):
    team = Team(folder, backend, SCRIPTS)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("main.tf", "old-a", "new-a")
    bob.commit("main.tf", "old-trigger", "new-trigger")
    bob.kl(SAVE)
    bob.edit("main.tf", 'provisioner "local-exec" { command = "true" }', "")  # too late
    with ExitStack() as stack:
        with ann.applying():
            waiting = start_waiting(stack, bob, "apply plan.log")
            assert not team.has("new-trigger")
        done = waiting.finish()
    assert done.exit_code == 0, done.out
    assert "because both applies run provisioners. They change terraform_data. If" in done.out
    assert "independent_types in .kl.toml" in done.out


@pytest.mark.costly
def test_only_a_provisioner_that_runs_takes_the_turn(folder, backend):
    team = Team(folder, backend, SCRIPTS)
    ann, bob, carol = team.clone("ann"), team.clone("bob"), team.clone("carol")
    ann.commit("main.tf", "old-a", "new-a")
    bob.commit("main.tf", "old-input", "new-input")
    bob.commit("main.tf", "count = 1", "count = 2")
    carol.commit("main.tf", "count = 1", "count = 0")
    with ann.applying():
        assert "holds provisioners (turn)" in carol.kl(f"{APPLY} -lock-timeout=0s", 1)
        bob.kl(f"{APPLY} -lock-timeout=0s")
