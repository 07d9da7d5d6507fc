"""Values that are easy to get wrong, and those that kl must know for the order of root modules."""

import json

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.evaluation import UNKNOWN, Values
from pyengine.hcl.module_directory import configuration_files, uses_tofu
from pyengine.hcl.quoting import quoted
from pyengine.settings.backend_block import written_backend


def values_in(top, files, flags=()):
    for name, text in files.items():
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text(text)
    checkout = Checkout(top, flags)
    return Values(checkout, checkout.variables)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('tolist(toset(["prod", "dev"]))[0]', "dev"),
        ('join("-", toset(["b", "a", "b"]))', "a-b"),
        ('toset(["a"])[0]', UNKNOWN),
        ('tolist(toset(["b", var.x]))[0]', UNKNOWN),
        ('tomap({a = 1, b = "x"}).b', "x"),
        ('true ? "a" : false ? "b" : "c"', "a"),
        ('(true ? false : true) ? "b" : "c"', "c"),
        ('true ? "a" : var.x', "a"),
        ("true ? 1 : var.x", UNKNOWN),
        ('(true ? ["b", "a"] : var.x)[0]', UNKNOWN),
        ('coalesce(null, "", 1, "a")', "1"),
        ('coalesce(["a"]...)', UNKNOWN),
        ('format("%d%%", "007")', "7%"),
        ('format("%v", 1000000)', UNKNOWN),
        ('lookup({a = "x"}, "a", var.x)', "x"),
        ('lookup({a = "x"}, "b", "y")', "y"),
        ('lookup({a = "x"}, "b")', UNKNOWN),
        ('lookup({a = "x"}, var.x, "y")', UNKNOWN),
        ('lookup(tomap({a = 1}), "b", "02")', UNKNOWN),
        ('merge(null, {01 = "x"})', {"1": "x"}),
        ('["a", "b"]["1"]', "b"),
        ('["a", "b"]["-1"]', UNKNOWN),
        ('"e${"\\u0301"}${true}"', "étrue"),
        ('"$$${"a"}"', UNKNOWN),
        ("<<-E\n  a\n   \n\tb\n  E", " a\n   \nb\n"),
    ],
)
def test_expressions(tmp_path, text, expected):
    assert repr(values_in(tmp_path, {}).of(text)) == repr(expected)


@pytest.mark.parametrize(
    ("text", "data"),
    [
        ('yamldecode(file("data"))', "a: *misspelled"),
        ('jsondecode(file("data"))', '["\\ud800"]'),
        ('fileset(".", ["*"])', ""),
    ],
)
def test_a_mistake_is_left_to_terraform(tmp_path, text, data):
    assert values_in(tmp_path, {"data": data}).of(text) is UNKNOWN


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('"a"', "a"),
        ('""', None),
        ("var.x", None),
        ('"${var.x}a"', None),
        ('"a${1}${local.url}b"', "a1http://h/"),
        ("local.alias", "http://h/"),
        ("merge({ b = 1 }, { a = local.url }).a", "http://h/"),
        ("module.m.url", "http://h/"),
        ('var.x ? local.url : "http://i"', "http://"),
        ('var.x ? local.url : ""', None),
        ("coalesce(var.x, local.url)", ""),
        ("merge({ a = local.url }, var.x).a", None),
        ('try(local.url, "b")', None),
        ("can(local.url)", None),
        ("upper(local.url)", None),
    ],
)
def test_the_beginning_of_a_string(tmp_path, text, expected):
    files = {
        "main.tf": """variable "x" {}
            locals {
              url   = "http://h/${var.x}"
              alias = local.url
            }
            module "m" {
              source = "./m"
              url    = local.url
            }""",
        "m/main.tf": 'variable "url" { type = string }\noutput "url" { value = var.url }',
    }
    assert values_in(tmp_path, files).beginning_of(terms.parse(text)) == expected


@pytest.mark.parametrize(
    ("declaration", "given", "expected"),
    [
        ("", '["a"]', '["a"]'),
        ("type = any", '["a"]', ["a"]),
        ("type = number", "007", 7),
        ("type = list(string)", "[01, true]", ["1", "true"]),
        ("type = set(string)", '["b", "a", "b"]', frozenset("ab")),
        ('type = object({a = optional(string, "x")})', "{b = 1}", {"a": "x"}),
        ('type = any\nnullable = false\ndefault = "x"', "null", "x"),
    ],
)
def test_a_flag_is_converted_to_the_variables_type(tmp_path, declaration, given, expected):
    files = {"main.tf": f'variable "v" {{\n{declaration}\n}}'}
    assert values_in(tmp_path, files, [f"-var=v={given}"]).of("var.v") == expected


