"""A probe skips the unedited entries of a loop, and still has the changes of a full plan."""

import json
import re

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.loops import (
    APPLY,
    LOW_LIMITS,
    PLAN,
    cache_entries,
    compare,
    count_skipped,
)
from tests.support.modules.scoped_plans import install_providers, run, write_version
from tests.support.modules.terraform import OLD_BINARIES, Folders
from tests.support.states.documents import state

pytestmark = pytest.mark.slow

USERS = """
locals { users = yamldecode(file("users.yml")) }
R "user" {
  for_each = local.users
  input    = each.value
}
%s
-- users.yml --
a b: {{member=>root}}
"""
USERS += "".join(f"u{number}: member\n" for number in range(5))
IS_VALID = '!contains(values(local.users), "root")'
HOMES = """
module "home" {
  source   = "./home"
  for_each = local.users
  role     = each.value
}
-- home/main.tf --
R "directory" {}
"""
ROLE = 'variable "role" {}\n'
VALIDATION = 'validation {\n condition = %s\n error_message = "No root."\n}'
REJECTIONS = {
    "local": f'locals {{ unused = {IS_VALID} ? 0 : tonumber("no") }}',
    "output": f'output "ok" {{ value = {IS_VALID} ? 0 : tonumber("no") }}',
    "variable": f'variable "v" {{\n default = 1\n {VALIDATION % f"var.v == 1 && {IS_VALID}"}\n}}',
    "module output": HOMES + ROLE + 'output "unused" { value = { member = 1 }[var.role] }',
    "module variable": HOMES + 'variable "role" {\n' + VALIDATION % 'var.role != "root"' + "\n}",
}


def edit(terraform, more=""):
    write_version(terraform, USERS % more, 1)
    terraform.apply()
    cache_entries(terraform)
    write_version(terraform, USERS % more, 2)


@pytest.mark.variant
@pytest.mark.opentofu
def test_the_first_edit_skips_the_other_entries(terraform):
    edit(terraform, 'output "roles" { value = toset(values(local.users)) }' + HOMES + ROLE)
    assert count_skipped(compare(terraform)) == 10


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("rejection", REJECTIONS)
def test_an_unused_value_still_rejects_an_entry(terraform, rejection):
    edit(terraform, REJECTIONS[rejection])
    run(terraform, PLAN, 1, LOW_LIMITS)


@pytest.mark.costly
@pytest.mark.parametrize("binary", OLD_BINARIES, ids=lambda binary: binary[0].rpartition("/")[2])
def test_the_oldest_binaries_skip_and_reject(binary, tmp_path, service):
    terraform = Folders(tmp_path, binary)(service.backend())
    edit(terraform, REJECTIONS["module output"])
    run(terraform, PLAN, 1, LOW_LIMITS)
    users = terraform.folder / "users.yml"
    users.write_text(users.read_text().replace("a b: root", "new: member"))
    assert count_skipped(compare(terraform)) == 10


@pytest.mark.costly
@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("values(T.user)[*].input", "user: the probe skipped 5 of its entries"),
        ("lookup(T.user, each.key, null).id", "a change may reach"),
        ('local.users["a b"]', "an input outside its for_each was edited"),
        ("timestamp()", "terraform_data.other is always planned"),
    ],
)
def test_entries_that_an_edit_may_reach_are_probed(terraform, value, reason):
    edit(terraform, f'R "other" {{\n for_each = local.users\n input = {value}\n}}')
    assert reason in compare(terraform)


MANY_USERS = """
locals { users = { for number in range(30) : "u${number}" => number == 0 ? {{1=>2}} : 0 } }
R "user" {
  for_each = local.users
  input    = each.value
}
"""


def loop(name, value, more=""):
    return f'R "{name}" {{\n for_each = local.users\n input = {value}\n {more}\n}}\n'


# The edit changes this value, so all instances that read it are probed.
EDITED = "local.users.u0"


def probe_many_users(terraform, more):
    """Edit one of 30 users. Return the number of skipped entries by unit, and all notices."""
    write_version(terraform, MANY_USERS + more, 1)
    terraform("init")
    terraform.apply()
    cache_entries(terraform)
    write_version(terraform, MANY_USERS + more, 2)
    notices = compare(terraform, limits=LOW_LIMITS)
    found = re.findall(r"\.(\w+): the probe skipped (\d+) of its", notices)
    return {name: int(count) for name, count in found}, notices


@pytest.mark.variant
def test_a_block_with_many_planned_readers_is_probed_whole(terraform):
    """All grants are planned. So are the teams that they read, and the users that those read."""
    skipped, notices = probe_many_users(
        terraform,
        loop("team", "T.user[each.key].id")
        + loop("grant", f"[T.team[each.key].id, {EDITED}]")
        + loop("mailbox", "[T.user[each.key].id, each.value]"),
    )
    assert skipped == {"mailbox": 29}
    assert "user: the probe skipped no entry, because that would slow down the 31 " in notices


@pytest.mark.costly
def test_only_direct_references_of_planned_instances_count_as_readers(terraform):
    skipped, _ = probe_many_users(
        terraform,
        "locals { ids = { for name, user in T.user : name => user.id } }\n"
        + loop("mailbox", "T.user[each.key].id")
        + loop("indirect", f"[local.ids[each.key], {EDITED}]")
        + loop("waiting", EDITED, "depends_on = [T.user]"),
    )
    assert skipped == {"user": 29, "mailbox": 29}


