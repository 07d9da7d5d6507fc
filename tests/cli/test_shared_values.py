"""Which edits of shared values make the plan of another instance stale.

Each test has a base, Ann's edit and Bob's edit, and names an instance that each one changes.
"""

import json

import msgspec
import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.configuration.values.tracing.data_sources import DataSources
from pyengine.client.planning.reverts.shared_values import Hasher, hash_values
from tests.support.modules.scoped_plans import files_of
from tests.support.states.shared_values import differences

DATA = """
-- cfg.yml --
acl: public
sizes: {small: 1, large: 9}
buckets:
  a: {size: small}
  b: {size: large}
  #more
-- locals.tf --
locals { cfg = yamldecode(file("${path.module}/cfg.yml")) }
"""
ADD_C = ("#more", "c: {size: small}")
ADD_D = ("#more", "d: {size: small}")
PRIVATE = ("public", "private")


@pytest.fixture
def hashes(tmp_path_factory):
    """Return the hashes for some instances after some edits. A leading "-" marks a removal."""

    def compute(text, edits, addresses, flags=(), key=b"key", data=None, **options):
        for old, new in zip(edits[::2], edits[1::2], strict=True):
            assert old in text
            text = text.replace(old, new)
        directory = tmp_path_factory.mktemp("root")
        for name, content in files_of(text, 1).items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(content)
        checkout = Checkout(directory, flags)
        names = addresses.replace("T.", "terraform_data.").split()
        return hash_values(
            checkout,
            checkout.variables,
            Hasher(key),
            written=[name for name in names if name[0] != "-"],
            removed=[name[1:] for name in names if name[0] == "-"],
            **options,
            data=DataSources(
                lambda block: [each for each in (data or {}).items() if node_of(each[0]) == block]
            ),
        )

    return compute


@pytest.fixture
def compare(hashes):
    def run(text, ann, anns, bob, bobs):
        own, later = hashes(text, ann, anns), hashes(text, bob, bobs)
        assert bool(differences(own, later)) == bool(differences(later, own))
        return differences(own, later)

    return run


def loop(for_each, value, more=""):
    return f'R "x" {{\n for_each = {for_each}\n input = {value}\n}}\n{more}\n{DATA}'


def as_json(**blocks):
    return f"-- main.tf.json --\n{json.dumps(blocks)}\n{DATA}"


BUCKETS = "local.cfg.buckets"
MERGED = f"{{ for k, v in {BUCKETS} : k => merge({{ acl = local.cfg.acl }}, v) }}"
READERS = {
    "direct": loop(BUCKETS, f"[local.cfg.acl, {BUCKETS}[each.key].size]"),
    "merged": loop("local.all", "each.value", f"locals {{ all = {MERGED} }}"),
    "beside an object": loop(
        BUCKETS, "local.tags", 'R "org" {}\nlocals { tags = [T.org.id, local.cfg.acl] }'
    ),
    "keys": loop(f"toset(sort(keys({BUCKETS})))", 'upper("${local.cfg.acl}-${each.key}")'),
    "computed key": loop(
        f'{{ for k, v in {BUCKETS} : lower(k) => v if v.size != null && k != "z" }}',
        'lookup(each.value, "acl", local.cfg.acl)',
    ),
    "unknown key": loop(f"{{ for k, v in {BUCKETS} : strrev(k) => v }}", "local.cfg.acl"),
    "condition": loop(
        f"length({BUCKETS}) > 0 ? {BUCKETS} : {{}}", "try(each.value.x, local.cfg.acl)"
    ),
    "unknown condition": loop(f"T.org.id == 1 ? {BUCKETS} : {{}}", "local.cfg.acl", 'R "org" {}'),
    "loop over a block": loop("T.y", "local.cfg.acl", f'R "y" {{ for_each = {BUCKETS} }}'),
    "filter of a block": loop(
        f'{{ for k, y in T.y : k => y if {BUCKETS}[k].size != "huge" }}',
        "local.cfg.acl",
        f'R "y" {{ for_each = {BUCKETS} }}',
    ),
    "heredoc": loop(BUCKETS, "<<E\n%{ if true }${local.cfg.acl}%{ endif }\nE"),
    "dynamic block": loop(
        BUCKETS,
        '1\n dynamic "rule" {\n for_each = ["acl"]\n content { a = local.cfg[rule.value] }\n}',
    ),
    "data source": loop(
        BUCKETS,
        "data.t.d[each.key].json",
        f'data "t" "d" {{\n for_each = {BUCKETS}\n rule {{ a = [each.value, local.cfg.acl] }}\n}}',
    ),
    "module output": loop(
        "module.m.all",
        "each.value",
        'module "m" {\n source = "./m"\n cfg = local.cfg\n}\n-- m/main.tf --\nvariable "cfg" {}\n'
        f'output "all" {{ value = {MERGED.replace("local", "var")} }}',
    ),
    "JSON syntax": as_json(
        resource={"terraform_data": {"x": {"for_each": "${local.all}", "input": "${each.value}"}}},
        locals={"all": f"${{ {MERGED} }}"},
    ),
}


@pytest.mark.parametrize("text", READERS.values(), ids=READERS)
def test_a_default_counts_and_another_key_does_not(compare, text):
    assert compare(text, ADD_C, 'T.x["c"]', PRIVATE, 'T.x["a"]') == {"cfg.yml: acl"}
    assert not compare(text, ADD_C, 'T.x["c"]', ADD_D, 'T.x["d"]')


