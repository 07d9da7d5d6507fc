"""A probe skips an entry if the parts that it takes from edited values have stayed the same."""

import copy
import json
import re

import pytest

from tests.support.modules.loops import LOW_LIMITS, PLAN, cache_entries, compare, count_skipped
from tests.support.modules.scoped_plans import run, write_version

pytestmark = pytest.mark.slow

KEYS = [f"r{number}" for number in range(8)]
DATA = {
    "name": "acme",
    "repos": dict.fromkeys(KEYS, "open"),
    "levels": {"r1": "pull", "r2": 1},
    "archived": {"r3": True},
    "teams": dict.fromkeys(KEYS, "a"),
    "people": {"a": "ann", "b": "bob"},
}
REPOS = """
locals { org = jsondecode(file("org.json")) }
R "repo" {
  for_each = local.org.repos
  input    = each.value
}
"""
LOOPS = """
locals {
  levels = { for k, v in local.org.levels : k => [v, sensitive("pull")][v == "secret" ? 1 : 0] }
}
R "rule" {
  for_each = T.repo
  input    = [each.value.id, try(local.levels[each.key], "push"), "${local.org.name}/${each.key}"]
}
R "alert" {
  for_each = {
    for k, v in T.repo : k => v if v.input == "open" && !try(local.org.archived[k], false)
  }
  input    = each.key
}
module "owner" {
  source   = "./owner"
  for_each = T.repo
  person   = local.org.people[local.org.teams[each.key]]
}
-- owner/main.tf --
variable "person" {}
R "seat" { input = var.person }
"""
# Each edit, with the number of skipped entries of the four loops.
EDITS = [
    (lambda org: org["levels"].update(r1="admin"), 31),
    (lambda org: org["levels"].update(r1="secret", r2="1", r5=None), 29),
    (lambda org: org["teams"].update(r4="b"), 31),
    (lambda org: org.update(archived={"r6": True}), 30),
    (lambda org: org["repos"].update(r7="closed"), 28),
    (lambda org: org["repos"].pop("r0"), 28),
    (lambda org: (org["repos"].update(new="open"), org["teams"].update(new="b")), 32),
    (lambda org: org.update(name="other"), 24),
    (lambda org: org["teams"].pop("r5"), 0),
]


def create(terraform, text):
    terraform.write(json.dumps(DATA), "org.json")
    write_version(terraform, REPOS + text, 1)
    terraform.apply()
    cache_entries(terraform)


def edit(terraform, change):
    org = copy.deepcopy(DATA)
    change(org)
    terraform.write(json.dumps(org), "org.json")


def close_one(terraform):
    edit(terraform, lambda org: org["repos"].update(r7="closed"))


def skipping_loops(notices):
    return set(re.findall(r"\.(\w+): the probe skipped \d+ of its", notices))


def loop(value, name="other"):
    return f'R "{name}" {{\n for_each = toset(keys(local.org.repos))\n input = {value}\n}}\n'


@pytest.mark.variant
@pytest.mark.opentofu
def test_loops_over_a_block_skip_entries(terraform):
    create(terraform, LOOPS)
    close_one(terraform)
    assert count_skipped(compare(terraform)) == 28


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_edited_row_reaches_only_its_entry(terraform):
    create(terraform, LOOPS)
    for change, skipped in EDITS:
        edit(terraform, change)
        notices = compare(terraform)
        assert count_skipped(notices) == skipped, notices


