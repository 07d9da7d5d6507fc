"""planned_resources predicts what the view resources shows after a real apply."""

import pytest

from pyengine.client.policies.checking import run_check
from pyengine.client.policies.plans import read_plan
from pyengine.policies.messages import Policy
from pyengine.settings import load

BEFORE = """
resource "terraform_data" "kept" { input = "kept" }
resource "terraform_data" "updated" { input = { size = 1 } }
resource "terraform_data" "replaced" { triggers_replace = 1 }
resource "terraform_data" "destroyed" {}
resource "terraform_data" "forgotten" {}
resource "terraform_data" "old" { input = "moved" }
resource "terraform_data" "counted" { input = true }
resource "terraform_data" "keyed" { for_each = toset(["a\\"b", "é$${x}\\n"]) }
resource "terraform_data" "once_secret" { input = sensitive("planted-1") }
"""
AFTER = """
resource "terraform_data" "kept" { input = "kept" }
resource "terraform_data" "updated" { input = { size = 12345678901234567890.5 } }
resource "terraform_data" "replaced" { triggers_replace = 2 }
resource "terraform_data" "imported" {}
resource "terraform_data" "keyed" { for_each = toset(["c.d"]) }
resource "terraform_data" "once_secret" { input = "planted-2" }
resource "terraform_data" "secret" { input = { key = sensitive("planted-3") } }
resource "terraform_data" "counted" {
  count = 2
  input = true
}
module "child" {
  source   = "./child"
  for_each = toset(["x"])
}
moved {
  from = terraform_data.old
  to   = module.child["x"].terraform_data.new
}
import {
  to = terraform_data.imported
  id = "imported"
}
removed {
  from = terraform_data.forgotten
  lifecycle { destroy = false }
}
"""
# A policy's message is masked, so each character of the row travels as its number.
ROWS = """
    select state_name, address, array_to_string(array(
        select ascii(letter)
        from string_to_table(row(
            state_id, module, mode, type, name, index_key, deposed_key, provider, config_address,
            coalesce(attributes #> '{input,value}', attributes -> 'input'),
            attributes -> 'triggers_replace'
        )::text, null) as letter
    ), ' ') as message
"""


@pytest.mark.slow
@pytest.mark.opentofu
def test_the_view_equals_the_state_after_the_apply(invocation, terraform, backend):
    terraform.apply(BEFORE)
    terraform.write(AFTER)
    terraform.write('resource "terraform_data" "new" { input = "moved" }', "child/main.tf")
    terraform("get")
    terraform("plan", "-out=tfplan")
    plan = read_plan(terraform("show", "-json", "tfplan").encode(), backend.name)
    # The first run has no changes, so it subtracts nothing.
    is_planned = "state_name in (select state_name from planned_changes)"
    handles_masks = "name <> '(sensitive value)' and unknown_paths is not null"
    query = f"{ROWS} from planned_resources where {is_planned} and {handles_masks}"
    settings = load({"state_url": backend.address})
    (result,) = run_check(invocation, settings, "", [plan], [Policy("all", query)]).policies
    terraform("apply", "tfplan")
    applied = backend.rows(f"{ROWS} from kl.resources where state_name = %(name)s")
    assert {(row.state_name, row.address, row.message) for row in result.violations} == set(applied)