def test_only_the_selected_row_of_a_table_counts(compare):
    text = loop(BUCKETS, "local.cfg.sizes[each.value.size]")
    small, large = ("small: 1", "small: 2"), ("large: 9", "large: 8")
    assert compare(text, ADD_C, 'T.x["c"]', small, 'T.x["a"]') == {"cfg.yml: sizes[*]"}
    assert not compare(text, ADD_C, 'T.x["c"]', large, 'T.x["b"]')


@pytest.mark.parametrize(
    "whole",
    [
        "local.cfg",
        "local.cfg[T.org.id]",
        'provider::p::parse(file("cfg.yml"))',
        'templatefile("cfg.yml", {})',
        'filemd5("${T.org.id}.yml")',
        "file(T.org.id)",
        'templatefile("outer.tpl", {})',
        "local.derived.nested.acl",
    ],
)
def test_a_value_is_compared_through_any_path(compare, whole):
    more = f"""R "org" {{}}\nR "other" {{ input = {whole} }}
locals {{ derived = {{ nested = {{ acl = local.cfg.acl }} }} }}
-- outer.tpl --\n${{file("cfg.yml")}}"""
    text = loop(BUCKETS, "local.cfg.acl", more)
    assert compare(text, (), 'T.x["a"]', PRIVATE, "T.other")
    assert not compare(text, (), 'T.x["a"]', (), "T.other")


@pytest.mark.parametrize(
    "value",
    [
        'lookup(local.cfg, "mode", "open")',
        'try(local.cfg.mode, "open")',
        'merge({ mode = "open" }, local.cfg).mode',
        'contains(keys(local.cfg), "mode")',
    ],
)
def test_an_absent_key_counts(compare, value):
    text = loop(BUCKETS, value)
    assert compare(text, ADD_C, 'T.x["c"]', ("acl:", "mode: shut\nacl:"), 'T.x["a"]')
    assert not compare(text, ADD_C, 'T.x["c"]', ADD_D, 'T.x["d"]')


def test_a_number_that_a_list_lacks_counts(compare):
    text = loop(BUCKETS, 'contains(local.ports, "22")', "locals { ports = [80] }")
    assert compare(text, ADD_C, 'T.x["c"]', ("[80]", "[80, 22]"), 'T.x["a"]')


def test_the_keys_of_a_collection_count_for_their_reader(compare):
    text = loop(BUCKETS, "1", f'R "index" {{ input = keys({BUCKETS}) }}')
    assert compare(text, (), "T.index", ADD_D, 'T.x["d"]') == {"cfg.yml: buckets"}


@pytest.mark.parametrize(
    "for_each",
    [
        'toset(["a", /**/])',
        "local.names",
        'toset(concat(["z"], ["a", /**/]))',
        '{ for name in ["a", /**/] : name => "public" }',
        "var.names",
    ],
)
def test_two_inline_keys_do_not_count(compare, for_each):
    more = """locals { names = toset(["a", /**/]) }\nvariable "names" { type = set(string) }
-- terraform.tfvars --\nnames = ["a", /**/]"""
    text = loop(for_each, "each.value", more)
    assert not compare(text, ("/**/", '"c"'), 'T.x["c"]', ("/**/", '"d"'), 'T.x["d"]')


def test_the_body_of_a_for_counts_but_not_its_layout(compare):
    text = loop('{ for name in ["a", /**/] : name => { mode = "open" } }', "each.value")
    add = ("/**/", '"c"')
    assert compare(text, add, 'T.x["c"]', ("open", "shut"), 'T.x["a"]')
    assert not compare(text, add, 'T.x["c"]', ("mode = ", "\n # why\n mode   ="), 'T.x["a"]')


@pytest.mark.parametrize(
    ("decode", "content", "line"),
    [
        ("keys(jsondecode(%s))", '{"a": 1.5\n@}', ', "%s": 1'),
        ("csvdecode(%s)[*].name", "name,size\na,1\n@", "%s,1"),
        ('compact(split("\\n", trimspace(%s)))', "a\n@", "%s"),
        ("[for row in yamldecode(%s) : row.id]", "- &a {id: a, x: 010}\n@", "- {<<: *a, id: %s}"),
    ],
)
def test_two_new_keys_in_any_format(compare, decode, content, line):
    text = loop(f"toset({decode % 'file(local.name)'})", "1", 'locals { name = "keys.txt" }')
    text += f"-- keys.txt --\n{content}"
    assert not compare(text, ("@", line % "c"), 'T.x["c"]', ("@", line % "d"), 'T.x["d"]')


def test_each_instance_reads_its_own_file(compare):
    files = "-- p/a.json --\none\n-- p/b.json --\ntwo\n#file"
    text = loop('fileset("p", "*.json")', 'file("p/${each.key}")', files)
    assert not compare(text, ("one", "1"), 'T.x["a.json"]', ("two", "2"), 'T.x["b.json"]')
    assert compare(text, ("one", "1"), 'T.x["a.json"]', (), 'T.x["a.json"]') == {"p/a.json"}


def test_what_cannot_be_evaluated_counts_whole(compare):
    text = loop(f"transpose({BUCKETS})", "each.value")
    assert compare(text, ADD_C, 'T.x["c"]', ADD_D, 'T.x["d"]') == {"cfg.yml: buckets"}


