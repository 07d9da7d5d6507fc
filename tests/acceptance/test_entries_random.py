"""Seeded sequences of edits, after each of which kl must print the plan of plain Terraform."""

import copy
import os
import random

import pytest

from tests.support.modules.loops import APPLY, cache_entries, compare, count_skipped
from tests.support.modules.scoped_plans import write_version

pytestmark = pytest.mark.costly

SEQUENCES = int(os.environ.get("KL_TEST_ENTRY_SEQUENCES", "100"))
# This many sequences follow one another on one configuration, so that old results pile up.
BATCH = 10
KEYS = [f"k{number}" for number in range(12)]
CONFIGURATION = """
R "repo" {
  for_each         = local.repos
  input            = each.value.value
  triggers_replace = each.value.generation
}
R "grant" {
  for_each = local.grants
  input    = [%s, each.value.value, local.shared]
}
module "site" {
  source   = "./site"
  for_each = local.sites
  size     = each.value.value
  repo     = try(T.repo[each.value.repo].id, "none")
}
R "link" {
  for_each = local.grants
  input    = try(module.site[each.key].%s, "none")
}
R "rule" {
  for_each = T.repo
  input    = [each.value.id, try(local.sites[each.key].value, "none"), local.settings.level]
}
R "alert" {
  for_each = { for k, v in T.rule : k => v.id if try(local.grants[k].generation, 1) == 0 }
  input    = each.value
}
module "mirror" {
  source   = "./site"
  for_each = { for name, repo in T.repo : name => repo.id if can(local.sites[name]) }
  size     = contains(local.named, each.key) ? local.repos[each.key].value : null
  repo     = each.value
}
locals {
  named    = [for grant in local.grants : grant.repo]
  settings = { level = local.shared, repos = local.repos }
}
output "sites" { value = { for name, site in module.site : name => site.id } }
output "grants" { value = length(local.grants) }
-- site/main.tf --
variable "size" {}
variable "repo" {}
R "web" { triggers_replace = var.repo }
R "disk" { input = [T.web.id, var.size] }
output "id" { value = T.web.id }
output "size" { value = var.size }
output "repo" { value = var.repo }
"""
REFERENCES = [
    "T.repo[each.value.repo].id",
    'try(T.repo[each.value.repo].input, "none")',
    'try(T.repo[each.value.repo].id, T.repo["k0"].id, "none")',
    'lookup(T.repo, each.value.repo, { id = "none" }).id',
]
VALUES = ['"1"', "1", '["a"]', 'toset(["a"])', 'sensitive(["a"])', "null", "tostring(null)"]


def new_entry(key):
    return {"value": '["a"]', "generation": "0", "repo": f'"{key}"'}


def write_tables(terraform, tables):
    def render(value):
        if isinstance(value, str):
            return value
        lines = "".join(f"{name} = {render(inner)}\n" for name, inner in value.items())
        return f"{{\n{lines}}}"

    terraform.write(f"locals {render(tables)}\n", "tables.tf")


def edit(chance, tables):
    name = chance.choice(["repos", "repos", "grants", "sites"])
    table, any_key = tables[name], chance.choice([*KEYS, "x", "y"])
    key = chance.choice(sorted(table))
    kind = chance.choice(["value"] * 4 + ["generation", "repo", "add", "remove"] * 2 + ["shared"])
    print(name, key, kind, any_key)
    match kind:
        case "value":
            table[key]["value"] = chance.choice(VALUES)
        case "generation":
            table[key]["generation"] += "1"
        case "repo":
            table[key]["repo"] = f'"{any_key}"'
        case "add":
            table[min({*KEYS, "x", "y"} - table.keys(), default="z")] = new_entry(any_key)
        case "remove":
            del table[key]
        case "shared":
            tables["shared"] += "1"


def run_sequence(chance, terraform, tables):
    """Apply two steps of edits. Return the applied tables, and whether a probe skipped entries."""
    earlier, has_skipped = tables, False
    for step in range(2):
        is_rollback = step and chance.random() < 0.25
        edited = copy.deepcopy(earlier if is_rollback else tables)
        for _ in range(chance.randint(1, 2)):
            edit(chance, edited)
        write_tables(terraform, edited)
        if chance.random() < 0.15:
            repair = chance.choice([["taint"], ["state", "rm"]])
            terraform.attempt(*repair, f'terraform_data.repo["{chance.choice(KEYS)}"]')

        notices = compare(terraform, APPLY)
        has_skipped |= bool(count_skipped(notices))
        if "blocks (" in notices:  # otherwise both have refused a missing key
            tables = edited
    return tables, has_skipped


@pytest.mark.parametrize("first", range(0, SEQUENCES, BATCH))
def test_the_plans_equal_those_of_terraform(terraform, first):
    chance, batch_no = random.Random(first), first // BATCH
    reference, output = REFERENCES[batch_no % 4], ["id", "size", "repo"][batch_no % 3]
    tables = {name: {key: new_entry(key) for key in KEYS} for name in ("repos", "grants", "sites")}
    tables["shared"] = "0"
    write_tables(terraform, tables)
    write_version(terraform, CONFIGURATION % (reference, output), 1)
    terraform.apply()
    cache_entries(terraform)

    skipping = []
    for _ in range(min(BATCH, SEQUENCES - first)):
        tables, has_skipped = run_sequence(chance, terraform, tables)
        skipping.append(has_skipped)
    print(f"{sum(skipping)} of {len(skipping)} sequences skipped entries")
    assert sum(skipping) > len(skipping) / 2
