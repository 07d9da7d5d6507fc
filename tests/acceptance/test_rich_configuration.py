"""Modules, odd keys, secrets, numbers, checks: SQL tells the same as `terraform show`."""

import json
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest

from tests.support.modules.terraform import Terraform
from tests.support.servers.service import Backend
from tests.support.states.documents import Json

pytestmark = pytest.mark.opentofu

MAIN = r"""
variable "secret" {
  default   = "hunter2"
  sensitive = true
}
resource "terraform_data" "k" {
  for_each = toset([
    "plain", "a.b", "q\"uote", "back\\slash", "[0]", "x\"] , y[\"", "d$${x}", "p%%{x}", "$${lit}",
    "nl\nnl", "tab\tx", "with space", "a/b/c", "*", "</script>&", "ünïcødé", "e\u0301", "😀", "'",
    "#", "$x", "\u2028ls", "\u00a0", "👩\u200d", ";--", "module.m",
  ])
  input = { key = each.key, value = length(each.key), type = "string" }
}
resource "terraform_data" "numbers" {
  count = 3
  input = [count.index, 12345678901234567890123, 0.1, 1.5e-7, -0.5, null, true, "1", {}, []]
}
resource "terraform_data" "secret" {
  input            = var.secret
  triggers_replace = [length(terraform_data.numbers[1].id)]
}
module "level" {
  source     = "./level"
  for_each   = { for key in ["x.y", "q\"", "$${z}"] : key => length(key) }
  word       = each.key
  depends_on = [terraform_data.secret]
}
check "fails" {
  assert {
    condition     = length(terraform_data.numbers) == 4
    error_message = "four \"numbers\""
  }
}
output "secret" {
  value     = var.secret
  sensitive = true
}
output "all" {
  value = { text = "a<b>&\u2028", number = 12345678901234567890.5, list = [1, "two", null] }
}
"""
LEVEL = """
variable "word" {}
resource "terraform_data" "parent" { input = var.word }
resource "terraform_data" "child" {
  for_each = toset(["1", "01"])
  input    = "${length(terraform_data.parent.id)}/${each.key}"
}
"""
MASK = "(sensitive value)"


def _parsed(text: str) -> Any:  # noqa: ANN401 - any JSON
    return json.loads(text, parse_float=Decimal)


def _resources(module: Json) -> Iterator[Json]:
    yield from module.get("resources", [])
    for child in module.get("child_modules", []):
        yield from _resources(child)


def _masked(attributes: Json, marks: Json) -> Json:
    """Return attributes of `show -json` with those replaced that it calls sensitive.

    The output of terraform_data is a copy of its input, which Terraform does not mark.
    """
    hidden = {name for name, mark in marks.items() if mark is True}
    if "input" in hidden:
        hidden.add("output")
    return {name: MASK if name in hidden else value for name, value in attributes.items()}


def _plain(attributes: Json) -> Json:
    """Return attributes of terraform_data without the type beside each dynamic value."""
    return {
        k: v["value"] if isinstance(v, dict) and k != "id" else v for k, v in attributes.items()
    }


@pytest.mark.variant
def test_rows_are_what_terraform_shows(backend: Backend, terraform: Terraform) -> None:
    terraform.write(MAIN)
    terraform.write(LEVEL, "level/main.tf")
    terraform("init")
    terraform.apply()
    rows = backend.rows(
        "select r.address, r.type, r.name, r.index_key::text, r.dependencies, r.attributes::text"
        " from kl.resources as r where r.state_name = %(name)s"
    )
    found = {
        address: (type_, name, _parsed(key or "null"), sorted(needs), _plain(_parsed(attributes)))
        for address, type_, name, key, needs, attributes in rows
    }
    shown = _parsed(terraform("show", "-json"))["values"]
    assert found == {
        resource["address"]: (
            resource["type"],
            resource["name"],
            resource.get("index"),
            sorted(resource.get("depends_on", [])),
            _masked(resource["values"], resource["sensitive_values"]),
        )
        for resource in _resources(shown["root_module"])
    }
    assert len(found) == 26 + 3 + 1 + 3 * 3

    outputs = backend.rows(
        "select o.name, o.value::text from kl.outputs as o where o.state_name = %(name)s"
    )
    assert {name: _parsed(value) for name, value in outputs} == {
        "all": shown["outputs"]["all"]["value"],
        "secret": MASK,
    }
    # Terraform finds each address as we print it.
    removed = terraform("state", "rm", "-dry-run", *found)
    assert removed.count("Would remove ") == len(found)

    # Up to 1.11 Terraform writes checks and sensitive paths in random order. That changes no row.
    terraform.apply()
    assert backend.rows(
        "select distinct h.create_version_no from kl.resource_history as h"
        " where h.state_name = %(name)s"
    ) == [(1,)]