def test_a_configuration_that_cannot_be_traced_differs_from_every_run(compare):
    text = 'R "x" {}\nR "y" {}\n-- odd.tf --\n# fine'
    assert compare(text, ("# fine", "?"), "T.x", (), "T.y") == {"source code that kl cannot trace"}


@pytest.mark.costly
def test_loops_that_would_take_too_long_are_not_traced(compare):
    numbers = json.dumps(list(map(str, range(1000))))
    text = loop(BUCKETS, "[for a in local.n : concat(local.n, [a])]", f"locals {{ n = {numbers} }}")
    found = compare(text, ADD_C, 'T.x["c"]', (), "T.gone")
    assert found == {"source code that kl cannot trace (terraform_data.x)"}


SITE = f"""
module "site" {{
  source = "./site"
  %s
  acl = local.cfg.acl
}}
-- site/main.tf --
variable "acl" {{}}
variable "mode" {{ default = "open" }}
variable "more" {{
  type    = object({{ days = optional(number, 30) }})
  default = {{}}
}}
R "x" {{ input = [var.acl, var.mode, var.more.days] }}
{DATA}"""


@pytest.mark.parametrize(
    ("edit", "name"),
    [
        (PRIVATE, "cfg.yml: acl"),
        (("open", "shut"), "module.site.var.mode.default"),
        (("30", "7"), "module.site.var.more.type"),
        (("acl = ", 'mode = "shut"\n  acl = '), "module.site.mode"),
    ],
)
@pytest.mark.parametrize(
    ("repetition", "anns", "bobs"),
    [(f"for_each = {BUCKETS}", '"c"', '"a"'), (f"count = length({BUCKETS})", 2, 0)],
)
def test_values_reach_the_instances_of_a_module(compare, edit, name, repetition, anns, bobs):
    text, address = SITE % repetition, "module.site[%s].T.x"
    assert compare(text, ADD_C, address % anns, edit, address % bobs) == {name}
    assert not compare(text, ADD_C, address % anns, ("large}", "small}"), address % bobs)


IMAGES = """
R "task" {
  for_each = local.images
  input    = each.value
}
R "grant" {
  for_each = local.images
  input    = each.key
}
locals { images = %s }
-- images.yml --
{a: "old", b: 1}
"""


@pytest.mark.parametrize("images", ['yamldecode(file("images.yml"))', '{a: "old", b: 1}'])
def test_the_reader_of_a_key_does_not_read_its_value(compare, images):
    text, grant = IMAGES % images, 'T.grant["a"]'
    assert not compare(text, ("old", "new"), 'T.task["a"]', (), grant)
    assert compare(text, ('a: "old", ', ""), '-T.task["a"]', (), grant)
    assert compare(text, ("old", "new"), 'T.task["a"]', (), f'{grant} T.task["a"]')


def test_a_collection_differs_from_null(compare):
    text = f'R "x" {{ input = {BUCKETS}.a != null }}\nR "y" {{ input = {BUCKETS}.a }}\n{DATA}'
    assert compare(text, (), "T.x", ("{size: small}", "null"), "T.y")


def test_a_new_call_shares_the_text_of_its_module(compare):
    call = ("-- site/", 'module "new" {\n source = "./site"\n acl = 1\n}\n-- site/')
    edit = ("[var.acl,", '["encrypted", var.acl,')
    assert compare(SITE % "", call, "module.new.T.x", edit, "module.site.T.x")


VARIABLES = """
variable "acl" { sensitive = true }
variable "token" {}
variable "session" { ephemeral = true }
provider "p" { token = var.token }
resource "p_x" "x" {
  for_each    = toset(["a", "b"])
  acl         = lookup({ known = 1 }, var.acl, 2)
  password_wo = var.session
  connection { password = var.token }
}
-- terraform.tfvars --
acl = "hunter2"
"""


@pytest.mark.parametrize(
    ("flag", "expected"),
    [("acl=other", {"var.acl"}), ("acl=hunter2", set()), ("token=b", set()), ("session=b", set())],
)
def test_only_a_variable_that_an_instance_stores_counts(hashes, flag, expected):
    own = hashes(VARIABLES, (), 'p_x.x["a"]', ["-var=token=a", "-var=session=a"])
    later = hashes(VARIABLES, (), 'p_x.x["b"]', [f"-var={flag}"])
    assert differences(own, later) == expected


def test_no_secret_shows_and_each_hash_depends_on_the_key(hashes):
    text = VARIABLES.replace("{ known = 1 }", "local.cfg.sizes") + DATA.replace("small", "hunter2")
    own, other = (hashes(text, (), 'p_x.x["a"]', key=key) for key in (b"one", b"two"))
    assert b"hunter2" not in msgspec.json.encode(own)
    assert own.key_id != other.key_id
    assert own.values.keys().isdisjoint(other.values)
    assert {each.hash for each in own.values.values()}.isdisjoint(
        each.hash for each in other.values.values()
    )


