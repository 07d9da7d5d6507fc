"""The hash of a block changes only with the text that its instances share."""

import pytest

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.block_texts import hash_texts
from pyengine._workflows.configuration.checkout import Checkout
from tests.support.scoped_plans import files_of

CALL = """
module "m" {
  source   = "./m"
  for_each = toset(["a"])
  ports    = [1, 2]
  name     = "${join(",", var.names)} x"
  script   = <<-END
    run it
  END
}
"""
BLOCK = '{"resource": {"terraform_data": {"a": {"count": 7, "input": "old"}}}}'


def hashes(directory, old="", new=""):
    (directory / "m").mkdir(exist_ok=True)
    (directory / "main.tf").write_bytes(CALL.replace(old, new).encode())
    (directory / "m/main.tf.json").write_text(BLOCK.replace(old, new))
    return hash_texts(Checkout(directory), [Node("m", "terraform_data.a")])


@pytest.mark.parametrize(
    ("old", "new", "differing"),
    [
        ('["a"]', '["a", "b"]', []),
        ("7", "8", []),
        ("[1, 2]", "[\n1, # first\n2,\n]", []),
        ("\n", "\r\n", []),
        ("\n ", "\n   ", []),
        ("[1, 2]", "[12]", ["module.m"]),
        ("[1, 2]", "[1, -2]", ["module.m"]),
        ('","', '" "', ["module.m"]),
        ("run it", "run, it", ["module.m"]),
        ("old", "new", ["module.m.terraform_data.a"]),
        ('{"a"', '{"b"', ["module.m.terraform_data.a"]),
    ],
)
def test_what_counts(tmp_path, old, new, differing):
    before, after = hashes(tmp_path), hashes(tmp_path, old, new)
    assert [address for address in before if before[address] != after[address]] == differing


UNKEYED = """
module "m" {
  source  = "./m"
  names   = ["old-name"]
  records = { a = "old-record" }
  acl     = "old-acl"
  size    = length("old-size")
  rules   = ["old-rule"]
}
-- m/main.tf --
variable "names" {}
variable "records" {}
variable "acl" {}
variable "size" {}
variable "rules" {}
locals { names = toset(var.names) }
R "a" {
  for_each = local.names
  input    = var.acl
  dynamic "rule" {
    for_each = var.rules
    content {}
  }
}
R "b" { for_each = T.a }
module "inner" {
  source = "./inner"
  count  = var.size
  map    = var.records
}
-- m/inner/main.tf --
variable "map" {}
R "c" { for_each = var.map }
"""


@pytest.mark.parametrize("has_keys", [False, True])
@pytest.mark.parametrize("argument", ["name", "record", "acl", "size", "rule"])
def test_only_a_call_without_keys_ignores_what_feeds_a_for_each(tmp_path, argument, has_keys):
    def hash_of(text):
        (tmp_path / "m/inner").mkdir(parents=True, exist_ok=True)
        for name, content in files_of(text, 1).items():
            (tmp_path / name).write_text(content)
        return hash_texts(Checkout(tmp_path), [Node("m", "terraform_data.a")])

    text = UNKEYED.replace('"./m"', '"./m"\ncount = 1') if has_keys else UNKEYED
    is_ignored = hash_of(text) == hash_of(text.replace(f"old-{argument}", "new"))
    assert is_ignored == (argument in ("name", "record") and not has_keys)


MERGED = "{ for name, own in var.entries : name => merge(var.other, own) }"
TWO_MAPS = """
module "m" {
  source  = "./m"
  entries = { a = "old-entries" }
  other   = { b = "old-other" }
}
-- m/main.tf --
variable "entries" {}
variable "other" {}
"""
LOOP = 'R "a" { for_each = local.all }\n'
# The ways in which an expression can reach a `for_each`.
PLACES = {
    "for_each": 'R "a" { for_each = %s }',
    "local": LOOP + "locals { all = %s }",
    "argument": 'module "inner" {\n source = "./inner"\n map = %s\n}\n-- m/inner/main.tf --\n'
    'variable "map" {}\nR "c" { for_each = var.map }',
}


def ignored_arguments(directory, module):
    def hash_of(text):
        (directory / "m/inner").mkdir(parents=True, exist_ok=True)
        for name, content in files_of(text, 1).items():
            (directory / name).write_text(content)
        return hash_texts(Checkout(directory), [Node("m", "terraform_data.a")])["module.m"]

    text = f"{TWO_MAPS}{module}\n"
    names = ("entries", "other")
    return [name for name in names if hash_of(text) == hash_of(text.replace(f"old-{name}", "new"))]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(
    "expression",
    [
        MERGED,
        "{ for name, own in var.entries : name => own if var.other.on }",
        "{ for name in keys(var.entries) : name => [var.entries[name], var.other] }",
        "{ for name, own in var.entries : name => [for tag in var.other : tag] }",
        f"{{ for name, all in {MERGED} : name => all }}",
    ],
)
def test_what_a_for_reads_for_each_element_counts(tmp_path, place, expression):
    assert ignored_arguments(tmp_path, PLACES[place] % expression) == ["entries"]


@pytest.mark.parametrize("second", ["toset(var.other.readers)", "var.other.on ? var.entries : {}"])
def test_merged_defaults_count_although_another_loop_uses_them(tmp_path, second):
    module = PLACES["local"] % MERGED + f'\nR "b" {{ for_each = {second} }}'
    assert ignored_arguments(tmp_path, module) == ["entries"]


def test_a_for_may_read_what_it_loops_over_through_a_local_value(tmp_path):
    loop = PLACES["local"] % "{ for name, _ in var.entries : name => local.same[name] }"
    assert ignored_arguments(tmp_path, loop + "\nlocals { same = var.entries }") == ["entries"]


@pytest.mark.parametrize(
    "expression",
    [
        "merge(var.entries, var.other)",
        'merge([for a in var.entries : { for b in var.other : "${a}${b}" => 1 }]...)',
    ],
)
def test_two_arguments_can_supply_keys(tmp_path, expression):
    assert ignored_arguments(tmp_path, PLACES["local"] % expression) == ["entries", "other"]


@pytest.mark.parametrize(("value", "ignored"), [("var.entries", ["entries"]), (MERGED, [])])
def test_a_for_in_a_json_file_supplies_no_keys(tmp_path, value, ignored):
    locals_file = '-- m/all.tf.json --\n{"locals": {"all": "${ %s }" } }'
    assert ignored_arguments(tmp_path, LOOP + locals_file % value) == ignored
