"""Which references count as references by key."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.loops import Loops
from pyengine.client.configuration.syntax.addresses import Node
from tests.support.modules.scoped_plans import files_of

REPO, GRANT = Node("", "terraform_data.repo"), Node("", "terraform_data.grant")
TEXT = """R "grant" {
  %s
  %s
}
R "repo" { for_each = local.names }
R "org" {}
locals {
  names = toset(["a"])
  org   = T.org.id
  now   = plantimestamp()
}
"""


def loops_of(directory, text):
    for name, content in files_of(text, 1).items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(content)
    return Loops(Checkout(directory))


def describe(directory, body, loop="for_each = local.names"):
    return loops_of(directory, TEXT % (loop, body)).describe(GRANT)


@pytest.mark.parametrize(
    ("expression", "keys"),
    [
        ("T.repo[each.key].id", {"each.key"}),
        ('"${T.repo["a"].id}:${T.repo[lower(each.key)].id}"', {'"a"', "lower(each.key)"}),
        ('1 == T.repo[each.key].id ? !T.repo["b"].id : null', {"each.key", '"b"'}),
        ('lookup(lookup(T.repo, each.key, {}), "id", 1)', {"each.key"}),
        ("lookup(\n T.repo, # all\n each.value[0],\n null)", {"each.value[0]"}),
        ("<<-END\n ${T.repo[each.key].id}\n END", {"each.key"}),
        ("[for name in local.names : T.repo[each.key].id]", {"each.key"}),
    ],
)
def test_references_by_key(tmp_path, expression, keys):
    assert describe(tmp_path, f"input = {expression}").by_key == {REPO: keys}


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("input = [T.repo[each.key].id, length(T.repo)]", "without a key (main.tf:3)"),
        ("input = T.repo[*]", "without a key"),
        ("input = [T.repo[*]][0]", "without a key"),
        ('input = lookup({}, "a", T.repo)', "without a key"),
        ('input = lookup(T.repo, ["a", 1]...)', "without a key"),
        ("input = [for name in local.names : T.repo[name].id]", "from a for expression"),
        ("input = [for each in [{ key = 1 }] : T.repo[each.key].id]", "a reserved name"),
        ("input = T.repo[local.org].id", "depends on terraform_data.org"),
        ("input = T.repo[local.now].id", "depends on plantimestamp()"),
    ],
)
def test_other_references_need_the_whole_block(tmp_path, body, reason):
    found = describe(tmp_path, body)
    assert found.by_key == {}
    assert reason in found.whole[REPO]


WAIT = "depends_on = [T.repo]"
CALL = f'module "m" {{\nsource = "./m"\nfor_each = local.names\n{WAIT}\n}}\n-- m/main.tf --\n'


@pytest.mark.parametrize(
    ("loop", "body", "keys"),
    [
        ("for_each = local.names", WAIT, set()),
        ("count = 2", 'depends_on = [T.repo["a"]]', set()),
        ("for_each = local.names", f"{WAIT}\ninput = T.repo[each.key].id", {"each.key"}),
        ("for_each = local.names", f"{WAIT}\ninput = length(T.repo)", None),
        ("count = 2", f'{WAIT}\ninput = T.repo["a"].id', None),
    ],
)
def test_depends_on_locks_a_whole_block_but_reads_no_key(tmp_path, loop, body, keys):
    loops = loops_of(tmp_path, TEXT % (loop, body))
    assert loops.by_key(GRANT, for_locks=False).get(REPO) == keys
    assert loops.by_key(GRANT) == {}
    assert "depends_on" in loops.whole(GRANT)[REPO]


@pytest.mark.parametrize(
    ("text", "reader", "is_whole"),
    [
        (CALL + 'R "a" {}', Node("m"), False),
        (CALL + 'data "http" "a" {}', Node("m"), True),
        (CALL.replace("for_each = local.names", "") + 'R "a" {}', Node("", "module.m"), True),
        (f'data "http" "a" {{ {WAIT} }}', Node("", "data.http.a"), True),
    ],
)
def test_data_sources_and_plain_modules_refresh_what_they_wait_for(
    tmp_path, text, reader, is_whole
):
    loops = loops_of(tmp_path, f"{TEXT % ('', '')}{text}\n")
    assert (REPO in loops.whole(reader, for_locks=False)) == is_whole


@pytest.mark.parametrize(
    ("loop", "reason"),
    [
        ("count = 1", "has count"),
        ("for_each = toset(keys(T.repo))", "has a for_each that"),
        ("for_each = { for k, v in T.repo : v.id => v }", "has a for_each that"),
        ('for_each = { for k, v in T.repo : "${k}s" => v }', "has a for_each that"),
        ("for_each = { for k in T.repo : k => 1 }", "has a for_each that"),
        ('for_each = { for k, v in T.repo : k => v }["a"]', "has a for_each that"),
        ("for_each = { for k, v in T.repo : k => v } == {} ? {} : {}", "has a for_each that"),
    ],
)
def test_a_reader_whose_entries_are_unknown(tmp_path, loop, reason):
    assert reason in describe(tmp_path, 'input = T.repo["a"].id', loop).whole[REPO]


@pytest.mark.parametrize(
    "loop",
    [
        "T.repo",
        "{ for name, repo in T.repo : name => repo }",
        "{\n for k, v in T.repo : # all\n k => { id = v.id } if v.input != local.org\n}",
    ],
)
def test_a_loop_over_a_block_reads_its_own_key(tmp_path, loop):
    found = describe(tmp_path, "input = each.value.id", f"for_each = {loop}")
    assert found.by_key == {REPO: {"each.key"}}
    assert found.for_each == "local.names"


@pytest.mark.parametrize(
    ("body", "loop", "reason"),
    [
        ("input = length(T.repo)", "T.repo", "without a key"),
        ("input = T.repo[each.value.input].id", "T.repo", "depends on terraform_data.repo"),
        ("", "{ for k, v in T.repo : k => v if length(T.repo) > 1 }", "without a key"),
        ("", "{ for k, v in T.repo : k => T.repo[v.input] }", "from a for expression"),
    ],
)
def test_other_references_of_such_a_loop_still_count(tmp_path, body, loop, reason):
    assert reason in describe(tmp_path, body, f"for_each = {loop}").whole[REPO]


@pytest.mark.parametrize(
    ("loop", "decides"),
    [
        ("for_each = local.names", False),
        ("for_each = T.repo", False),
        ("for_each = { for key, repo in T.repo : key => repo if length(T.repo) > 1 }", True),
        ("for_each = toset([for repo in T.repo : repo.input])", True),
        ("count = length(T.repo) > 0 ? 1 : 0", True),
    ],
)
def test_another_block_may_decide_which_instances_exist(tmp_path, loop, decides):
    loops = loops_of(tmp_path, TEXT % (loop, "input = values(T.repo)"))
    assert (REPO in loops.deciding_keys(GRANT)) == decides


@pytest.mark.parametrize("block", ["local_file.page", "T.repo"])
def test_depends_on_refreshes_the_files_that_a_checkout_may_lack(tmp_path, block):
    text = TEXT % ("", f"depends_on = [{block}]") + 'resource "local_file" "page" { count = 2 }'
    whole = loops_of(tmp_path, text).whole(GRANT, for_locks=False)
    assert list(whole) == ([Node("", block)] if block == "local_file.page" else [])