ORG = """
locals { org = yamldecode(file("org.yml")) }
R "x" {
  for_each = %s
  input    = each.value
}
-- org.yml --
repos: {r1: red, r2: blue}
people: [p, q]
teams:
  red: {members: [p, q], repos: [r1], level: push}
  blue: {members: [s], repos: [r2], level: pull}
"""
LEAVER = ("[p, q]", "[p]")
NEW_REPO = ("r2: blue", "r2: blue, r3: red", "[r1]", "[r1, r3]")
COMBINING = [
    (
        "merge([for r, t in local.org.repos : "
        '{ for p in local.org.teams[t].members : "${r}-${p}" => r }]...)'
    ),
    '{ for pair in setproduct(keys(local.org.repos), local.org.people) : join("-", pair) => pair }',
    (
        "toset(flatten([for team in local.org.teams : "
        '[for r in team.repos : [for p in team.members : "${r}-${p}"]]]))'
    ),
]


@pytest.mark.parametrize("for_each", COMBINING)
def test_edits_of_different_inputs_of_one_loop(compare, for_each):
    found = compare(ORG % for_each, LEAVER, '-T.x["r1-q"]', NEW_REPO, 'T.x["r3-q"]')
    assert found == {"loop terraform_data.x"}


@pytest.mark.parametrize("for_each", COMBINING)
def test_two_edits_of_one_input_of_a_loop(compare, for_each):
    joiner = ("[p, q]", "[p, q, m]")
    assert not compare(ORG % for_each, LEAVER, '-T.x["r1-q"]', joiner, 'T.x["r1-m"]')


def test_the_lists_of_different_elements_are_not_combined(compare):
    joiner = ("[s]", "[s, m]")
    assert not compare(ORG % COMBINING[2], joiner, 'T.x["r2-m"]', NEW_REPO, 'T.x["r3-q"]')


TEAM_FILES = """
locals {
  names = fileset("teams", "*")
  teams = { for n in local.names : trimsuffix(n, ".yml") => yamldecode(file("teams/${n}")) }
}
-- teams/red.yml --
members: [p, q]
-- teams/blue.yml --
members: [t]
"""


def test_the_files_of_one_collection_are_one_input(compare):
    for_each = (
        'toset(flatten([for t, team in local.teams : [for p in team.members : "${t}-${p}"]]))'
    )
    text = ORG % for_each + "-- teams.tf --" + TEAM_FILES
    assert not compare(text, LEAVER, '-T.x["red-q"]', ("[t]", "[t, m]"), 'T.x["blue-m"]')


@pytest.mark.parametrize("team", ["local.teams[t]", 'yamldecode(file("teams/${t}.yml"))'])
def test_the_files_of_one_collection_are_combined_with_another(compare, team):
    text = ORG % COMBINING[0].replace("local.org.teams[t]", team) + "-- teams.tf --" + TEAM_FILES
    leaver = ("members: [p, q]\n", "members: [p]\n")
    assert compare(text, leaver, '-T.x["r1-q"]', NEW_REPO, 'T.x["r3-q"]')


def test_a_union_combines_nothing(compare):
    text = ORG % "toset(concat(keys(local.org.repos), local.org.people))"
    assert not compare(text, LEAVER, '-T.x["q"]', NEW_REPO, 'T.x["r3"]')


def test_a_filter_combines_its_inputs(compare):
    text = ORG % '{ for r, t in local.org.repos : "${r}!" => t if length(local.org.people) > 1 }'
    assert compare(text, LEAVER, '-T.x["r1!"]', NEW_REPO, 'T.x["r3!"]')


def test_a_field_that_several_instances_share_counts(compare):
    for_each = "merge([for t in local.org.teams : { for r in t.repos : r => t.level }]...)"
    found = compare(ORG % for_each, NEW_REPO, 'T.x["r3"]', ("push", "pull"), 'T.x["r1"]')
    assert found == {"org.yml: teams[*].level"}


def test_a_new_block_does_not_bring_back_a_removed_key(compare):
    text = ORG % "toset(local.org.people)"
    block = ("-- org", 'R "new" { for_each = toset(local.org.people) }\n-- org')
    assert compare(text, block, 'T.new["q"]', LEAVER, '-T.x["q"]')
    assert not compare(text, ("[p, q]", "[p, q, m]"), 'T.x["m"]', LEAVER, '-T.x["q"]')


@pytest.mark.parametrize("name", ["basename(path.cwd)", "basename(abspath(path.module))"])
def test_the_name_of_the_directory_selects_a_value(tmp_path, name):
    def with_days(days):
        stages = f'locals {{ stages = {{ "{tmp_path.name}" = {days} }} }}'
        block = f'resource "t" "x" {{ days = lookup(local.stages, {name}, 0) }}'
        (tmp_path / "main.tf").write_text(f"{stages}\n{block}")
        checkout = Checkout(tmp_path)
        return hash_values(checkout, checkout.variables, Hasher(b"key"), written=["t.x"])

    assert differences(with_days(1), with_days(2))


def test_an_alias_reads_its_anchor_and_no_other(compare):
    anchors = "one: &one {days: 1}\ntwo: &two {days: 2}\nbuckets:\n  e: *one\n  f: *two"
    text = loop(BUCKETS, "each.value").replace("buckets:", anchors)
    add = ("#more", "c: {<<: *one, on: 1, size: small}")
    assert compare(text, add, 'T.x["c"]', ("days: 1", "days: 3"), 'T.x["e"]') == {"cfg.yml: &one"}
    assert not compare(text, add, 'T.x["c"]', ("days: 2", "days: 3"), 'T.x["f"]')


