"""The hash of a block changes only with the text that its instances share."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.block_texts import hash_texts
from pyengine.client.configuration.syntax.addresses import Node

CONFIGURATION = """
module "m" {
  source   = "./m"
  for_each = toset(["a"])
  argument = "traced"
}
resource "terraform_data" "b" {
  input = { ports = [1, 2], name = "${join(",", var.names)} x" }
  triggers_replace = <<-END
    run it
  END
}
"""
BLOCK = '{"resource": {"terraform_data": {"a": {"count": 7, "input": "old"}}}}'
B = "terraform_data.b"


def hashes(directory, old="", new=""):
    (directory / "m").mkdir(exist_ok=True)
    (directory / "main.tf").write_bytes(CONFIGURATION.replace(old, new).encode())
    (directory / "m/main.tf.json").write_text(BLOCK.replace(old, new))
    return hash_texts(Checkout(directory), [Node("m", "terraform_data.a"), Node("", B)])


@pytest.mark.parametrize(
    ("old", "new", "differing"),
    [
        ('["a"]', '["a", "b"]', []),
        ("7", "8", []),
        ("traced", "other", []),
        ('"./m"', '"./m/"', ["module.m"]),
        ("[1, 2]", "[\n1, # first\n2,\n]", []),
        ("}\n", "}\r\n", []),
        ("\n ", "\n   ", []),
        ("[1, 2]", "[12]", [B]),
        ("[1, 2]", "[1, -2]", [B]),
        ('","', '" "', [B]),
        ("run it", "run, it", [B]),
        ("old", "new", ["module.m.terraform_data.a"]),
        ('{"a"', '{"b"', ["module.m.terraform_data.a"]),
    ],
)
def test_what_counts(tmp_path, old, new, differing):
    before, after = hashes(tmp_path), hashes(tmp_path, old, new)
    assert [address for address in before if before[address] != after[address]] == differing