@pytest.mark.costly
def test_only_expressions_that_the_table_can_evaluate_are_rows(terraform):
    loops = {
        "operand": '!(1 == 2) && "open" == local.org.repos[each.key]',
        "heredoc": "<<-TEXT\n ${local.org.repos[each.key]}\n TEXT",
        "call": "contains([local.org.name], each.key)",
        "unformatted": "[for key in [each.key] : upper(local.org.name)if true]",
        "prefix": 'local.org.people[T.team.input == "a" ? "a" : "b"]',
        "iterator": "[for key in [each.key] : local.org.repos[key]]",
        "object": "local.mixed[each.key]",
        "whole": "[for repo in T.repo : repo.id]",
    }
    text = 'R "team" { input = "a" }\n'
    text += "locals { mixed = { for k, v in local.org.repos : k => [v, T.team.id] } }\n"
    create(terraform, text + "".join(loop(value, name) for name, value in loops.items()))
    close_one(terraform)
    skipping = skipping_loops(compare(terraform))
    assert skipping == {"repo", "operand", "heredoc", "call", "unformatted", "prefix"}


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_ephemeral_variable_is_no_row(terraform):
    text = """
    variable "tokens" {
      ephemeral = true
      default   = { r1 = "a" }
    }
    R "other" {
      for_each = local.org.repos
      provisioner "local-exec" {
        command     = "true"
        environment = { TOKEN = lookup(var.tokens, each.key, "") }
      }
    }
    """
    create(terraform, text)
    close_one(terraform)
    assert count_skipped(compare(terraform)) == 14


@pytest.mark.costly
def test_a_file_that_a_row_names_is_its_input(terraform):
    create(terraform, loop("lookup(local.org.levels, each.key, null)") + "-- pull --\nold\n")
    close_one(terraform)
    terraform.write("new", "pull")
    assert "other: the probe skipped 7 of its" in compare(terraform)


@pytest.mark.costly
def test_a_directory_that_a_row_names_is_its_input(terraform):
    text = """
    locals { source_dir = "src" }
    R "size" { input = length(file("src/main.py")) }
    """
    create(terraform, text + loop("local.source_dir") + "-- src/main.py --\nold\n")
    close_one(terraform)
    assert skipping_loops(compare(terraform)) == {"repo", "other"}
    terraform.write("new", "src/main.py")
    assert "other: the probe skipped no entry" in compare(terraform)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("override", "skipping"),
    [('input = "{{a=>a}}"', {"repo", "other"}), ('input = "{{a=>b}}"', {"repo"})],
    ids=["kept", "edited"],
)
def test_a_constant_override_is_an_input(terraform, override, skipping):
    text = loop("each.key") + f'-- override.tf --\nR "other" {{ {override} }}\n'
    create(terraform, text)
    write_version(terraform, REPOS + text, 2)
    close_one(terraform)
    assert skipping_loops(compare(terraform)) == skipping


NOTICES = """
locals { files = merge(local.org.teams, { r1 = "b" }) }
R "notice" {
  for_each = { for name, source in local.files : name => file("texts/${trim(source, " ")}") }
  input    = each.value
}
-- texts/a --
old
-- texts/b --
old
"""
WRITE_AFTER_TABLE = """
from pathlib import Path
from pyengine.client.planning.keys.table import Table
real = Table._plan
def plan_and_write(*given):
    found = real(*given)
    Path("texts/b").write_text("new")
    return found
Table._plan = plan_and_write
"""


@pytest.mark.costly
@pytest.mark.opentofu
def test_entries_from_computed_paths_are_skipped(terraform):
    create(terraform, NOTICES)
    terraform.write("new", "texts/b")
    notices = compare(terraform)
    assert "reads a computed path" in notices
    assert "notice: the probe skipped 7 of its" in notices


@pytest.mark.costly
def test_a_computed_path_in_the_body_is_named_as_the_obstacle(terraform):
    create(
        terraform,
        NOTICES + "-- other.tf --\n" + loop('file("texts/${trim(local.files[each.key], " ")}")'),
    )
    terraform.write("new", "texts/b")
    assert "no entry, because terraform_data.other reads a computed path" in compare(terraform)


@pytest.mark.costly
def test_a_computed_file_that_is_written_after_the_table_is_planned(terraform):
    create(terraform, NOTICES)
    done = run(terraform, PLAN, fault=LOW_LIMITS + WRITE_AFTER_TABLE)
    assert "a file was written during the plan" in done.err
    assert "1 to change" in done.out
