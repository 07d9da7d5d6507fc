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