def test_an_edited_row_of_a_table_is_the_same_row(compare):
    rows = '{ for r in csvdecode(file("t.csv")) : "${r.env}/${r.size}" => r }'
    text = loop(BUCKETS, f'{rows}["prod/${{each.value.size}}"].cpu')
    text += "-- t.csv --\nenv,size,cpu\nprod,small,two\nprod,large,ten\n"
    assert compare(text, ADD_C, 'T.x["c"]', ("two", "six"), 'T.x["a"]')
    assert not compare(text, ADD_C, 'T.x["c"]', ("ten", "six"), 'T.x["b"]')


def test_two_new_rows_may_begin_alike(compare):
    rows = '[{ env = "prod", id = "a", ports = [] }, /**/]'
    text = loop(f"{{ for row in {rows} : row.id => row }}", "each.value")
    ann, bob = (("/**/", f'{{ env = "prod", id = "{key}", ports = [] }}') for key in "cd")
    assert not compare(text, ann, 'T.x["c"]', bob, 'T.x["d"]')


def test_a_new_block_does_not_bring_back_a_removed_row(compare):
    for_each = "{ for user in local.users : user.name => user }"
    text = loop(for_each, "1", 'locals { users = [{ name = "p" }, { name = "q" }] } #new')
    block = ("#new", f'\nR "new" {{ for_each = {for_each} }}')
    assert compare(text, block, 'T.new["q"]', (', { name = "q" }', ""), '-T.x["q"]')


def test_the_fallback_of_a_failed_constructor_counts(compare):
    text = loop(BUCKETS, "try([each.value.acl], [local.cfg.acl])")
    assert compare(text, ADD_C, 'T.x["c"]', PRIVATE, 'T.x["a"]') == {"cfg.yml: acl"}


def test_only_the_default_tags_of_a_provider_count(compare):
    provider = 'provider "p" {\n token = "mine"\n default_tags { tags = { a = local.cfg.acl } }\n}'
    text = f'{provider}\nresource "p_x" "x" {{}}\nresource "p_x" "y" {{}}\n{DATA}'
    assert compare(text, (), "p_x.x", PRIVATE, "p_x.y") == {"cfg.yml: acl"}
    assert compare(text, (), "p_x.x", ("{ a =", "{ b ="), "p_x.y") == {"provider.p.default_tags"}
    assert not compare(text, (), "p_x.x", ("mine", "yours"), "p_x.y")


@pytest.mark.parametrize(
    ("setting", "tag"),
    [
        ('default_tags { tags = { by = "WHO", acl = local.cfg.acl } }', "tags.by"),
        ('default_tags { tags = merge({ acl = local.cfg.acl }, { by = "WHO" }) }', "tags.by"),
        ("default_tags { tags = merge(var.tags, { acl = local.cfg.acl }) }", "tags.by"),
        ("default_labels = { by = var.tags.by, acl = local.cfg.acl }", "labels.by"),
    ],
)
def test_only_the_value_of_an_unbound_tag_does_not_count(hashes, setting, tag):
    text = f"""provider "p" {{\n {setting}\n}}\nresource "p_x" "x" {{}}
variable "tags" {{ type = map(string) }}
-- terraform.tfvars --\ntags = {{ by = "WHO", x = 1 }}{DATA}"""
    own = hashes(text, (), "p_x.x", unbound_tags=[tag])
    assert not differences(own, hashes(text, ("WHO", "bob"), "p_x.x", unbound_tags=[tag]))
    assert differences(own, hashes(text, ("by = ", "to = "), "p_x.x", unbound_tags=[tag]))
    found = differences(own, hashes(text, PRIVATE, "p_x.x", unbound_tags=[tag]))
    assert own.find_tags(found) == {tag.replace("by", "acl")}
    bound = hashes(text, (), "p_x.x")
    assert bound.find_tags(differences(bound, hashes(text, ("WHO", "bob"), "p_x.x"))) == {tag}


@pytest.mark.parametrize(
    "block",
    [
        f'R "new" {{ for_each = {BUCKETS} }}',
        f'R "new" {{ count = length({BUCKETS}) }}',
        'R "new" { for_each = T.x }',
        'R "new" { for_each = local.made }\nlocals { made = T.x }',
        'R "new" { input = values(T.x)[*].id }',
    ],
)
def test_a_new_block_reads_all_keys(hashes, block):
    text = loop(BUCKETS, "1", block)
    address = "T.new" + ('["a"]' if "for_each" in block else "[0]" if "count" in block else "")
    colleague = hashes(text, ADD_D, 'T.x["d"]')
    new = hashes(text, (), address, new_blocks=[node_of("terraform_data.new")])
    assert differences(new, colleague) == {"cfg.yml: buckets"}
    assert not differences(hashes(text, (), address), colleague)


def test_a_new_block_reads_the_keys_of_the_calls_around_it(hashes):
    text = SITE % f"for_each = {BUCKETS}"
    blocks = [node_of("module.site.terraform_data.x")]
    new = hashes(text, (), 'module.site["a"].T.x', new_blocks=blocks)
    assert differences(new, hashes(text, ADD_D, 'module.site["d"].T.x')) == {"cfg.yml: buckets"}


