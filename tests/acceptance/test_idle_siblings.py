"""A plan of some instances sees few of their siblings, and still equals the full plan."""

import json
import shlex

import pytest

from tests.support.modules.loops import (
    APPLY,
    LOW_LIMITS,
    PLAN,
    cache_entries,
    compare,
    count_skipped,
)
from tests.support.modules.scoped_plans import run, write_version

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
# The output fails in an instance without objects, and each check rejects one size.
SITES = """
locals { sites = yamldecode(file("sites.yml")) }
module "site" {
  source   = "./site"
  for_each = %s
  size     = each.value
}
%s
-- site/main.tf --
variable "size" {
  validation {
    condition     = var.size != 13
    error_message = "Unlucky."
  }
}
R "base" { count = 1 }
R "server" { input = [T.base[0].id, var.size] }
output "id" { value = T.base[0].id }
-- sites.yml --
edited: {{1=>2}}
{{removed=>added}}: 1
"""
SITES += "".join(f"s{number}: 1\n" for number in range(8))
# The ways in which the final plan needs all instances of the module.
SITE_READERS = {
    "output": 'output "ids" { value = [for site in module.site : site.id] }',
    "order": 'R "last" {\ninput = local.sites.edited\ndepends_on = [module.site]\n}',
    "import": '{{=>import {\nto = module.site["s5"].T.server\nid = "x"\n} }}',
    "override": '-- override.tf --\nmodule "site" { for_each = local.sites }',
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


def _seen_sites(terraform):
    state = json.loads(terraform("show", "-json", "plan"))["prior_state"]["values"]
    return {each["address"].split('"')[1] for each in state["root_module"]["child_modules"]}


def _stored_site(terraform, key):
    blocks = json.loads(terraform("state", "pull"))["resources"]
    return [block for block in blocks if block.get("module") == f'module.site["{key}"]']


def _stored(terraform):
    [block] = json.loads(terraform("state", "pull"))["resources"]
    return {each["index_key"]: each["attributes"] for each in block["instances"]}


def _rejected(terraform):
    done = run(terraform, SAVE, 1, LOW_LIMITS)
    return done.out + done.err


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
def test_an_apply_keeps_the_module_instances_that_it_has_not_seen(terraform):
    _edit(terraform, SITES % ("local.sites", ""))
    before = _stored_site(terraform, "s5")
    assert count_skipped(compare(terraform, SAVE)) == 8
    assert _seen_sites(terraform) == {"edited", "removed", "s0"}

    run(terraform, "apply plan")
    assert len(before) == 2
    assert _stored_site(terraform, "s5") == before
    _assert_applied(terraform)


@pytest.mark.costly
def test_conditions_of_a_module_that_is_written_in_part_do_not_stay_passed(terraform, backend):
    def results():
        sql = "select address, status from kl.check_results where state_name = %(name)s"
        return dict(backend.rows(sql))

    condition = 'postcondition {\ncondition = self.output != 14\nerror_message = "No."\n}'
    limited = f'R "limited" {{\ninput = {{}}\nlifecycle {{\n{condition}\n}}\n}}\n'
    text = SITES % ("local.sites", limited.replace("{}", "1"))
    text = text.replace('R "base"', limited.replace("{}", "var.size") + 'R "base"')
    others = {"terraform_data.limited": "pass", "module.site.var.size": "unknown"}

    _edit(terraform, text)
    run(terraform, APPLY, fault=LOW_LIMITS)
    assert results() == others | {"module.site.terraform_data.limited": "unknown"}

    write_version(terraform, text.replace("=>2", "=>14"), 2)
    run(terraform, APPLY, 1, LOW_LIMITS)
    assert results() == others | {'module.site["edited"].terraform_data.limited': "fail"}

    write_version(terraform, text, 2)
    terraform.apply()
    assert list(results().values()) == ["pass"] * 21


@pytest.mark.costly
@pytest.mark.parametrize("reader", SITE_READERS)
def test_a_module_that_must_stay_whole_keeps_its_instances(terraform, reader):
    _edit(terraform, SITES % ("local.sites", SITE_READERS[reader]))
    assert "failed" not in compare(terraform, SAVE)
    assert len(_seen_sites(terraform)) == 10
    run(terraform, "apply plan")
    _assert_applied(terraform)


@pytest.mark.costly
def test_a_module_instance_without_a_change_can_reject_an_edit(terraform):
    _edit(terraform, (SITES % ("local.sites", "")).replace("s5: 1", "s5: {{1=>13}}"))
    assert "Unlucky" in _rejected(terraform)


@pytest.mark.costly
def test_a_list_stays_invalid_without_its_idle_keys(terraform):
    as_map = "zipmap(range(10), values(local.sites))"
    _edit(terraform, SITES % ("{{" + as_map + "=>values(local.sites)}}", ""))
    assert "Invalid for_each argument" in _rejected(terraform)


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
from pyengine.client.planning.changed import strategy
def hide_target(*_):
    return ['terraform_data.user["edited"]']
strategy.find_idle_siblings = probe.find_idle_siblings = hide_target
"""
    _edit(terraform, USERS % "")
    assert "Terraform plans an instance that kl left out" in compare(terraform, PLAN, limits=fault)
