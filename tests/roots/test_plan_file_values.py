"""The values that kl reads from a plan file are those of `terraform show -json`."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.values.unknown import planned_attributes
from pyengine.client.policies.plan_json import decode_values, parse_plan, true_paths
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.plan_values import read_plan_values
from tests.support.modules.scoped_plans import files_of, install_providers

BLOCKS = r"""
variable "given" { type = object({ a = list(number), b = bool }) }
R "kept" { input = { value = "a", type = "string", list = [sensitive(1), 0.1] } }
R "updated" {
  for_each = toset(["a.b", "ü\"x"])
  input    = { n = {{1=>2.5}}, set = toset(["b", "a"]), list = [1, sensitive("s")], no = null }
}
R "replaced" { triggers_replace = [{{1=>2}}, var.given, 9007199254740993] }
{{R "deleted" { input = 1 }=>}}
{{=>R "created" { input = { id = T.replaced.id, list = [1, T.replaced.id] } } }}
R "{{old=>new}}" {}
{{=>moved {
  from = T.old
  to   = T.new
} }}
module "m" {
  source = "./m"
  count  = 1
  path   = "m/main.tf"
  later  = T.replaced.id
}
check "c" {
  data "local_file" "checked" { filename = "m/main.tf" }
  assert {
    condition     = data.local_file.checked.id != ""
    error_message = "none"
  }
}
output "secret" {
  value     = { a = {{1=>2}} }
  sensitive = true
}
-- m/main.tf --
variable "path" {}
variable "later" {}
data "local_file" "now" { filename = var.path }
data "local_file" "later" { filename = var.later == "" ? "" : var.path }
"""


def facts_of(text, directory):
    plan, checkout = parse_plan(text, "the plan"), Checkout(directory)
    changes = {
        each.address: (
            (each.mode, each.type, each.name, each.module_address, each.index),
            (each.previous_address, each.action_reason == "read_because_check_nested"),
            each.change.actions,
            decode_values(each.change.before),
            planned_attributes(each, checkout, has_unknown_provider=False),
            set(true_paths(each.change.after_sensitive)),
        )
        for each in plan.resource_changes
    }
    prior = {
        each.address: (decode_values(each.values), set(true_paths(each.sensitive_values)))
        for each in plan.prior_resources()
    }
    outputs = {
        name: (each.actions, decode_values(each.after), each.after_sensitive)
        for name, each in plan.output_changes.items()
    }
    return changes, prior, outputs, plan.variables


@pytest.mark.variant
@pytest.mark.opentofu
def test_both_readers_agree(repository):
    terraform = repository.terraform

    def write(side):
        for name, text in files_of(BLOCKS, side).items():
            (terraform.folder / name).parent.mkdir(exist_ok=True)
            (terraform.folder / name).write_text(text)

    given, path = "-var=given={a=[1],b=true}", terraform.folder / "saved"
    install_providers(terraform, "local")
    write(1)
    terraform("init")
    terraform("apply", "-auto-approve", given)
    write(2)
    terraform("plan", "-out=saved", given)

    shown = terraform("show", "-json", "saved").encode()
    plan = read_plan(path, lambda: shown, tofu="tofu" in terraform.program[0])
    direct = read_plan_values(path, plan)
    expected = facts_of(shown, terraform.folder)
    for found, wanted in zip(facts_of(direct, terraform.folder), expected, strict=True):
        assert found.keys() == wanted.keys()
        for name in wanted:
            assert found[name] == wanted[name], name