def test_a_module_combines_its_calls_with_its_blocks(hashes):
    def adding(call, block):
        text = 'module "a" { source = "./m" }\n#call\n-- m/main.tf --\nR "x" {}\n#block\n'
        edits = ("#call", f'module "{call}" {{ source = "./m" }}') if call != "a" else ()
        edits += ("#block", f'R "{block}" {{}}') if block != "x" else ()
        address = f"module.{call}.terraform_data.{block}"
        return hashes(text, edits, address, new_blocks=[node_of(address)])

    assert differences(adding("b", "x"), adding("a", "y")) == {"loop the calls of m"}
    assert not differences(adding("b", "x"), adding("c", "x"))
    assert not differences(adding("a", "y"), adding("a", "z"))


def test_a_new_block_that_selects_one_key_reads_no_other(hashes):
    text = loop(BUCKETS, "1", 'R "new" { input = T.x["a"].id }')
    new = hashes(text, (), "T.new", new_blocks=[node_of("terraform_data.new")])
    assert not differences(new, hashes(text, ADD_D, 'T.x["d"]'))


@pytest.mark.parametrize(
    ("kind", "argument", "is_live"),
    [
        ("aws_ami", "name_regex = local.cfg.acl", True),
        ("local_file", 'filename = "${path.module}/cfg.yml"', False),
        ("local_file", "filename = local.file", False),
        ("archive_file", 'source_dir = "."', False),
        ("external", 'program = ["make"]', False),
    ],
)
def test_a_data_source_is_live_unless_it_may_read_the_checkout(hashes, kind, argument, is_live):
    text = f"""data "{kind}" "d" {{ {argument} }}\nR "x" {{ input = data.{kind}.d.id }}
locals {{ file = "cfg.yml" }}{DATA}"""
    found = hashes(text, (), "T.x", data={f"data.{kind}.d": {"id": "7"}})
    live = {value.label for value in found.values.values() if value.is_live and value.is_read}
    assert live == ({f"data.{kind}.d.id"} if is_live else set())


def test_an_error_of_the_tracer_is_logged_and_differs_from_every_run(hashes, caplog, monkeypatch):
    # With this bug, the error quotes the text of the file.
    monkeypatch.setattr("pyengine.client.configuration.values.tracing.files.decode", getattr)
    text = loop(BUCKETS, "local.cfg.acl")
    own = hashes(text, ("acl: public", "acl: treetop"), 'T.x["a"]')
    found = differences(own, hashes(text, (), "T.gone"))
    assert found == {"source code that kl cannot trace (terraform_data.x)"}
    assert "cannot trace terraform_data.x: AttributeError at files.py" in caplog.text
    assert "treetop" not in caplog.text


def test_a_large_collection_is_recorded_whole(hashes):
    rows = "\n  ".join(f"k{number}: {{size: small}}" for number in range(1001))
    addresses = " ".join(f'T.x["k{number}"]' for number in range(1001))
    found = hashes(loop(BUCKETS, "each.value.size"), ("#more", rows), addresses)
    assert len(found.values) < 20
    assert "cfg.yml: buckets" in {value.label for value in found.values.values() if value.is_read}


IMAGE = {"id": "old", "etag": "1", "zones": ["a"], "text": "acl: public\nsize: 1\n"}
READ_IMAGE = 'data "t" "d" {}'
IMAGE_IN_MODULE = """module "m" {
  source   = "./m"
  for_each = %s
}
-- m/main.tf --
data "t" "d" { count = 1 }
output "image" { value = data.t.d[0] }
"""


@pytest.mark.parametrize(
    ("value", "more", "address", "edit", "is_precise"),
    [
        ("data.t.d.id", READ_IMAGE, "data.t.d", {"id": "new"}, True),
        ("data.t.d.zones[0]", READ_IMAGE, "data.t.d", {"zones": ["b"]}, True),
        ('try(data.t.d.kind, "x")', READ_IMAGE, "data.t.d", {"kind": "y"}, True),
        ("yamldecode(data.t.d.text).acl", READ_IMAGE, "data.t.d", {"text": "acl: own"}, True),
        (
            'data.t.d["k"].id',
            'data "t" "d" { for_each = { k = 1 } }',
            'data.t.d["k"]',
            {"id": "new"},
            True,
        ),
        (
            'module.m["k"].image.id',
            IMAGE_IN_MODULE % "{ k = 1 }",
            'module.m["k"].data.t.d[0]',
            {"id": "new"},
            True,
        ),
        (
            'module.m["k"].image.id',
            IMAGE_IN_MODULE % "transpose({})",
            'module.m["k"].data.t.d[0]',
            {"id": "new"},
            False,
        ),
    ],
)
def test_the_read_attributes_of_a_data_source_count(hashes, value, more, address, edit, is_precise):
    text = loop(BUCKETS, value, more)
    own = hashes(text, ADD_C, 'T.x["c"]', data={address: IMAGE})

    def after(changes):
        return differences(own, hashes(text, (), 'T.x["a"]', data={address: IMAGE | changes}))

    assert after(edit)
    assert not after({})
    assert bool(after({"etag": "2", "text": "acl: public\nsize: 2\n"})) != is_precise


def test_a_read_that_waits_for_the_apply_differs_from_an_earlier_answer(hashes):
    text = loop(BUCKETS, "data.t.d.id", READ_IMAGE)
    deferred = hashes(text, (), 'T.x["a"]')
    own = hashes(text, ADD_C, 'T.x["c"]', data={"data.t.d": IMAGE})
    assert differences(own, deferred) == {"data.t.d"}
    assert not differences(hashes(text, ADD_C, 'T.x["c"]'), deferred)