@pytest.mark.costly
def test_skipped_module_instances_still_read_but_cost_nothing_to_read(terraform):
    skipped, _ = probe_many_users(
        terraform,
        loop("grant", f"[module.home[each.key].id, {EDITED}]")
        + HOMES.replace("each.value", "T.user[each.key].id")
        + ROLE
        + 'output "id" { value = T.directory.id }',
    )
    assert skipped == {"home": 29}


@pytest.mark.costly
def test_a_probe_that_could_skip_little_skips_nothing(terraform):
    few = 'R "few" { for_each = toset([for name in ["a", "b"] : name if local.users != {}]) }\n'
    grants = loop("grant", f"[T.user[each.key].id, {EDITED}]")
    skipped, notices = probe_many_users(terraform, few + grants)
    assert skipped == {}
    assert "because too few of its objects could be skipped" in notices


@pytest.mark.costly
@pytest.mark.parametrize("value", ["values(T.user)[*].id", 'lookup(T.user, "u0", null).id'])
def test_readers_of_a_new_key_need_no_second_probe(terraform, value):
    edit(terraform, f'R "other" {{\n for_each = toset(["a", "b"])\n input = {value}\n}}')
    users = terraform.folder / "users.yml"
    users.write_text(users.read_text().replace("a b: root", "a b: member\nnew: member"))
    assert count_skipped(compare(terraform)) == 6


@pytest.mark.costly
def test_named_and_written_instances_are_probed(terraform):
    edit(terraform, 'moved {\n from = T.user["old"]\n to = T.user["u0"]\n}')
    assert count_skipped(compare(terraform, flags=['-replace=terraform_data.user[ "u1" ]'])) == 3
    terraform("taint", 'terraform_data.user["u2"]')
    assert count_skipped(compare(terraform)) == 3


@pytest.mark.costly
def test_a_file_that_an_entry_names_is_its_input(terraform):
    edit(terraform, "-- u3 --\n{{old=>new}}")
    assert count_skipped(compare(terraform)) == 4


@pytest.mark.costly
def test_contents_that_shift_between_the_files_of_entries(terraform):
    text = """R "user" {
      for_each = toset([{{"a"=>"g"}}, "b", "c", "d", "e", "f"])
      input    = file("users/${each.key}/policy")
    }
"""
    policies = dict.fromkeys("abefg", "allow") | {"c": "{{deny=>allow}}", "d": "{{allow=>deny}}"}
    text += "".join(f"-- users/{name}/policy --\n{rule}\n" for name, rule in policies.items())
    write_version(terraform, text, 1)
    terraform.apply()
    cache_entries(terraform)
    write_version(terraform, text, 2)
    assert "an input outside its for_each was edited" in compare(terraform)


@pytest.mark.costly
def test_new_values_of_a_data_source_are_probed(terraform, service):
    upstream = service.backend()

    def publish(serial):
        outputs = {"n": {"value": serial, "type": "number"}}
        upstream.post(state(serial, outputs=outputs)).raise_for_status()

    publish(1)
    source = f'backend = "http"\n config = {{ address = "{upstream.address}" }}'
    reader = "for_each = local.users\n input = data.terraform_remote_state.up.outputs.n"
    edit(terraform, f'data "terraform_remote_state" "up" {{\n{source}\n}}\nR "b" {{\n{reader}\n}}')
    assert count_skipped(compare(terraform)) == 10
    publish(2)
    assert "reads has new values" in compare(terraform)

    # Without an edit of its inputs, the reader joins only after a round has read the data source.
    terraform.apply()
    cache_entries(terraform)
    publish(3)
    assert "b: the probe skipped no entry, because none has a cached result" in compare(terraform)


@pytest.mark.costly
def test_verify_drops_a_wrong_result_and_stores_right_ones(terraform):
    blind = LOW_LIMITS + (
        "from pyengine.client.planning.keys.table import Cell, Table\n"
        "real = Table.entries\n"
        "Table.entries = lambda *given: dict.fromkeys(real(*given), Cell(1, 'number', []))"
    )
    text = USERS % 'R "first" { input = local.users }'
    write_version(terraform, text, 1)
    terraform.apply()
    run(terraform, "plan -changed")
    run(terraform, "plan -changed -verify", fault=blind)
    write_version(terraform, text, 2)
    assert 'MISMATCH: terraform_data.user["a b"]' in run(terraform, f"{PLAN} -verify", 1, blind).err
    assert "2 to change" in run(terraform, PLAN, fault=blind).out


@pytest.mark.costly
def test_a_skipped_entry_is_refreshed_if_nothing_has_read_it(terraform):
    topics = {f"r{number}": "old" for number in range(6)}
    with running_rest_cloud() as cloud:
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % cloud.url, "provider.tf")
        terraform.write(
            'resource "restapi_object" "repo" {\n for_each = jsondecode(file("topics.json"))\n'
            ' path = "/repos"\n data = jsonencode({ id = each.key, topic = each.value })\n}'
        )
        terraform.write(json.dumps(topics), "topics.json")
        terraform("init")
        terraform.apply()
        cache_entries(terraform)
        terraform.write(json.dumps(topics | {"r1": "new"}), "topics.json")
        run(terraform, APPLY, fault=LOW_LIMITS)
        run(terraform, "plan -changed", fault=LOW_LIMITS)

        terraform.write(json.dumps(topics | {"r1": "new", "r2": "new"}), "topics.json")
        cloud.take_reads()
        assert count_skipped(run(terraform, PLAN, fault=LOW_LIMITS).err) == 5
        assert cloud.take_reads() == ["/repos/r1", "/repos/r2"]
