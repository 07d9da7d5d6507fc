"""The attributes that a secret output of a remote state can reach."""

import json

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.secret_flow import SecretFlow
from pyengine.client.configuration.syntax.addresses import node_of

OUTPUTS = "data.terraform_remote_state.up.outputs"
MODULE = """
variable "a" {}
variable "b" {}
output "a" { value = var.a }
output "b" { value = var.b }
"""
OTHER = 'resource "t" "o" {\nkey = O.pin\nname = "n"\n}'
CALL = 'module "m" {\nsource = "./m"\na = O.pin\nb = O.host\n}'
CALLS = 'module "m" {\nsource = "./m"\nfor_each = O.pin\na = each.value\nb = 1\n}'


def safe_attributes(directory, text):
    (directory / "m").mkdir()
    (directory / "m/main.tf").write_text(MODULE)
    text = 'data "terraform_remote_state" "up" {}\n' + text.replace("O", OUTPUTS)
    (directory / "main.tf").write_text(text + "\n")
    flow = SecretFlow(Dependents(Checkout(directory)), lambda *_: {"arn"})
    flow.add_outputs(node_of("data.terraform_remote_state.up"), {"pin"})
    parts = flow.safe_parts(node_of("t.r"))
    return parts and {name: part for name, part in parts.items() if name != "arn"}


@pytest.mark.parametrize(
    ("others", "body", "safe"),
    [
        ("", "a = O.host", None),
        ("", "a = sha1(O.pin)\nb = O.host", "b"),
        ("", 'a = lookup(O, "pin", "")\nb = O["host"]', "b"),
        ("", "a = jsonencode(O)\nb = 1", "b"),
        ("", "a = <<END\n${O.pin}\nEND\nb = 1", "b"),
        ("", 'dynamic "a" {\nfor_each = O.pin\ncontent {}\n}\nb = 1', "b"),
        ("", "a { x = 1 }\na { x = O.pin }\nb = 1", "b"),
        ("", "for_each = O.pin\na = each.value\nb = 1", "b"),
        ("", "count = length(O.pin)\na = 1", None),
        ("locals { up = O }", "a = local.up.pin\nb = local.up.host", "b"),
        ("locals {\nx = O.pin\ny = [local.x]\n}", "a = local.y\nb = 1", "b"),
        (OTHER, "a = t.o.computed\nb = t.o.name\nc = t.o.key\nd = t.o", "b"),
        (OTHER, "a = 1\ndepends_on = [t.o]", None),
        (OTHER + '\ndata "t" "d" { name = t.o.name }', "a = data.t.d.key\nb = 1", "b"),
        (OTHER + '\ndata "policy" "d" { a = t.o.arn }', "a = data.policy.d.json", None),
        ("", "a { v = { x = O.pin, y = 1 } }", {"a": {"v": {"y": True}}}),
        ("", "a {\nx = 1\ny = O.pin\n}\na {\nx = O.pin\ny = 1\n}", {}),
        ("", "a = { (O.pin) = 1, y = 1 }", {}),
        ("", "a = { x = { y = O.pin }, y = 1 }.x", {}),
        ("", "a = { y = 1 } == {} ? {} : { y = O.pin }", {}),
        ("locals { c = { x = O.pin, y = 1 } }", "a = local.c.x\nb = local.c.y\nc = local.c", "b"),
        (CALL, "a = module.m.a\nb = module.m.b\nc = module.m", "b"),
        (CALLS.replace("for_each", "count").replace("each.value", "1"), "a = module.m[0].a", None),
        (CALLS, 'a = module.m["k"].a\nb = module.m["k"].b', "b"),
        (CALLS, "a = keys(module.m)\nb = 1", "b"),
        (CALLS, "for_each = module.m\na = each.key\nb = 1", "b"),
        (CALL.replace("./m", "acme/m/t"), "a = module.m.auth\nb = module.m.role_arn", "b"),
        (CALLS.replace("./m", "acme/m/t"), 'a = module.m.id\nb = module.m["k"].ids', "b"),
        (CALL.replace("./m", "acme/m/t").replace("pin", "host"), "a = module.m.auth", None),
        ('provider "t" { token = O.pin }\nresource "t" "o" {}', "b = t.o.id", "b"),
    ],
)
def test_the_safe_attributes(tmp_path, others, body, safe):
    found = safe_attributes(tmp_path, f'{others}\nresource "t" "r" {{\n{body}\n}}')
    assert found == ({safe: True} if isinstance(safe, str) else safe)


def test_a_block_in_json_has_safe_arguments_too(tmp_path):
    block = {"resource": {"t": {"r": {"a": f"${{{OUTPUTS}.pin}}", "b": 1}}}}
    (tmp_path / "r.tf.json").write_text(json.dumps(block))
    assert safe_attributes(tmp_path, "") == {"b": True}


def test_a_block_in_json_may_read_another_output(tmp_path):
    block = {"resource": {"t": {"r": {"a": f"${{{OUTPUTS}.host}}"}}}}
    (tmp_path / "r.tf.json").write_text(json.dumps(block))
    assert safe_attributes(tmp_path, "") is None


@pytest.mark.parametrize(("argument", "is_exposed"), [("config", False), ("defaults", True)])
def test_a_variable_that_only_logs_in_exposes_nothing(tmp_path, argument, is_exposed):
    (tmp_path / "main.tf").write_text(f"""variable "token" {{}}
        data "terraform_remote_state" "up" {{ {argument} = {{ pin = var.token }} }}
        resource "t" "r" {{ a = {OUTPUTS}.pin }}
        """)
    flow = SecretFlow(Dependents(Checkout(tmp_path)), lambda *_: set())
    flow.add_item(node_of("var.token"))
    assert (node_of("t.r") in flow.exposed) is is_exposed