COPIES = """
provider "t" { alias = "west" }
provider "t" {
  alias    = "by"
  for_each = { a = 1, c = 2 }
}
module "m" {
  source   = "./m"
  for_each = { a = 1, c = 2 }
  name     = each.key
  #providers
}
module "other" {
  source = "./m"
  name   = "other"
  #other
}
-- m/main.tf --
variable "name" {}
data "t" "d" { %s }
R "x" { input = [data.t.d.id, data.t.d.output_path] }
"""


@pytest.mark.parametrize(
    ("argument", "edit", "bobs", "is_shared"),
    [
        ('name = "image"', (), 'module.m["a"]', True),
        ('name = "image"', (), "module.other", True),
        ('output_path = "${var.name}.zip"', (), "module.other", True),
        ("name = var.name", (), 'module.m["a"]', False),
        ("token = strrev(var.name)", (), 'module.m["a"]', False),
        ("name = T.other.id", (), 'module.m["a"]', True),
        ("", ("#other", "providers = { t = t.west }"), "module.other", False),
        ("", ("#providers", "providers = { t = t.by[each.key] }"), 'module.m["a"]', False),
    ],
)
def test_copies_of_a_data_source_that_ask_the_same_are_compared(
    hashes, argument, edit, bobs, is_shared
):
    def run(module, answer):
        attributes = {"id": answer, "name": "image", "output_path": module, "token": module}
        data = {f"{module}.data.t.d": attributes}
        return hashes(COPIES % argument, edit, f"{module}.T.x", data=data)

    own = run('module.m["c"]', "old")
    changed = {"module.m.data.t.d.id", "module.m.data.t.d.output_path"}
    assert differences(own, run(bobs, "new")) == (changed if is_shared else set())
    assert not differences(own, run(bobs, "old"))


def test_the_hash_of_an_archive_reads_no_other_file(hashes):
    more = f'{READ_IMAGE}\nR "y" {{ input = file("notes.txt") }}\n-- notes.txt --\nmine'
    text = loop(BUCKETS, "filemd5(data.t.d.output_path)", more)

    def run(edit, address, archive):
        data = {"data.t.d": {"id": archive, "output_path": "./code.zip"}}
        return hashes(text, edit, address, data=data)

    own = run(ADD_C, 'T.x["c"]', "old")
    assert not differences(own, run(("mine", "yours"), "T.y", "old"))
    assert differences(own, run((), 'T.x["a"]', "new")) == {"data.t.d.output_path"}


def test_a_data_source_of_a_provider_does_not_count(hashes):
    provider = (
        'provider "p" {\n token = data.t.d.id\n default_tags { tags = { by = data.t.d.id } }\n}'
    )
    text = f'{READ_IMAGE}\n{provider}\nresource "p_x" "x" {{}}'
    own, later = (hashes(text, (), "p_x.x", data={"data.t.d": {"id": name}}) for name in "ab")
    assert not differences(own, later)


@pytest.mark.parametrize(
    "chart",
    ['"${path.module}/charts/app"', '"app"\n repository = "./charts"', '"charts/${strrev("ppa")}"'],
)
@pytest.mark.parametrize("edit", [("public", "private"), ("-- notes", "-- charts/app/new")])
def test_the_files_of_a_local_chart_count(compare, chart, edit):
    text = f"""resource "helm_release" "x" {{\n for_each = toset(["a", "b"])\n chart = {chart}\n}}
-- charts/app/Chart.yaml --\nname: app\n-- charts/app/values.yaml --\nacl: public
-- notes.txt --\nother"""
    ann, bob = 'helm_release.x["a"]', 'helm_release.x["b"]'
    assert compare(text, (), ann, edit, bob)
    assert not compare(text, (), ann, ("other", "more"), bob)


SWITCH = 'lifecycle { enabled = startswith(local.cfg.acl, "pub") }'
CALL = 'module "%s" {\n source = "./m"\n %s\n}\n'
MODULE = '-- m/main.tf --\nR "x" {}\noutput "name" { value = "m" }'
PROVIDER = "p.by[local.cfg.acl]"
PROVIDERS = """provider "terraform" {
  alias    = "by"
  for_each = { a = local.cfg.acl }
  default_tags { tags = { acl = each.value } }
}
"""


@pytest.mark.parametrize(
    ("text", "anns", "bobs"),
    [
        (f'R "a" {{\n{SWITCH}\n}}\nR "b" {{\n{SWITCH}\n}}', "T.a", "-T.b"),
        (CALL % ("a", SWITCH) + CALL % ("b", SWITCH), "module.a.T.x", "-module.b.T.x"),
        (CALL % ("b", SWITCH) + 'R "a" { input = try(module.b.name, "") }', "T.a", "-module.b.T.x"),
        (f'R "a" {{ provider = {PROVIDER} }}\nR "b" {{ provider = {PROVIDER} }}', "T.a", "T.b"),
        (
            CALL % ("a", f"providers = {{ p = {PROVIDER} }}") + 'R "b" { input = local.cfg.acl }',
            "module.a.T.x",
            "T.b",
        ),
        (
            PROVIDERS + 'R "a" {}\nR "b" {}',
            "T.a",
            "T.b",
        ),
    ],
)
def test_the_switch_and_the_provider_key_of_opentofu_count(compare, text, anns, bobs):
    text = f"{text}\n{MODULE}\n{DATA}"
    assert compare(text, (), anns, PRIVATE, bobs) == {"cfg.yml: acl"}
    assert not compare(text, (), anns, ADD_D, bobs)


