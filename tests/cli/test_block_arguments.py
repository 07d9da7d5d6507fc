"""Which arguments a block sets."""

import json
from pathlib import Path

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.values.block_arguments import find_set_arguments
from pyengine.client.configuration.values.evaluation import Values

MODULE = """
variable "rules" { default = [] }
variable "arns" { default = null }
resource "x_group" "this" {
  name = null
  arns = var.arns
  dynamic "ingress" {
    for_each = var.rules
    content { port = ingress.value }
  }
}
"""
ROOT = """
module "empty" { source = "./m" }
module "some" {
  source   = "./m"
  for_each = { a = [], b = [22] }
  rules    = each.value
  arns     = []
}
module "unknown" {
  source = "./m"
  rules  = x_group.json.ports
}
"""
DYNAMIC = {"ingress": {"for_each": "${x_group.other.ports}", "content": {}}}
JSON = json.dumps({"resource": {"x_group": {"json": {"arns": None, "dynamic": DYNAMIC}}}})


def _find(directory: Path, *, is_certain: bool):
    (directory / "m").mkdir()
    for name, text in {"m/main.tf": MODULE, "main.tf": ROOT, "more.tf.json": JSON}.items():
        (directory / name).write_text(text)
    checkout = Checkout(directory)
    values = Values(checkout, checkout.variables)
    return find_set_arguments(values, {"x_group": {"ingress", "arns"}}, lambda _: is_certain)


def test_a_null_or_an_empty_dynamic_block_sets_nothing(tmp_path):
    assert _find(tmp_path, is_certain=True) == {
        "x_group.json": ["ingress"],
        "module.empty.x_group.this": [],
        "module.some.x_group.this": ["arns", "ingress"],
        "module.unknown.x_group.this": ["ingress"],
    }


def test_an_argument_counts_as_set_if_its_variables_are_in_doubt(tmp_path):
    assert _find(tmp_path, is_certain=False)["module.empty.x_group.this"] == ["arns", "ingress"]