def test_an_argument_is_converted_to_the_variables_type(tmp_path):
    files = {
        "main.tf": 'module "m" {\n source = "./m"\n a = ["b", "a"]\n b = null\n _ { c = "y" }\n}',
        "m/main.tf": 'variable "a" { type = set(string) }\nvariable "c" { default = "x" }\n'
        'variable "b" {\n nullable = false\n default = "x"\n}',
    }
    (inside,) = values_in(tmp_path, files).in_module("m")
    assert inside.of("[tolist(var.a), var.b, var.c]") == [["a", "b"], "x", "y"]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"for_each": 'toset(["b", "a", "b"])'}, ["a", "b"]),
        ({"for_each": 'true ? toset(["a"]) : []'}, ["a"]),
        ({"for_each": 'false ? toset(["a"]) : []'}, []),
        ({"for_each": '{ for key in ["a"] : key => 1 if var.x }'}, [UNKNOWN]),
        ({"for_each": 'toset(["a", var.x])'}, [UNKNOWN, "a"]),
        ({"count": '"0"'}, []),
    ],
)
def test_instances(tmp_path, given, expected):
    ((name, text),) = given.items()
    values = values_in(tmp_path, {"main.tf": f'resource "t" "a" {{ {name} = {text} }}'})
    assert [each.of("each.key") for each in values.instances_of(Node("", "t.a"))] == expected


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ('${"}"}"${"{"}"', '}"{"'),
        ('${{a = {b = {c = {d = "\\"}"}}}}.a.b.c.d}"', '"}"'),
        ('${ /* } " */ "a"}"', 'a"'),
        ('$${"a"}\b\\', '${"a"}\b\\'),
        (1.50, UNKNOWN),
    ],
)
def test_templates_in_json(tmp_path, template, expected):
    files = {"main.tf.json": json.dumps({"locals": {"v": template}})}
    assert values_in(tmp_path, files).of("local.v") == expected


@pytest.mark.parametrize("text", ['"\\\n\b\f\0', "${a}%{b}", "$"])
def test_a_quoted_string_has_its_text(tmp_path, text):
    assert values_in(tmp_path, {}).of(quoted(text)) == text


def test_the_files_of_each_binary(tmp_path):
    for name in ("a.tf", "a.tofu", "a_override.tf", "b.tf.json", ".c.tf", "d.tfvars"):
        (tmp_path / name).touch()
    found = {
        tofu: " ".join(path.name for path in configuration_files(tmp_path, tofu=tofu))
        for tofu in (False, True, None)
    }
    assert found == {
        False: "a.tf b.tf.json a_override.tf",
        True: "a.tofu b.tf.json a_override.tf",
        None: "a.tf a.tofu b.tf.json a_override.tf",
    }


def test_a_lock_file_of_opentofu_selects_the_tofu_files_of_a_module(tmp_path, monkeypatch):
    monkeypatch.delenv("KL_IAC_BIN", raising=False)
    assert not uses_tofu(tmp_path)
    files = {
        ".terraform.lock.hcl": 'provider "registry.opentofu.org/a/b" {}',
        "main.tf": 'module "m" { source = "./m" }',
        "m/main.tofu": 'locals { v = "tofu" }',
    }
    (inside,) = values_in(tmp_path, files).in_module("m")
    assert inside.of("local.v") == "tofu"


@pytest.mark.parametrize("label", ['"http"', "http /* comment */"])
@pytest.mark.parametrize(
    "before",
    [
        'variable "bytes" {\n default = 1e9\n}',
        "locals {\n a = {\n b = local.c\n (local.d) = 1\n}\n}",
    ],
)
def test_other_syntax_hides_no_backend(tmp_path, before, label):
    backend = f'terraform {{\n backend {label} {{\n address = "a/1e9"\n}}\n}}'
    (tmp_path / "main.tf").write_text(f"{before}\n{backend}")
    assert Checkout(tmp_path).backend() == ("http", {"address": "a/1e9"})
    (tmp_path / "z.tf").symlink_to("missing")
    assert written_backend(tmp_path) == {"address": "a/1e9"}


def test_a_cloud_block_overrides_the_backend(tmp_path):
    (tmp_path / "main.tf").write_text('terraform {\n backend "http" { address = "a" }\n}')
    (tmp_path / "override.tf").write_text("terraform {\n cloud {}\n}")
    assert written_backend(tmp_path) is None
