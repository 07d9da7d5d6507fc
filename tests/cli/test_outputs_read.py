"""Which outputs a configuration takes from a terraform_remote_state. None stands for all."""

import json

import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import outputs_read, remote_states
from pyengine.client.configuration.graph.reverse_graph import Dependents

NET = "data.terraform_remote_state.net"


def read(directory, files, arguments=""):
    block = f'data "terraform_remote_state" "net" {{\nbackend = "http"\n{arguments}\n}}\n'
    modules = {"Modules": [{"Key": "m", "Source": "./m", "Dir": "m"}]}
    more = {"data.tf": block, ".terraform/modules/modules.json": json.dumps(modules)}
    for name, text in (more | files).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text.replace("NET", NET), encoding="utf-8")
    configuration = Configuration(directory, directory / ".terraform", tofu=False)
    (node,) = remote_states(configuration)
    return outputs_read(Dependents(configuration), node)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("1", set()),
        ('[NET.outputs.a, NET.outputs["b-c"].d, NET["outputs"].e[0]]', {"a", "b-c", "e"}),
        ('"${NET.outputs.a}-${try(NET.outputs.größe, 1)}"', {"a", "größe"}),
        ('lookup(NET.outputs, "a", null)', {"a"}),
        ("(NET /* NET */\n.outputs # .b\n.a)", {"a"}),
        ("<<E\n# ${NET.outputs.a}\nE", {"a"}),
        ("[NET.outputs.a, NET2.outputs.b]", {"a"}),
        ('concat(NET.outputs, "a")', None),
        ("[NET.outputs.a, NET.outputs]", None),
        ("NET.outputs[var.name]", None),
        ('NET.outputs["a${1}"]', None),
        ("lookup(NET.outputs, var.name)", None),
        ("[for name, value in NET.outputs : name]", None),
        ("NET", None),
    ],
)
def test_expressions(tmp_path, expression, expected):
    assert read(tmp_path, {"main.tf": f'output "o" {{\nvalue = {expression}\n}}\n'}) == expected


@pytest.mark.parametrize(
    ("arguments", "expression", "expected"),
    [
        ("count = 2", "[NET[0].outputs.a, NET[*].outputs.b, NET.1.outputs.c]", {"a", "b", "c"}),
        ("for_each = {}", '[NET["]"].outputs.a, NET[var.keys[0]].outputs.b]', {"a", "b"}),
        ("for_each = {}", "NET[NET.x.outputs.b].outputs.a", {"a", "b"}),
        ("for_each = {}", "[for each in NET : each.outputs.a]", {"a"}),
        (
            "lifecycle {\npostcondition { condition = self.outputs.b }\n}",
            "NET.outputs.a",
            {"a", "b"},
        ),
    ],
)
def test_arguments_of_the_block(tmp_path, arguments, expression, expected):
    files = {"main.tf": f'output "o" {{ value = {expression} }}\n'}
    assert read(tmp_path, files, arguments) == expected


@pytest.mark.parametrize(
    ("variable", "expected"),
    [
        ("", {"a", "b"}),
        ("type = any\nvalidation { condition = var.net.c }", {"a", "b", "c"}),
        ("type = object({ b = string, c = string })", None),
    ],
)
def test_aliases(tmp_path, variable, expected):
    files = {
        "main.tf": "locals {\nblock = NET\nnet = local.block.outputs # all\na = local.net.a\n}\n"
        'module "m" {\nsource = "./m"\nnet = local.net\n}\n',
        "m/main.tf": f'variable "net" {{\n{variable}\n}}\noutput "o" {{ value = var.net.b }}\n',
    }
    assert read(tmp_path, files) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"a.tf.json": '{"output": {"é": {"value": "${NET.outputs.a}"}}}'}, {"a"}),
        ({"a.tf": '\ufeff# é\r\noutput "o" {\r\nvalue = NET.outputs.a\r\n}\r\n'}, {"a"}),
        ({"a.tf": "locals { a = 1 }", "override.tf": "locals { a = NET.outputs.b }"}, {"b"}),
        ({"a.tf": 'output "o" {\nvalue = 1\ndepends_on = [NET]\n}'}, set()),
        ({"a.tf": "locals {\na = NET.outputs\nb = merge(local.a, {})\n}"}, set()),
        ({"a.tf": "locals {\na = NET.outputs\nb = jsonencode(local.a)\n}"}, None),
        ({"a.tf": 'output "o" { value = '}, None),
        ({"data.tf": 'check "c" {\ndata "terraform_remote_state" "net" {}\n}'}, None),
    ],
)
def test_files(tmp_path, files, expected):
    assert read(tmp_path, files) == expected