USERS = """
R "x" {
  for_each = %s
  input    = each.value
}
locals {
  users = [{ name = "p", id = "1", on = true }, { name = "q", id = "2", on = true }]
  base  = { 1 = "old" }
  extra = { /**/ }
}
"""
BY_ID = "{ for u in local.users : u.id => tostring(%s) }"
SWAP_USERS = ('"p", id = "1"', "FIRST", '"q", id = "2"', '"p", id = "1"', "FIRST", '"q", id = "2"')


@pytest.mark.parametrize(
    ("for_each", "edit", "bobs"),
    [
        ("{ for u in local.users : u.id => u.name }", ('"p"', '"r"'), 'T.x["1"]'),
        (
            "{ for i, u in local.users : u.id => i }",
            ("[{", '[{ name = "o", id = "0" }, {'),
            'T.x["1"]',
        ),
        ("{ for u in local.users : strrev(u.id) => u.name }", ('"p"', '"r"'), 'T.x["1"]'),
        ('zipmap([for u in local.users : u.id], ["a", "b"])', SWAP_USERS, 'T.x["1"]'),
        (
            f"length(local.users) > 2 ? {BY_ID % 'u.on'} : {BY_ID % 'u.name'}",
            ("[{", '[{ name = "o", id = "0", on = true }, {'),
            'T.x["1"]',
        ),
        ("merge([for u in local.users : { (u.id) = u.name }]...)", ('"2"', '"1"'), 'T.x["1"]'),
        ('merge({ (strrev("1")) = "old" }, local.extra)', ("/**/", '"1" = "new"'), 'T.x["1"]'),
        ("merge(local.base, local.extra)", ("/**/", '"1" = "new"'), 'T.x["1"]'),
        ("toset([for u in local.users : u.id if u.on])", ("true }, ", "false }, "), '-T.x["1"]'),
    ],
)
def test_a_key_that_comes_from_another_element_counts(compare, for_each, edit, bobs):
    assert compare(USERS % for_each, (), 'T.x["1"]', edit, bobs)
    assert not compare(USERS % for_each, (), 'T.x["1"]', (), 'T.x["1"]')


def test_each_document_of_a_yaml_file_counts_for_its_instance(compare):
    documents = '[for text in split("\\n---\\n", file("apps.yml")) : yamldecode(text)]'
    more = "-- apps.yml --\nname: a\nlog: some\n---\nname: b\n#next"
    text = loop(f"{{ for app in {documents} : app.name => app }}", "each.value", more)
    assert compare(text, (), 'T.x["a"]', ("some", "all"), 'T.x["a"]') == {"apps.yml"}
    new_c, new_d = (("#next", f"---\nname: {name}") for name in "cd")
    assert not compare(text, new_c, 'T.x["c"]', new_d, 'T.x["d"]')


@pytest.mark.parametrize(
    ("teams", "name"),
    [
        ("distinct(flatten(local.people[*].teams))", "team"),
        ("toset(compact(flatten(local.people[*].teams)))", "team"),
        ("sort(distinct(concat(local.people[*].teams...)))", "team"),
        ("distinct([for person in local.people : { name = person.teams[0] }])", "team.name"),
        ("toset([for person in local.people : { name = person.teams[0] }])", "team.name"),
        ('distinct([for p in local.people : p.teams[0] if strrev(p.name) != ""])', "team"),
        ('distinct([for p in local.people : trim(p.teams[0], " ")])', "team"),
        ('toset([for p in local.people : trim(p.teams[0], " ")])', "team"),
    ],
)
def test_duplicates_do_not_multiply_a_loop(hashes, monkeypatch, teams, name):
    monkeypatch.setattr(
        "pyengine.client.configuration.values.tracing.evaluator._MAX_ELEMENTS", 1000
    )
    members = f"[for person in local.people : person.name if contains(person.teams, {name})]"
    people = "".join(f"- {{name: u{number}, teams: [t{number % 3}]}}\n" for number in range(100))
    more = f'locals {{ people = yamldecode(file("people.yml")) }}\n-- people.yml --\n{people}'
    text = loop(f"{{ for team in {teams} : {name} => {members} }}", "each.value", more)
    found = hashes(text, (), 'T.x["t0"] T.x["t1"]')
    assert not differences(found, hashes(text, (), "T.gone"))


def test_an_object_that_becomes_a_map_converts_a_default(compare):
    text = loop(f"true ? {BUCKETS} : {{}}", 'lookup(each.value, "port", 80)')
    assert compare(text, (), 'T.x["a"]', ("#more", "d: {tier: hot}"), 'T.x["a"]')
    assert not compare(text, ADD_C, 'T.x["c"]', ADD_D, 'T.x["d"]')


def test_a_conversion_lets_two_new_keys_apply(compare):
    rules = f"{{ for k, v in {BUCKETS} : k => {{ port = 80, tier = v.size }} }}"
    text = loop(f"true ? {rules} : {{}}", "each.value")
    assert not compare(text, ADD_C, 'T.x["c"]', ADD_D, 'T.x["d"]')
