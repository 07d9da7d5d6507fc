"""A plan of some instances sees few of their siblings, and still equals the full plan."""

import json
import shlex

import pytest

from tests.support.loops import APPLY, LOW_LIMITS, PLAN, cache_entries, compare, count_skipped
from tests.support.scoped_plans import run, write_version

pytestmark = pytest.mark.slow

USERS = """
locals { users = yamldecode(file("users.yml")) }
R "user" {
  for_each = local.users
  input    = each.value
  lifecycle {
    precondition {
      condition     = each.value != "root"
      error_message = "No root."
    }
  }
}
%s
-- users.yml --
edited: {{member=>admin}}
{{removed=>added}}: member
"""
USERS += "".join(f"u{number}: member\n" for number in range(8))
SEATS = """
locals { seats = yamldecode(file("seats.yml")) }
R "seat" {
  count = length(local.seats)
  input = local.seats[count.index]
}
-- seats.yml --
[a, b, {{c=>edited}}, d, e, f, g, h{{, removed=>}}]
"""
# The ways in which the final plan needs the whole block.
READERS = {
    "output": 'output "roles" { value = [for user in T.user : user.input] }',
    "resource": 'R "all" { input = [for user in T.user : user.input] }',
    "order": 'R "last" {\ninput = local.users.edited\ndepends_on = [T.user]\n}',
}
SAVE = "plan -changed -explain -no-color -out=plan"
SIBLING = 'terraform_data.user["u5"]'
REPLACE = ("apply", "-auto-approve", f"-replace={SIBLING}", f"-target={SIBLING}")


def _edit(terraform, text):
    write_version(terraform, text, 1)
    terraform.apply()
    cache_entries(terraform)
    write_version(terraform, text, 2)


def _seen_keys(terraform, name):
    """Return the keys of a block's objects in the state of the saved plan."""
    state = json.loads(terraform("show", "-json", "plan"))["prior_state"]["values"]
    return {each["index"] for each in state["root_module"]["resources"] if each["name"] == name}


def _stored(terraform):
    [block] = json.loads(terraform("state", "pull"))["resources"]
    return {each["index_key"]: each["attributes"] for each in block["instances"]}


def _assert_applied(terraform):
    assert terraform.attempt("plan", "-detailed-exitcode").exit_code == 0


@pytest.mark.opentofu
def test_an_apply_keeps_the_siblings_that_it_has_not_seen(terraform):
    _edit(terraform, USERS % "")
    before = _stored(terraform)
    assert count_skipped(compare(terraform, SAVE)) == 8
    assert _seen_keys(terraform, "user") == {"edited", "removed", "u0"}

    run(terraform, "apply plan")
    after = _stored(terraform)
    assert all(after[key] == before[key] for key in before.keys() - {"edited", "removed"})
    _assert_applied(terraform)


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_block_with_count_keeps_its_indexes(terraform):
    _edit(terraform, SEATS)
    compare(terraform, SAVE)
    assert _seen_keys(terraform, "seat") == {0, 2, 8}
    run(terraform, "apply plan")
    _assert_applied(terraform)


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("reader", READERS)
def test_a_block_that_another_one_needs_stays_whole(terraform, reader):
    _edit(terraform, USERS % READERS[reader])
    compare(terraform, SAVE)
    assert len(_seen_keys(terraform, "user")) == 10
    run(terraform, "apply plan")
    _assert_applied(terraform)


@pytest.mark.costly
def test_an_output_outside_the_plan_gets_all_instances(terraform):
    _edit(terraform, USERS % 'output "size" { value = length(keys(T.user)) }')
    users = terraform.folder / "users.yml"
    users.write_text(f"{users.read_text()}\nanother: member\n")
    run(terraform, APPLY, fault=LOW_LIMITS)
    assert terraform("output", "-raw", "size") == "11"
    _assert_applied(terraform)


@pytest.mark.costly
def test_a_saved_plan_keeps_a_later_change_of_a_sibling(terraform):
    _edit(terraform, USERS % "")
    compare(terraform, SAVE)
    run(terraform, shlex.join(REPLACE))
    replaced = _stored(terraform)["u5"]
    run(terraform, "apply plan")
    assert _stored(terraform)["u5"] == replaced
    _assert_applied(terraform)


@pytest.mark.costly
def test_a_change_of_a_sibling_by_plain_terraform_makes_a_plan_stale(terraform):
    _edit(terraform, USERS % "")
    compare(terraform, SAVE)
    terraform(*REPLACE)
    assert "Saved plan is stale" in run(terraform, "apply plan", 1).err


@pytest.mark.costly
def test_a_wrongly_hidden_instance_is_not_created_again(terraform):
    fault = f"""{LOW_LIMITS}
from pyengine._workflows.planning.changed import strategy
def hide_target(*_):
    return ['terraform_data.user["edited"]']
strategy.find_idle_siblings = probe.find_idle_siblings = hide_target
"""
    _edit(terraform, USERS % "")
    assert "Terraform plans an instance that kl left out" in compare(terraform, PLAN, limits=fault)
